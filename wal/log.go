package wal

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"weida/fsync"
	"weida/segment"
)

// Errors that callers test with errors.Is.
var (
	// ErrTrimmed means that a snapshot has replaced the entry.
	ErrTrimmed = errors.New("wal: trimmed: a snapshot covers it")
	// ErrAbsent means that the log has no such entry, body or snapshot.
	ErrAbsent = errors.New("wal: absent")
	// ErrNotReady means that nothing was written because slow work must come first: run Log.Job, call Advance and retry.
	// If the error is also a shortage (fsync.IsShortage), retry after a pause.
	ErrNotReady = errors.New("wal: not ready")
	// ErrTooLarge means that nothing was written because an Append exceeds the size limit of a batch or a body.
	ErrTooLarge = errors.New("wal: batch too large")

	errClosed = fmt.Errorf("wal: log: %w", fsync.ErrClosed)
)

// Log is one group's segmented log. Only its owner may call its methods, unless a method says "Any goroutine".
//
// Log coordinates the parts below. A part refers only to logEnv and to parts listed before it. It may read their
// fields, but changes them only through their methods. The exceptions are logEnv and the seg records, which the parts
// share, and creation and recovery, which fill in the parts before the log is used.
//
// The mutexes are taken in this order, and no others are nested:
//
//	segmentSet.mu, then fileCache.mu   (the cache only tries the mutex of another log), then writeBuffer.mu
//	manifestStore.mu, then snapshotSet.mu
//	Store.mu, then segmentSet.mu
//
// manifestStore.mu and hardStateStore.mu are held during flushes, so Append and Advance never take them.
//
// After OpenLog, the owner repeats these calls:
//
//	Reserve                 allocate space before accepting entries from a peer
//	Append, RequestFlush    never wait for a flush; ErrNotReady while the next segment is being created
//	Job, then Run           create, seal, trim or compact segments, on another goroutine
//	Advance                 after a wake-up, apply confirmed flushes, a finished job and new snapshots
//	Retain, Release, Trim   say which bodies are live, and drop the rest once a snapshot covers it
//	Park                    when idle, flush and close the files; a job then saves the flushed end
type Log struct {
	*logEnv
	flush       *flushTracker
	segs        *segmentSet
	entries     *entryTable
	bodies      *bodyTable
	manifest    *manifestStore
	hard        *hardStateStore
	snaps       *snapshotSet
	appender    *appender
	segJobs     *segmentJobs
	checkpoints *checkpointer
	compactor   *compactor

	commitSlot     commitSlot
	recovered      Recovery
	work           *work // handed out by Job and not yet applied
	poisonReported bool
	closedCleanly  atomic.Bool // Close flushed and promised everything
}

// newLog returns a log that has not read or created its files yet.
func newLog(s *Store, g segment.GroupID) *Log {
	m := &logMemory{env: logEnv{
		fs: s.fs, fl: s.o.Flusher, group: g, dir: s.groupDir(g), boot: s.o.Boot, clean: s.cleanStop(g),
		rand: s.o.Rand, event: s.o.Event, segBytes: s.o.SegmentBytes, firstBytes: s.o.FirstBytes,
		watermarks: s.watermarks, temporary: s.isTemporary(g),
	}}
	if m.env.temporary {
		m.env.dir += newSuffix
	} else if !slices.Contains(s.o.InPlace, g) {
		m.env.redo = s.redo
	}
	e, ft, ss, et, bt, ms := &m.env, &m.flush, &m.segs, &m.entries, &m.bodies, &m.manifest
	m.flush = flushTracker{logEnv: e, buf: writeBuffer{env: e}, unwritten: m.unwritten[:0], marks: m.marks[:0]}
	m.segs = segmentSet{logEnv: e, flush: ft, files: &s.files}
	m.entries = entryTable{logEnv: e, flush: ft, segs: ss}
	m.bodies = bodyTable{logEnv: e, flush: ft, segs: ss, large: map[segment.BodyRef]*largeBody{}}
	m.bodies.recent.storeBytes = &s.recentBytes
	m.manifest = manifestStore{logEnv: e}
	m.hard = hardStateStore{logEnv: e, flush: ft}
	m.snaps = snapshotSet{logEnv: e, flush: ft, manifest: ms}
	m.appender = appender{logEnv: e, flush: ft, segs: ss, entries: et, bodies: bt}
	m.segJobs = segmentJobs{logEnv: e, flush: ft, segs: ss, entries: et, bodies: bt, manifest: ms}
	m.checkpoints = checkpointer{logEnv: e, flush: ft, segs: ss, manifest: ms, hard: &m.hard}
	m.compactor = compactor{logEnv: e, flush: ft, segs: ss, entries: et, bodies: bt, manifest: ms}
	m.log = Log{
		logEnv: e, flush: ft, segs: ss, entries: et, bodies: bt, manifest: ms, hard: &m.hard, snaps: &m.snaps,
		appender: &m.appender, segJobs: &m.segJobs, checkpoints: &m.checkpoints, compactor: &m.compactor,
	}
	return &m.log
}

// logMemory holds a log and its parts in one allocation. An append touches most of them, and each would otherwise lie
// on a page of its own.
type logMemory struct {
	log              Log
	env              logEnv
	flush            flushTracker
	unwritten, marks [2]flushMark
	segs             segmentSet
	entries          entryTable
	bodies           bodyTable
	appender         appender
	segJobs          segmentJobs
	checkpoints      checkpointer
	compactor        compactor
	hard             hardStateStore
	snaps            snapshotSet
	manifest         manifestStore
}

// Recovered returns what recovery found when the log was opened.
func (l *Log) Recovered() Recovery { return l.recovered }

// RequestFlush asks for everything appended so far to be made durable. It never blocks; Advance applies the result.
func (l *Log) RequestFlush() { l.flush.requestMark(l.entries.last, l.redo == nil) }

// Advance applies confirmed writes and flushes, finished jobs and committed snapshots. The owner calls it after a
// wake-up and after a job. It returns an error only if the log is poisoned; a job returns its own error from Run.
func (l *Log) Advance() error {
	bg := l.appender.background
	if bg != nil {
		bg.advance()
	}
	l.takeWork()
	l.hard.advance()
	l.takeSnapshots()
	l.flush.advance()
	l.noteFlushed()
	if !bg.writing() { // a begun batch needs the open directory
		l.segs.closeRetired()
	}
	l.appender.rollEarly()
	if list := l.compactor.liveCopies(); len(list) > 0 {
		l.compactor.copiesAppended(l.appender.append(&Append{Bodies: list, copies: true}))
	}
	if bg.writing() {
		return nil
	}
	err := l.failure()
	if err != nil && !l.poisonReported {
		l.poisonReported = true
		l.emit(Event{Kind: EventLogPoisoned, Path: l.dir, Err: err})
	}
	return err
}

// takeSnapshots applies the snapshots that were committed since the last call.
func (l *Log) takeSnapshots() {
	for _, m := range l.snaps.takeCommitted() {
		l.bodies.noteSnapshot(m.Index)
		if restarted := l.entries.applySnapshot(m); restarted {
			l.compactor.awaitRestore() // the owner retains the snapshot's bodies only after restoring it
		}
	}
}

// TakeShortage returns the shortage (fsync.IsShortage) that made an append or a job fail since the last call, or nil.
// The owner then repeats the append, or asks for the job again, after a pause. A shortage leaves the disk in a known
// state, so it never poisons the log and is never reported as damage.
func (l *Log) TakeShortage() error {
	err := l.shortage
	l.shortage = nil
	return err
}

// Stats counts what one log holds.
type Stats struct {
	Segments      int
	LogBytes      int64 // entries, truncations and framing in segments
	PayloadBytes  int64 // inline bodies in segments
	LargeBytes    int64 // body files
	PhysicalBytes int64 // allocated on disk
	LiveBodies    int64 // retained and not released
}

// Stats counts what the log holds. Any goroutine.
func (l *Log) Stats() Stats {
	l.segs.mu.Lock()
	defer l.segs.mu.Unlock()
	st := Stats{Segments: len(l.segs.list)}
	for _, s := range l.segs.list {
		st.LogBytes += s.end - s.Payload
		st.PayloadBytes += s.Payload
		st.PhysicalBytes += s.size
		st.LiveBodies += s.live
	}
	for _, n := range l.bodies.extraRetains {
		st.LiveBodies += n
	}
	for _, b := range l.bodies.large {
		st.LargeBytes += b.size
		st.PhysicalBytes += b.size
		if b.live > 0 {
			st.LiveBodies++
		}
	}
	return st
}

// Park closes the files of an idle log; the next use opens them again. It returns ErrNotReady while a flush or a job
// has to end first, and the owner calls it again after a wake-up.
//
// If no batch promises the last flush, Park first writes an empty batch with that promise and the commit index. Damage
// in an idle log is then never mistaken for a torn tail. Park also schedules a checkpoint, which Job offers, but does
// not wait for it.
func (l *Log) Park() error {
	if err := l.Advance(); err != nil {
		return err
	}
	if l.segs.closed {
		return errClosed
	}
	l.appender.unreserve() // no append follows, and the next segment would be allocated for it
	if l.work != nil || !l.appender.background.idle() {
		return ErrNotReady
	}
	settled, err := l.appender.settleTail()
	if err != nil {
		return err
	}
	l.checkpoints.schedule()
	if !settled {
		return ErrNotReady
	}
	if !l.segs.park() {
		return ErrNotReady
	}
	l.appender.parked()
	l.bodies.recent.drop()
	return nil
}

// Close flushes everything, saves the flushed end in the manifest and closes the log. It blocks on flush rounds, and no
// job may be running. After an error, or if the log is poisoned, the next open recovers as after a crash. Open readers
// keep what they have and get fsync.ErrClosed for more.
//
// Close clears the unflushed flag, unless the log may have lost entries (Recovery.MayHaveLost).
func (l *Log) Close() error {
	if l.segs.closed {
		return nil
	}
	if w := l.work; w != nil && !w.done.Load() {
		w.err = errClosed // it was offered and never run
		w.done.Store(true)
	}
	l.compactor.cancel()
	l.appender.cancelRoll()
	l.bodies.recent.drop()
	l.segs.beginClose()
	err := l.appender.background.close()
	flushes := err == nil && !l.closesUnflushed()
	if flushes {
		err = l.flushAtClose()
	}
	if l.flush.target != nil {
		l.flush.target.Close()
	}
	l.closedCleanly.Store(flushes && err == nil) // first: the store reads it as soon as the log counts as closed
	l.releaseCommitSlot()
	l.segs.close()
	if l.onClose != nil {
		l.onClose()
	}
	if err != nil {
		return fmt.Errorf("wal: close group %d: %w", uint64(l.group), err)
	}
	return nil
}

// flushAtClose makes everything durable that a clean close promises.
func (l *Log) flushAtClose() error {
	err := l.drain()
	if err == nil && l.checkpoints.lags() {
		err = l.checkpoints.save(l.segs.facts(), l.flush.flushedEnd)
	}
	if err == nil {
		err = l.hard.clearAtClose()
	}
	return err
}

// drain flushes and promises what was appended.
func (l *Log) drain() error {
	for {
		if err := l.Advance(); err != nil {
			return err
		}
		settled, err := l.appender.settleTail()
		if errors.Is(err, ErrNotReady) {
			settled, err = true, nil // no segment is ready for the promise; the clean marker makes up for it
		}
		if settled || err != nil {
			return err
		}
		// This flush begins no earlier than the one just requested, so both are complete when it returns.
		var dir []fsync.Syncer
		switch err := l.segs.openDir(); {
		case err == nil:
			dir = append(dir, l.segs.dirFile)
		case !fsync.IsShortage(err): // a round without the directory serves as well
			return err
		}
		if err := l.fl.Flush(l.dir, dir...); err != nil {
			l.poison(err)
			return l.failure()
		}
	}
}
