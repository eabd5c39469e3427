package wal

import (
	"sync"
	"sync/atomic"

	"weida/fsync"
	"weida/segment"
	"weida/wal/internal/format"
)

// manifestStore holds a log's manifest and saves changes to it.
//
// Each save writes the whole state twice into one file, and renames that. The manifest changes rarely, so its size does
// not matter. A log of edits would need its own recovery. Two slots that are written in turn, as in the hard state,
// could fall back to an older manifest that lists deleted segments.
type manifestStore struct {
	*logEnv
	promise atomic.Pointer[segment.Position] // current.Promise, readable during a save; nil for none

	mu      sync.Mutex      // held during a save
	current format.Manifest // recovery uses it without mu
}

// change saves the manifest with the changes that edit makes. It blocks on flush rounds. The owner captured facts and
// promise when the work began.
func (ms *manifestStore) change(facts segFacts, promise segment.Position, edit func(m *format.Manifest)) error {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	m := ms.current.Clone()
	if m.Promise.Less(promise) {
		m.Promise = promise
	}
	for i := range m.Segments {
		s := &m.Segments[i]
		s.Named = max(s.Named, facts[s.Number])
	}
	edit(&m)
	if err := format.SaveManifest(ms.fs, ms.fl, ms.dir, ms.group, &m); err != nil {
		return err
	}
	ms.current = m
	ms.notePromise(m.Promise)
	return nil
}

// notePromise publishes the promise of a durable manifest.
func (ms *manifestStore) notePromise(p segment.Position) {
	if p != (segment.Position{}) {
		ms.promise.Store(&p)
	}
}

// next returns the number of the next segment and the sequence of the next save.
func (ms *manifestStore) next() (segment.Number, uint64) {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	return ms.current.Next, ms.current.Seq + 1
}

// droppedIndex returns the last entry that was trimmed.
func (ms *manifestStore) droppedIndex() segment.Index {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	return ms.current.Dropped.Upto.Index
}

// snapshots returns the snapshots that the manifest names. The caller must not change the slice.
func (ms *manifestStore) snapshots() []format.SnapshotInfo {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	return ms.current.Snapshots
}

// hardStateStore holds a log's term and vote.
type hardStateStore struct {
	*logEnv
	flush       *flushTracker
	mayHaveLost bool      // recovery could not prove the log complete, and the owner has not cleared the flag since
	state       HardState // as the owner sees it
	work        *work     // handed out by HardStateJob and not yet applied; owner only

	mu   sync.Mutex // held while file is written
	file *format.HardStateFile
}

// HardState returns the last durable term and vote. The term is at least that of the last entry found by recovery.
func (l *Log) HardState() HardState { return l.hard.state }

// SetHardState makes term and vote durable before it returns. No HardStateJob may be pending.
func (l *Log) SetHardState(h HardState) error {
	j := l.HardStateJob(h)
	err := j.Run()
	l.hard.advance()
	return err
}

// HardStateJob returns the job that makes term and vote durable. It may run beside the owner, one other job and a
// SnapshotWriter. When Run returns nil the state is durable, and HardState returns it after the next Advance. Only then
// may the owner ask for another such job or close the log.
//
// The owner may acknowledge a written entry only while HardState returns the Unflushed flag and no job that clears it
// is pending. It may clear the flag only when every entry that it has acknowledged is flushed.
//
// After a shortage, or fsync.ErrDiskFull without fsync.ErrPoisoned, the old state is still valid. Any other error
// poisons the log, and the next recovery may find either state.
func (l *Log) HardStateJob(h HardState) *Job { return l.hard.job(h) }

func (hs *hardStateStore) job(h HardState) *Job {
	if hs.work != nil {
		panic("bug: wal: a hard state is set while another one is pending")
	}
	setsFlag, written := h.Unflushed && (!hs.state.Unflushed || hs.mayHaveLost && off.doubtGetsNoSlot), hs.flush.writtenEnd
	var slot watermark
	w := &work{
		kind: JobHardState,
		run: func() error {
			if err := hs.failure(); err != nil {
				return err
			}
			if setsFlag && !off.watermarkFirst {
				slot = hs.claim(written)
			}
			hs.mu.Lock()
			err := hs.file.Set(hs.fs, hs.fl, h)
			hs.mu.Unlock()
			if setsFlag && off.watermarkFirst {
				slot = hs.claim(written)
			}
			if err != nil && !format.Harmless(err) {
				hs.poison(err)
			}
			return err
		},
		take: func() { hs.took(h, slot) },
	}
	hs.work = w
	return w.job()
}

// advance applies a finished HardStateJob.
func (hs *hardStateStore) advance() {
	w := hs.work
	if w == nil || !w.done.Load() {
		return
	}
	hs.work = nil
	if w.err == nil {
		w.take()
	}
}

// repair rewrites the file from memory. Any goroutine.
func (hs *hardStateStore) repair() error {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	return hs.file.Repair(hs.fs, hs.fl)
}

// checkpointer rewrites metadata when no file was added or removed: for a checkpoint, or to repair a damaged copy.
// Owner only.
//
// A batch promises what was flushed before it, so the last promises are lost together with the tail of a segment. A
// checkpoint saves the flushed end in the manifest, where it outlives the tail. A position that was flushed once stays
// flushed: truncations, compactions and snapshots only append or drop whole leading segments.
type checkpointer struct {
	*logEnv
	flush    *flushTracker
	segs     *segmentSet
	manifest *manifestStore
	hard     *hardStateStore

	wanted    bool // the log went idle
	held      bool // the owner postpones checkpoints
	repairDue bool
}

// CheckpointDue reports whether Park has asked for a checkpoint that Job has not handed out yet.
func (l *Log) CheckpointDue() bool { return l.checkpoints.wanted && l.checkpoints.lags() }

// CheckpointEnd returns the end of the last batch with records, or zero if the manifest promises that batch.
func (l *Log) CheckpointEnd() segment.Position {
	if p := l.manifest.promise.Load(); p != nil && !p.Less(l.flush.recordsEnd) {
		return segment.Position{}
	}
	return l.flush.recordsEnd
}

// HoldCheckpoint keeps Job from offering a checkpoint while hold is true, so that the owner can limit their rate. Close
// is not affected.
func (l *Log) HoldCheckpoint(hold bool) { l.checkpoints.hold(hold) }

func (ck *checkpointer) hold(held bool) { ck.held = held }

// schedule asks for a checkpoint if the manifest lags behind the flushed end.
func (ck *checkpointer) schedule() { ck.wanted = ck.lags() }

func (ck *checkpointer) scheduleRepair() { ck.repairDue, ck.stalled = true, false }

// lags reports whether a flushed batch with records lies after the manifest's promise.
func (ck *checkpointer) lags() bool {
	var saved segment.Position
	if p := ck.manifest.promise.Load(); p != nil {
		saved = *p
	}
	return saved.Less(ck.flush.recordsEnd) && saved.Less(ck.flush.flushedEnd)
}

// nextWork returns the repair or checkpoint that is due, or nil.
func (ck *checkpointer) nextWork() *work {
	if ck.repairDue {
		return ck.repairWork()
	}
	if ck.held || !ck.wanted || !ck.lags() {
		return nil
	}
	ck.wanted = false
	facts, flushed := ck.segs.facts(), ck.flush.flushedEnd
	return &work{kind: JobCheckpoint, run: func() error { return ck.save(facts, flushed) }, take: func() {}}
}

// save saves the flushed end in the manifest. A full disk or a shortage is not an error, because no append depends on a
// checkpoint: the next Park or Close tries again. It reports damage in the manifest that it replaces, because no scrub
// could find that afterwards.
func (ck *checkpointer) save(facts segFacts, flushed segment.Position) error {
	_, oneCopy, readErr := format.LoadManifest(ck.fs, ck.dir, ck.group)
	err := ck.manifest.change(facts, flushed, func(*format.Manifest) {})
	if err == nil && (oneCopy || readErr != nil && !fsync.IsShortage(readErr)) {
		ck.emit(Event{Kind: EventCopyRepaired, Path: ck.path(format.ManifestName), Err: readErr})
	}
	if err == nil || format.Harmless(err) {
		return nil
	}
	return ck.fault("save the flushed end", err)
}

func (ck *checkpointer) repairWork() *work {
	facts, promise := ck.segs.facts(), ck.flush.flushedEnd
	return &work{
		kind: JobRepair,
		run: func() error {
			if err := ck.manifest.change(facts, promise, func(*format.Manifest) {}); err != nil {
				return ck.fault("rewrite the manifest", err)
			}
			return ck.fault("rewrite the hard state", ck.hard.repair())
		},
		take: func() {
			ck.repairDue = false
			ck.emit(Event{Kind: EventCopyRepaired, Path: ck.dir})
		},
	}
}
