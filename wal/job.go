package wal

import (
	"errors"
	"sync/atomic"

	"weida/fsync"
)

// The kinds of jobs.
const (
	JobCreate     = "create"     // create the next segment
	JobSeal       = "seal"       // write the footer of a full segment
	JobTrim       = "trim"       // remove the segments and body files that are no longer needed
	JobCompact    = "compact"    // copy a few live bodies forward, so that their segments can be removed
	JobCheckpoint = "checkpoint" // save the flushed end of an idle log in the manifest
	JobRepair     = "mend"       // rewrite the manifest and the hard state, or a segment's footer
	JobHardState  = "hard state" // flush a new term and vote
)

// Job is slow work of one log. Run blocks on flushes, so the owner hands it to another goroutine, or calls it directly
// in a stepped test. After Run returns, the owner calls Log.Advance. At most one job of Log.Job and one of
// Log.HardStateJob exist at a time.
//
// Inside an append, this work would stall every group of the shard.
type Job struct {
	Kind string
	Run  func() error
}

// work is the inside of a Job. run does the slow part on any goroutine. If it succeeds, take applies the result on the
// owner's goroutine.
type work struct {
	kind string
	run  func() error
	take func()
	err  error
	done atomic.Bool
}

// job is w as it is handed out.
func (w *work) job() *Job {
	return &Job{Kind: w.kind, Run: func() error {
		if w.done.Load() {
			panic("bug: wal: a job ran twice")
		}
		err := w.run()
		w.err = err
		w.done.Store(true)
		return err
	}}
}

// Job returns the next job, or nil if there is none or the previous one has not been applied. A failed job is offered
// again after the next append or trim, or at once after a shortage: see TakeShortage.
func (l *Log) Job() *Job {
	if l.work != nil || l.stalled || l.segs.closed || l.failure() != nil {
		return nil
	}
	w := l.nextWork()
	if w == nil {
		return nil
	}
	l.work = w
	return w.job()
}

// nextWork returns the most urgent work, or nil.
func (l *Log) nextWork() *work {
	if l.appender.takeCreate() {
		return l.segJobs.createWork()
	}
	if s := l.segJobs.nextToSeal(); s != nil {
		return l.segJobs.sealWork(s)
	}
	if w := l.segJobs.rebuildWork(); w != nil {
		return w
	}
	if w := l.checkpoints.nextWork(); w != nil {
		return w
	}
	return l.compactor.nextWork()
}

// takeWork applies the result of a finished job.
func (l *Log) takeWork() {
	w := l.work
	if w == nil || !w.done.Load() {
		return
	}
	l.work = nil
	if w.err == nil {
		w.take()
		return
	}
	if fsync.IsShortage(w.err) { // the same work is offered again
		l.shortage = w.err
		switch {
		case w.kind == JobTrim:
			l.compactor.retryTrim(w.err)
		case w.kind == JobCreate && l.Rolling():
			l.appender.retryRoll()
		}
		return
	}
	l.stalled = true
	l.compactor.suspend()
	if errors.Is(w.err, fsync.ErrDiskFull) {
		l.emit(Event{Kind: EventDiskFull, Path: l.dir, Detail: w.kind, Err: w.err})
	}
}
