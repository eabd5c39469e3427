package raftstore

import (
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"weida/fsync"
	"weida/wal"
)

// Responses leave in order, after their entry and their hard state. A truncation moves what they wait for.
func TestPendingResponsesKeepOrder(t *testing.T) {
	var w logWriter
	finish := func(a logAppend, hard uint64) *raftpb.Message {
		m := &raftpb.Message{}
		a.responses = pendingResponse{hard: hard, list: []*raftpb.Message{m}}
		w.finish(&a, 0)
		return m
	}
	want := []*raftpb.Message{finish(logAppend{last: 9}, 0), finish(logAppend{}, 0)}
	vote := finish(logAppend{truncate: 5, last: 6}, 1)
	if w.responses.next(5, 0, 1) != nil {
		t.Fatal("a response left before the entries that replaced its own were flushed")
	}
	got := slices.Concat(w.responses.next(6, 0, 0), w.responses.next(6, 0, 0), w.responses.next(6, 0, 0))
	if !slices.Equal(got, want) {
		t.Fatalf("%d responses left before the hard state was durable, want the first two", len(got))
	}
	if got := w.responses.next(6, 0, 1); len(got) != 1 || got[0] != vote || !w.idle() {
		t.Errorf("after the hard state: %v", got)
	}
}

// A message waits for the newest hard state, also if an older one becomes durable, or the disk is full in between.
func TestMessagesWaitForHardState(t *testing.T) {
	var w logWriter
	h := &w.hard
	h.set(wal.HardState{Term: 1})
	if !w.deferMessage(&raftpb.Message{}) || !h.begin() || h.begin() {
		t.Fatalf("want one deferred message and one write: %+v", h)
	}
	h.set(wal.HardState{Term: 1, Vote: 2})
	if h.finish(nil); w.takeDeferred() != nil || !h.begin() {
		t.Fatalf("the vote is not durable: %+v", h)
	}
	if h.finish(fsync.ErrDiskFull); w.takeDeferred() != nil || h.begin() {
		t.Fatalf("a full disk must pause the write: %+v", h)
	}
	h.paused = false
	h.begin()
	if h.finish(nil); len(w.takeDeferred()) != 1 || w.deferMessage(&raftpb.Message{}) {
		t.Errorf("the vote is durable: %+v", h)
	}
}
