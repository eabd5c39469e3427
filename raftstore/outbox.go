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
	shard  int
	list   []*outgoing  // by node
	buf    []byte       // the frames' data
	chunks []*bodyChunk // the data of the frames with bodies
	bodies []Frame      // the result of encodeBodies
}

// outgoing holds the frames for one node.
type outgoing struct {
	to      NodeID
	raft    []Frame
	payload []Frame
	link    payloadLink
}

// bodyChunk holds encoded bodies until the outbox is sent. Chunks are pooled, so that a round copies each body once and
// an idle shard keeps no memory.
type bodyChunk struct{ data []byte }

const (
	bodyChunkBytes = 256 << 10
	bodyHeadBytes  = 64 // exceeds what a frame adds to a body
)

var bodyChunks = sync.Pool{New: func() any { return &bodyChunk{make([]byte, 0, bodyChunkBytes)} }}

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

// addBody encodes the frame of an inline body and returns it.
func (o *outbox) addBody(it *Item) []byte {
	if n := len(o.chunks); n == 0 || len(o.chunks[n-1].data)+bodyHeadBytes+len(it.Inline) > cap(o.chunks[n-1].data) {
		o.chunks = append(o.chunks, bodyChunks.Get().(*bodyChunk))
	}
	c := o.chunks[len(o.chunks)-1]
	start := len(c.data)
	c.data = slices.Grow(c.data, bodyHeadBytes+len(it.Inline)) // only a medium body exceeds a new chunk
	c.data = codec.AppendBody(c.data, it.Body.Ref, it.Body.Digest, it.Inline)
	return slices.Clip(c.data[start:])
}

// encodeBodies encodes the inline bodies of an entry. It returns their frames, which are valid until the next call, the
// last body's ref, and the bytes that the frames take in a transport.
func (o *outbox) encodeBodies(group GroupID, list []proposal) (frames []Frame, last BodyRef, size int) {
	clear(o.bodies)
	o.bodies = o.bodies[:0]
	for _, q := range list {
		for i := range q.batch.Items {
			if it := &q.batch.Items[i]; it.HasBody && it.Large == nil {
				data := o.addBody(it)
				o.bodies = append(o.bodies, Frame{Group: group, Data: data})
				last, size = it.Body.Ref, size+len(data)+frameOverhead
			}
		}
	}
	return o.bodies, last, size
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
		g.link.current, g.link.unsent = false, 0
	}
	if o.buf = o.buf[:0]; cap(o.buf) > outboxBytesKept {
		o.buf = nil
	}
	for _, c := range o.chunks {
		c.data = c.data[:0]
		bodyChunks.Put(c)
	}
	clear(o.chunks)
	clear(o.bodies)
	o.chunks, o.bodies = o.chunks[:0], o.bodies[:0]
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
