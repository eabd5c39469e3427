package raftstore

import (
	"cmp"
	"slices"
	"sync"

	"go.etcd.io/raft/v3/raftpb"

	"weida/raftstore/internal/codec"
)

// outbox collects what a shard sends in one round, as one exchange per node.
type outbox struct {
	list []*outgoing // by node
	buf  []byte      // the frames' data
}

// outgoing holds the frames for one node.
type outgoing struct {
	to      NodeID
	raft    []Frame
	payload []Frame
}

// outboxBytesKept is the capacity of the largest buffer that a shard reuses in its next round.
const outboxBytesKept = 1 << 20

func (o *outbox) to(n NodeID) *outgoing {
	i, ok := slices.BinarySearchFunc(o.list, n, func(g *outgoing, n NodeID) int { return cmp.Compare(g.to, n) })
	if !ok {
		o.list = slices.Insert(o.list, i, &outgoing{to: n})
	}
	return o.list[i]
}

// add encodes a frame's data into the buffer and returns it.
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
	if t := b.to(to); len(t.data) < codec.BeatFrameMax-64 { // 64 exceeds the size of one heartbeat
		t.data = codec.AppendBeat(t.data, g, m)
	}
}

// send sends the collected heartbeats with this node's disk state. The nodes in also get a frame even without
// heartbeats.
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

// to returns the frame for a node. The caller holds mu.
func (b *beats) to(n NodeID) *beatsTo {
	i, ok := slices.BinarySearchFunc(b.list, n, func(t *beatsTo, n NodeID) int { return cmp.Compare(t.node, n) })
	if !ok {
		b.list = slices.Insert(b.list, i, &beatsTo{node: n})
	}
	return b.list[i]
}
