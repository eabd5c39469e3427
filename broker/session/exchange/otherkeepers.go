package exchange

import (
	"context"
	"slices"
	"sync"
	"time"

	"weida/broker/control"
	"weida/broker/nodecall"
)

// This file lets the router order its copies for an exclusive queue after those that other nodes keep.

const (
	// answerWait is how long another keeper has to answer.
	answerWait = time.Second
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

// otherKeepers implements Options.OtherKeepers.
func (p *Peers) otherKeepers(uid uint64) (nodes []uint64) {
	p.o.Registry.ReadNewest(func(s *control.State) { nodes = s.NodesWithNote(uid) })
	return slices.DeleteFunc(nodes, func(node uint64) bool { return node == p.o.Members.Number() })
}

// askOldestKept answers by the clock that PeersOptions.ReadClock reads.
var askOldestKept = nodecall.Declare(&calls, "oldestKept",
	func(p *Peers, _ context.Context, uid uint64) (time.Time, error) {
		oldest := p.router.OldestKept(uid)
		if oldest.IsZero() {
			return oldest, nil
		}
		age := time.Since(oldest)
		return p.o.Clock().Add(-age), nil
	})

// oldestKept implements Options.OldestKept.
func (p *Peers) oldestKept(ctx context.Context, node, uid uint64) (time.Time, error) {
	ctx, cancel := context.WithTimeout(ctx, answerWait)
	defer cancel()
	before, err := p.recentReading(ctx, node)
	if err != nil {
		return time.Time{}, err
	}
	oldest, err := askOldestKept.On(ctx, p.o.Members, node, uid)
	if err != nil || oldest.IsZero() {
		return oldest, err
	}
	after, err := p.takeReading(ctx, node)
	return earliestOf(oldest, before, after), err
}

// earliestOf converts a time of another node's clock by the readings before and after it. A step of that clock makes
// only one of them too late.
func earliestOf(wall time.Time, before, after clockReading) time.Time {
	convert := func(r clockReading) time.Time { return r.local.Add(wall.Sub(r.wall)) }
	return slices.MinFunc([]time.Time{convert(before), convert(after)}, time.Time.Compare)
}

func (p *Peers) takeReading(ctx context.Context, node uint64) (clockReading, error) {
	wall, err := p.o.ReadClock(ctx, node)
	return clockReading{wall: wall, local: time.Now()}, err
}

func (p *Peers) recentReading(ctx context.Context, node uint64) (clockReading, error) {
	k := &p.keepers
	k.mu.Lock()
	best := k.readings[node]
	k.mu.Unlock()
	if time.Since(best.local) < readingAge {
		return best, nil
	}
	for try := range readingTries {
		next, err := p.takeReading(ctx, node)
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
