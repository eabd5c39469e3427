package raftstore

import (
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
)

// Appends wait in order, a higher term drops those of lower ones, and none waits for longer than gateTicksMax.
func TestGateQueuesAppends(t *testing.T) {
	var g gate
	var admitted []uint64
	open := false
	admit := func(m *raftpb.Message) (int, *raftpb.Message) {
		if !open {
			return 0, m
		}
		admitted = append(admitted, m.GetIndex())
		return 1, nil
	}
	offer := func(term, index uint64) {
		g.offer(&raftpb.Message{Term: &term, Index: &index, Entries: []*raftpb.Entry{{}}}, admit)
	}
	offer(1, 1)
	offer(2, 2)
	open = true
	offer(2, 3)
	if cost := g.retry(admit); cost != 2 || !slices.Equal(admitted, []uint64{2, 3}) {
		t.Fatalf("admitted %v at cost %d", admitted, cost)
	}
	open = false
	offer(2, 4)
	g.now += gateTicksMax
	if g.retry(admit); g.entries() != 1 {
		t.Fatal("an append was dropped early")
	}
	g.now++
	if g.retry(admit); g.entries() != 0 || g.bytes != 0 {
		t.Errorf("%d entries and %d bytes still wait", g.entries(), g.bytes)
	}
}
