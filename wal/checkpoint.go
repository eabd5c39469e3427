package wal

import (
	"path/filepath"
	"sync/atomic"

	"weida/fsync"
	"weida/segment"
)

// A batch promises what was flushed before it, so the last promises are lost together with the tail of a segment. A
// checkpoint saves the flushed end in the manifest, where it outlives the tail. A position that was flushed once stays
// flushed: truncations, compactions and snapshots only append or drop whole leading segments.

// JobCheckpoint is the kind of the job that saves the flushed end of an idle log in the manifest.
const JobCheckpoint = "checkpoint"

// checkpoints tracks whether the manifest lags behind the log. Only saved may be used outside the owner's goroutine.
type checkpoints struct {
	saved   atomic.Pointer[segment.Position] // the manifest's promise; nil for none
	records segment.Position                 // end of the last batch that holds records
	wanted  bool                             // the log went idle
	held    bool                             // the owner postpones the job
}

// behind reports whether a flushed batch with records lies after the manifest's promise.
func (c *checkpoints) behind(flushed segment.Position) bool {
	var saved segment.Position
	if p := c.saved.Load(); p != nil {
		saved = *p
	}
	return saved.Less(c.records) && saved.Less(flushed)
}

// note records the promise of a manifest that is durable.
func (c *checkpoints) note(promise segment.Position) {
	if promise != (segment.Position{}) {
		c.saved.Store(&promise)
	}
}

// CheckpointDue reports whether Park has asked for a checkpoint that Job has not handed out yet. Owner only.
func (l *Log) CheckpointDue() bool { return l.checkpoints.wanted && l.checkpoints.behind(l.safe) }

// HoldCheckpoint keeps Job from offering a checkpoint while hold is true, so that the owner can limit their rate. Close
// is not affected. Owner only.
func (l *Log) HoldCheckpoint(hold bool) { l.checkpoints.held = hold }

// checkpointWork returns the checkpoint that is due, or nil.
func (l *Log) checkpointWork() *work {
	if l.checkpoints.held || !l.CheckpointDue() {
		return nil
	}
	l.checkpoints.wanted = false
	facts, flushed := l.facts(), l.safe
	return &work{kind: JobCheckpoint, run: func() error { return l.checkpoint(facts, flushed) }, take: func() {}}
}

// checkpoint saves the flushed end in the manifest. A full disk or a shortage is no error, because no append depends on
// a checkpoint: the next Park or Close tries again. Damage to the manifest that it replaces is reported, for no scrub
// could find it afterwards.
func (l *Log) checkpoint(facts []segFacts, flushed segment.Position) error {
	_, oneCopy, readErr := loadManifest(l.fs, l.dir, l.group)
	err := l.change(facts, flushed, func(*manifest) {})
	if err == nil && (oneCopy || readErr != nil && !fsync.IsShortage(readErr)) {
		l.emit(Event{Kind: EventCopyRepaired, Path: filepath.Join(l.dir, manifestName), Err: readErr})
	}
	if err == nil || harmless(err) {
		return nil
	}
	return l.fault("save the flushed end", err)
}
