package main

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"

	"weida/broker/control"
	"weida/broker/wire"
	"weida/workload/checker"
	"weida/workload/checker/load"
)

// plan says what the operator does with the queues of one name.
type plan int

const (
	steady     plan = iota // it stays as it is
	moved                  // its replicas are added, removed and moved
	recreated              // it is deleted and made again
	shortLived             // recreated after a few messages, so that rule checker.Linear can be checked
	switched               // its durability changes back and forth
)

// slot is a queue name, which successive queues may have.
type slot struct {
	load.Slot
	name string
	plan plan
	most int    // replicas
	pool string // "" for none
	// written means that its queues are written, at least at times.
	written bool
	codec   control.Compression // empty for none
	keyed   bool                // one of its producers has idempotency keys instead of an id
	bound   bool                // an exchange may route to it
	rare    bool                // clients use it only now and then
	delays  bool                // some of its messages have delays
	limit   uint64              // of its messages; 0 for none
	sampled bool                // its last queue holds the samples of leaveSamples

	moving atomic.Bool // a move is in progress

	// Only the operator uses these fields.
	spec    control.QueueSpec // with which the last queue was made
	last    uint64            // uid of the last queue
	deleted uint64            // uid of the last queue that was recorded as deleted
}

// slots returns the queue names of a run. Of every ten, one has a single replica, one is moved, and two are recreated.
// Three are written, and one of those changes its durability. Every second moved or single-replica one is written too.
// Some are compressed, some are bound to an exchange, and two of every three have idempotency keys. With pools, seven
// of every twenty are in one.
//
// The producer with idempotency keys resends messages whose outcome is unknown, and some confirmed ones. Each must be
// stored once. Half of the messages of a compressed queue have bodies that compress, in all three size classes. After
// the drain it gets one more body of each class, which the disks must hold compressed.
func slots(o options, pools bool) (list []*slot) {
	for i := range o.queues {
		s := &slot{name: fmt.Sprintf("q%03d", i), most: min(3, o.nodes)}
		switch i % 10 {
		case 1:
			s.plan = moved
		case 2:
			s.plan = recreated
		case 3:
			s.most = 1
		case 4, 5:
			s.most = o.nodes
		case 6:
			s.plan = shortLived
		}
		s.written = o.withWritten() && slices.Contains([]int{5, 7, 8, 11, 13, 15, 17, 18}, i%20)
		if s.written && i%10 == 8 {
			s.plan = switched
		}
		s.codec, s.keyed, s.bound = codecs[i%20], i%3 != 2, isBound(i)
		s.Compressible = s.codec != ""
		if pools && slices.Contains(pooledSlots, i%20) {
			if i%20 == slices.Max(pooledSlots) {
				s.plan = moved
			}
			s.inPool(o)
		}
		list = append(list, s)
	}
	return list
}

// shortLivedMax is how many messages a short-lived queue gets. The time to check it grows exponentially.
const shortLivedMax = 8

// assign gives the name to a new queue.
func (s *slot) assign(uid uint64, spec control.QueueSpec) {
	s.last, s.spec = uid, spec
	limit := int64(0)
	if s.plan == shortLived {
		limit = shortLivedMax
	}
	s.Assign(checker.Queue{Name: s.name, UID: uid}, s.wants(), limit)
}

// wants lists the evidence that the slot's queue can give at all times, each as often as its share of the messages.
func (s *slot) wants() []wire.Want {
	stored := wire.Stored(s.persistence())
	all, majority := stored, stored
	if n := uint32(s.spec.Replicas); n > 1 && s.plan != moved {
		all, majority = wire.Replicated(n, s.persistence()), wire.Replicated(n/2+1, s.persistence())
	}
	return []wire.Want{stored, stored, stored, wire.Accepted(), all, all, majority, majority, majority, majority}
}

// spec returns the spec of a new queue. A single replica is never placed on the fragile node.
func (r *run) spec(s *slot, replicas int, rng *rand.Rand) control.QueueSpec {
	spec := control.QueueSpec{Replicas: replicas, Durability: s.durability(), Compression: s.codec}
	spec.Limits.Messages = s.limit
	if s.keyed || s.bound {
		spec.Deduplication.Window = control.Duration(control.DelayMax) // a message may be resent at the end of any run
	}
	if replicas == 1 && r.o.nodes > 1 {
		i := rng.IntN(r.o.nodes)
		if i == r.fragile {
			i = (i + 1) % r.o.nodes
		}
		spec.Placement.Nodes = []string{r.nodes[i].Name}
	}
	return spec
}
