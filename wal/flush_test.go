package wal

import (
	"testing"

	"weida/fsync/memfs"
	"weida/segment"
)

// FlushedEnd covers an append without entries, which Flushed cannot express.
func TestFlushedEnd(t *testing.T) {
	fs := memfs.New()
	l := mustProcess(t, fs, processOptions{seed: 1})
	must(t, l.append(oneEntry(1, 1, 1, 300)))
	must(t, l.flush())
	ref := segment.BodyRef{Term: 1, Seq: 2}
	must(t, l.append(&Append{Bodies: []Body{{ref, payload(ref, 100)}}}))
	if end := l.log.End(); !l.log.FlushedEnd().Less(end) {
		t.Fatalf("the log ends at %v and is said to be flushed to %v", end, l.log.FlushedEnd())
	}
	must(t, l.flush())
	if end := l.log.End(); l.log.FlushedEnd() != end {
		t.Fatalf("the log ends at %v and is flushed to %v", end, l.log.FlushedEnd())
	}
	fs.PowerCut(memfs.KeepNone, nil)
	l = mustProcess(t, fs, processOptions{seed: 2})
	if !l.log.Retain(ref) {
		t.Fatal("a body whose flush was confirmed is gone")
	}
	must(t, l.store.Close())
}

// A flush that was requested before a truncation confirms its position, but not the truncated entries.
func TestFlushTrackerForgetsTruncatedEntries(t *testing.T) {
	b := newDisk(t)
	f, err := b.fs.Create(under("file"))
	must(t, err)
	ft := &flushTracker{logEnv: &logEnv{fl: b.fl}, end: segment.Position{Segment: 1, Pos: 500}}
	ft.dirty(f)
	ft.request(Mark{Term: 1, Index: 5})
	if ft.advance(); ft.flushed != (Mark{}) || !ft.busy(f) {
		t.Fatalf("before the round: flushed %+v, busy %v", ft.flushed, ft.busy(f))
	}
	kept := Mark{Term: 1, Index: 3}
	ft.truncate(kept)
	for b.fl.Step() {
	}
	if ft.advance(); ft.flushed != kept || ft.flushedEnd != ft.end || ft.busy(f) {
		t.Fatalf("after the round: flushed %+v up to %v, busy %v", ft.flushed, ft.flushedEnd, ft.busy(f))
	}
}
