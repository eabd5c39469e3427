package operations

import (
	"context"
	"slices"
	"sync"
	"time"

	"weida/broker/control"
)

// This file lets the router order its copies for an exclusive queue after those that other nodes keep.

const (
	// readingTries is how many readings of a node's clock are taken. The fastest counts.
	readingTries = 3
	// readingAge is how long that reading is used.
	readingAge = time.Second
)

// keepers has recent readings of the clocks of other nodes that keep copies. The zero value is empty.
type keepers struct {
	mu       sync.Mutex
	readings map[uint64]clockReading // guarded by mu; by the node's number
}

// clockReading says that another node's wall clock has shown a time at or before a time of this node.
type clockReading struct{ wall, local time.Time }

// OtherKeepers implements exchange.Options.OtherKeepers.
func (o *Node) OtherKeepers(uid uint64) (nodes []uint64) {
	o.registry.ReadNewest(func(s *control.State) { nodes = s.NodesWithNote(uid) })
	return slices.DeleteFunc(nodes, func(node uint64) bool { return node == o.number() })
}

// askOldestKept answers by the clock that readClock reads.
var askOldestKept = nodeFunc("oldestKept",
	func(o *Node, _ context.Context, uid uint64) (time.Time, error) {
		oldest := o.c.Router.OldestKept(uid)
		if oldest.IsZero() {
			return oldest, nil
		}
		age := time.Since(oldest)
		return o.cluster.Clocks.Own().Add(-age), nil
	})

// OldestKept implements exchange.Options.OldestKept.
func (o *Node) OldestKept(ctx context.Context, node, uid uint64) (time.Time, error) {
	ctx, cancel := context.WithTimeout(ctx, ownerAnswerWait)
	defer cancel()
	before, err := o.recentReading(ctx, node)
	if err != nil {
		return time.Time{}, err
	}
	oldest, err := askOldestKept.on(ctx, o, node, uid)
	if err != nil || oldest.IsZero() {
		return oldest, err
	}
	after, err := o.takeReading(ctx, node)
	return earliestOf(oldest, before, after), err
}

// earliestOf converts a time of another node's clock by the readings before and after it. A step of that clock makes
// only one of them too late.
func earliestOf(wall time.Time, before, after clockReading) time.Time {
	convert := func(r clockReading) time.Time { return r.local.Add(wall.Sub(r.wall)) }
	return slices.MinFunc([]time.Time{convert(before), convert(after)}, time.Time.Compare)
}

func (o *Node) takeReading(ctx context.Context, node uint64) (clockReading, error) {
	micros, err := readClock.on(ctx, o, node, none{})
	return clockReading{wall: time.UnixMicro(micros), local: time.Now()}, err
}

func (o *Node) recentReading(ctx context.Context, node uint64) (clockReading, error) {
	k := &o.keepers
	k.mu.Lock()
	best := k.readings[node]
	k.mu.Unlock()
	if time.Since(best.local) < readingAge {
		return best, nil
	}
	for try := range readingTries {
		next, err := o.takeReading(ctx, node)
		if err != nil {
			return best, err
		}
		if try == 0 || next.local.Sub(best.local) < next.wall.Sub(best.wall) {
			best = next
		}
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.readings == nil {
		k.readings = make(map[uint64]clockReading)
	}
	k.readings[node] = best
	return best, nil
}
