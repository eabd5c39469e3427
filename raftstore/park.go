package raftstore

import (
	"container/list"
	"errors"
	"sync/atomic"

	"weida/fsync"
)

// A log that has been idle for HostOptions.ParkTicks parks: it writes its commit index, flushes a promise, closes its
// files and saves a checkpoint. That costs the device about five times the requests of the message before it. No
// evidence waits for these idle writes, so the logs take turns, and the turns yield to appends.
//
//	work ─▶ idle ─▶ waits in its shard's parkQueue ─▶ has its turn ─▶ parked
//
// Work begins this anew. All times are ticks of the host.
//
// The log that has been idle longest goes first. On a loaded node, a queue that gets a message every few seconds
// therefore makes no idle writes. A saturated disk counts as load. No turn is needed for the flush or the flag of
// written entries, for work that frees space, or for the commit index of the control log.
//
// These are the device requests of one replica for a small message that shares none of them, without a redo file:
//
//	write                     when                                                requests
//	the publish and its body  before the confirmation                             1
//	the settle                with the queue's next entry, or alone               0 or 1
//	a journal commit          in a round with syncfs, at the first write to a     2 or more, shared
//	                          block, and to renew a transaction id                by the round's logs
//	commit index and promise  when the log parks                                  1, and a commit
//	a checkpoint              after the log has parked                            1, and two commits

const (
	// idleLogsBurst is how many logs of a node may get their turn at once, and in each tick without load.
	idleLogsBurst = 32
	// Under load, one log gets its turn in every idleLogTicks.
	idleLogTicks = 3
	// A node is under load for loadTicks after an append.
	loadTicks = ticksPerSecond
	// parkDeadlineTicks is the longest wait for a turn. In its second half, logs get turns beyond the budget.
	parkDeadlineTicks = 300 * ticksPerSecond
)

// idleBudget limits how many logs of a node get their turn. It is safe for concurrent use.
type idleBudget struct {
	spent      atomic.Int32 // of idleLogsBurst
	appendedAt atomic.Int64 // the node's last append
}

// appended notes an append to any log.
func (b *idleBudget) appended(clock int64) {
	if b.appendedAt.Load() != clock {
		b.appendedAt.Store(clock)
	}
}

// tick refills the budget. saturated says that the disk is the limit, which counts as load. One goroutine calls it.
func (b *idleBudget) tick(clock int64, saturated bool) {
	switch {
	case !saturated && clock-b.appendedAt.Load() > loadTicks:
		b.spent.Store(0)
	case clock%idleLogTicks == 0 && b.spent.Load() > 0:
		b.spent.Add(-1)
	}
}

// take reports whether one more log may get its turn.
func (b *idleBudget) take() bool {
	for {
		n := b.spent.Load()
		if n >= idleLogsBurst {
			return false
		}
		if b.spent.CompareAndSwap(n, n+1) {
			return true
		}
	}
}

// parking is how far one log is on its way to being parked.
type parking struct {
	activeAt int64
	needTurn bool          // the log has had an append since its last turn
	place    *list.Element // in the parkQueue; nil if the log does not wait
	since    int64         // of that wait
	parked   bool
}

// parkQueue holds the groups of a shard that wait for their turn, the longest idle first.
type parkQueue struct{ waiting list.List }

func (q *parkQueue) remove(p *parking) {
	if p.place != nil {
		q.waiting.Remove(p.place)
		p.place = nil
	}
}

// grant gives the turns of one tick, and makes those groups due.
func (q *parkQueue) grant(s *shard) {
	for n := q.overdue(s.now); q.waiting.Len() > 0 && (n > 0 || s.host.idle.take()); n-- {
		g := q.waiting.Front().Value.(*groupBase)
		q.remove(&g.parking)
		g.parking.needTurn = false
		s.timers.set(g.handle, s.now)
	}
}

// overdue returns how many turns a tick has to give for all groups to park by their deadlines.
func (q *parkQueue) overdue(now int64) int {
	if q.waiting.Len() == 0 {
		return 0
	}
	left := q.waiting.Front().Value.(*groupBase).parking.since + parkDeadlineTicks - now
	if left > parkDeadlineTicks/2 {
		return 0
	}
	return 1 + q.waiting.Len()/int(max(left, 1))
}

// active notes that the group did some work.
func (g *groupBase) active() {
	g.shard.parks.remove(&g.parking)
	g.parking.activeAt = g.host.clock.Load()
	g.parking.parked = false
}

// parkAt returns when parkIfIdle has something to do, or 0.
func (g *groupBase) parkAt() int64 {
	if p := &g.parking; !p.parked && p.place == nil {
		return p.activeAt + int64(g.host.o.ParkTicks) + 1
	}
	return 0
}

// mayPark reports whether a group without work has to park now, and lets it wait for its turn if it needs one. A log
// with unflushed writes needs none, because they keep the store from closing its file when descriptors are scarce.
func (g *groupBase) mayPark() bool {
	p, queue := &g.parking, &g.shard.parks.waiting
	if at := g.parkAt(); at == 0 || g.shard.now < at {
		return false
	}
	if !p.needTurn || g.log.FlushedEnd().Less(g.log.End()) || (queue.Len() == 0 && g.host.idle.take()) {
		p.needTurn = false
		return true
	}
	p.place = queue.PushBack(g)
	p.since = g.shard.now
	return false
}

// park closes the log's files and frees idle memory. If it cannot, the group stays due. now is as for publish.
func (g *groupBase) park(now int64) {
	err := g.log.Park()
	if g.log.CheckpointDue() { // unless the rate limit delays it, it runs before the next call closes the files
		g.scheduleCheckpoint()
	}
	switch {
	case errors.Is(err, fsync.ErrPoisoned):
		g.state.halt(err)
		g.publish(now)
	case err == nil: // otherwise a flush is running, or the disk is too full to record one
		g.parking.parked = true
		g.proposals.pending, g.proposals.accepted = nil, nil
		g.proposals.inbox.shrink()
		g.publishParked()
	}
}
