package raftstore

import (
	"encoding/binary"
	"sync"

	"go.etcd.io/raft/v3"
)

// Confirm implements Group.
func (*owner) Confirm(done func(error)) error {
	done(nil)
	return nil
}

// readsMax bounds the reads that wait for the shard.
const readsMax = 4096

// readIndex batches linearizable reads: all that arrive between two rounds share one ReadIndex request.
type readIndex struct {
	mu      sync.Mutex
	arrived []func(error) // guarded by mu

	// owned by the shard goroutine
	seq     uint64
	waiting []readBatch // oldest first
}

type readBatch struct {
	seq   uint64
	index Index // has to be applied; 0 until a majority has responded
	done  []func(error)
}

// add queues a read, unless too many wait. Any goroutine may call it.
func (x *readIndex) add(done func(error)) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	if len(x.arrived) >= readsMax {
		return false
	}
	x.arrived = append(x.arrived, done)
	return true
}

// nextBatch makes a batch of the reads that have arrived and returns its context for raft, or nil if there are none.
func (x *readIndex) nextBatch() []byte {
	x.mu.Lock()
	list := x.arrived
	x.arrived = nil
	x.mu.Unlock()
	if len(list) == 0 {
		return nil
	}
	x.seq++
	x.waiting = append(x.waiting, readBatch{seq: x.seq, done: list})
	return binary.LittleEndian.AppendUint64(nil, x.seq)
}

// acknowledged takes raft's read states. Each one also covers all earlier batches.
func (x *readIndex) acknowledged(states []raft.ReadState) {
	for _, s := range states {
		if len(s.RequestCtx) != 8 {
			continue
		}
		seq := binary.LittleEndian.Uint64(s.RequestCtx)
		for i := range x.waiting {
			if b := &x.waiting[i]; b.seq <= seq && b.index == 0 {
				b.index = Index(s.Index)
			}
		}
	}
}

// complete ends the reads whose index is applied.
func (x *readIndex) complete(applied Index) {
	for len(x.waiting) > 0 && x.waiting[0].index != 0 && x.waiting[0].index <= applied {
		for _, done := range x.waiting[0].done {
			done(nil)
		}
		x.waiting[0] = readBatch{}
		if x.waiting = x.waiting[1:]; len(x.waiting) == 0 {
			x.waiting = nil
		}
	}
}

// fail ends all reads with an error.
func (x *readIndex) fail(why error) {
	x.nextBatch()
	batches := x.waiting
	x.waiting = nil
	for _, b := range batches {
		for _, done := range b.done {
			done(why)
		}
	}
}
