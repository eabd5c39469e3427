package wal

import (
	"errors"
	"fmt"

	"weida/fsync"
	"weida/segment"
	"weida/wal/internal/format"
)

// Repair never changes a batch in place. A damaged body is appended again under its ref, and the new copy counts. A
// damaged entry is dropped once a snapshot covers it.

// Rewrite appends good copies of stored bodies that are unreadable. A body that was released meanwhile is written too,
// and is dropped with its segment. The errors are those of Append.
func (l *Log) Rewrite(bodies []Body) error {
	l.segs.retrySeals()
	return l.appender.append(&Append{Bodies: bodies, copies: true, apart: true})
}

// MarkDamaged marks the file of a large body as damaged, so that NewBody creates another one for Replace. It reports
// whether the log has the body.
func (l *Log) MarkDamaged(ref segment.BodyRef) bool { return l.bodies.markDamaged(ref) }

func (bt *bodyTable) markDamaged(ref segment.BodyRef) bool {
	bt.segs.mu.Lock()
	defer bt.segs.mu.Unlock()
	b := bt.large[ref]
	if b == nil {
		return false
	}
	b.damaged = true
	return true
}

// Replace moves a damaged body file to quarantine and puts f, a finished file from NewBody, in its place. The log takes
// f over, and removes it if the body is no longer needed. The content of f is already flushed; its name is flushed with
// the next requested flush. Any error except ErrNotReady means that the log is poisoned.
func (l *Log) Replace(f *BodyFile) error { return l.bodies.replace(f) }

func (bt *bodyTable) replace(f *BodyFile) error {
	if err := bt.failure(); err != nil {
		return errors.Join(err, f.Abort())
	}
	bt.segs.mu.Lock()
	b := bt.large[f.Ref()]
	bt.segs.mu.Unlock()
	if f.replaces == nil || b == nil || !b.damaged {
		return f.Abort()
	}
	name := format.BodyName(f.Ref())
	path := bt.path(name)
	to, err := bt.quarantinePath(name)
	if err == nil {
		err = bt.segs.openDir()
	}
	if err == nil {
		err = bt.fs.Rename(path, to)
	}
	if err == nil || format.IsAbsent(err) {
		err = bt.fs.Rename(f.w.Path, path)
	}
	if fsync.IsShortage(err) { // the body stays marked as damaged and can be fetched again
		return errors.Join(bt.notWritten(err), f.Abort())
	}
	if err != nil {
		bt.poison(fmt.Errorf("replace the damaged %s: %w", path, err))
		return errors.Join(bt.failure(), f.Abort())
	}
	f.w.Path = path
	bt.emit(Event{Kind: EventQuarantined, Path: path, Detail: "damaged, and replaced by a good copy; moved to " + to})
	bt.segs.mu.Lock()
	defer bt.segs.mu.Unlock()
	bt.takeLarge(f)
	return nil
}

// Leave makes the log continue in a new segment if the damaged segment n is the active one. There, recovery
// tolerates damage only in bodies. Leave returns false until an append has moved the log on.
func (l *Log) Leave(n segment.Number) bool { return l.appender.leaveSegment(n) }

func (ap *appender) leaveSegment(n segment.Number) bool {
	if ap.segs.cur == nil || ap.segs.cur.file.Segment != n {
		return true
	}
	ap.leave = n
	return false
}

// RepairMetadata schedules a job that rewrites the manifest and the hard state from memory.
func (l *Log) RepairMetadata() { l.checkpoints.scheduleRepair() }

// RepairingMetadata reports whether that job is still pending.
func (l *Log) RepairingMetadata() bool { return l.checkpoints.repairDue }

// DropThrough makes the log begin after entry i, because that entry or an earlier one is unreadable. A snapshot must
// cover i. The entry's segment stays while anything else in it is needed.
func (l *Log) DropThrough(i segment.Index) {
	if i > l.entries.snap.Index {
		panic(fmt.Sprintf("bug: wal: entry %d is dropped, and the newest snapshot is at %d", i, l.entries.snap.Index))
	}
	if i > l.manifest.droppedIndex() { // after an install, the log may begin later than the manifest says
		l.compactor.dropThrough(i)
		l.Trim()
	}
}

// Evict schedules the removal of segment n and all before it, copying their live bodies forward however many there are.
// The removal waits until a snapshot covers the segment and all its live bodies are readable.
func (l *Log) Evict(n segment.Number) {
	l.compactor.evictThrough(n)
	l.Trim()
}

// RetakeSnapshot says that the newest snapshot, at index i, is damaged, so that a new snapshot at the same mark may
// replace it.
func (l *Log) RetakeSnapshot(i segment.Index) { l.snaps.allowRetake(i) }

func (sn *snapshotSet) allowRetake(i segment.Index) {
	sn.mu.Lock()
	defer sn.mu.Unlock()
	sn.retake = i
}
