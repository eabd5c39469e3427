package raftstore

import (
	"cmp"
	"slices"
	"sync"

	"go.etcd.io/raft/v3/raftpb"

	"weida/raftstore/internal/codec"
)

// outbox is what a shard says to the other nodes in one round: one exchange per node.
type outbox struct {
	list []*outgoing // by node
	buf  []byte      // the frames' data
}

// outgoing is what goes to one node.
type outgoing struct {
	to      NodeID
	raft    []Frame
	payload []Frame
}

// outboxBytesKept is how large the buffer may be that a shard keeps from round to round.
const outboxBytesKept = 1 << 20

func (o *outbox) to(n NodeID) *outgoing {
	i, ok := slices.BinarySearchFunc(o.list, n, func(g *outgoing, n NodeID) int { return cmp.Compare(g.to, n) })
	if !ok {
		o.list = slices.Insert(o.list, i, &outgoing{to: n})
	}
	return o.list[i]
}

// add appends a frame's data to the buffer.
func (o *outbox) add(data func(dst []byte) []byte) []byte {
	start := len(o.buf)
	o.buf = data(o.buf)
	return o.buf[start:len(o.buf):len(o.buf)]
}

// send hands everything to the transport, bodies before the entries that name them.
func (o *outbox) send(t Transport, shard int) {
	for _, g := range o.list {
		if len(g.payload) > 0 {
			t.Payload(g.to, shard, g.payload)
		}
		if len(g.raft) > 0 {
			t.Raft(g.to, shard, g.raft)
		}
		clear(g.payload)
		clear(g.raft)
		g.payload, g.raft = g.payload[:0], g.raft[:0]
	}
	if o.buf = o.buf[:0]; cap(o.buf) > outboxBytesKept {
		o.buf = nil
	}
}

// beats collects the heartbeats of all groups until the next tick sends them, one frame per node.
type beats struct {
	mu sync.Mutex
	// guarded by mu
	list []*beatsTo // by node
}

type beatsTo struct {
	node NodeID
	data []byte
}

func (b *beats) add(to NodeID, g GroupID, m *raftpb.Message) {
	b.mu.Lock()
	defer b.mu.Unlock()
	t := b.to(to)
	if len(t.data) < codec.BeatFrameMax-64 {
		t.data = codec.AppendBeat(t.data, g, m)
	}
}

// send sends what was collected, with what ails this node's disk; to each node of also, even if nothing was collected
// for it.
func (b *beats) send(t Transport, disk DiskState, also []NodeID) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, n := range also {
		to := b.to(n)
		to.data = codec.SetBeatDisk(to.data, disk)
	}
	for _, to := range b.list {
		if len(to.data) > 0 {
			t.Beat(to.node, codec.SetBeatDisk(to.data, disk))
			to.data = to.data[:0]
		}
	}
}

// to is what goes to a node. mu is held.
func (b *beats) to(n NodeID) *beatsTo {
	i, ok := slices.BinarySearchFunc(b.list, n, func(t *beatsTo, n NodeID) int { return cmp.Compare(t.node, n) })
	if !ok {
		b.list = slices.Insert(b.list, i, &beatsTo{node: n})
	}
	return b.list[i]
}
