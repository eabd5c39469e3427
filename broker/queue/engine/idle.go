package engine

import (
	"sync/atomic"
	"time"

	"weida/broker/queue"
)

// A node closes the replica of an idle queue, and opens it again when it is needed. This file says when a queue is
// idle, and carries its clock from one opening to the next.

// Idleness says whether a queue stays as it is without a client.
type Idleness struct {
	Idle  bool
	Timed bool          // it has a deadline
	Until time.Duration // the time until that deadline
}

// Idleness reports a queue as idle if nothing but a deadline can change it, and it has nothing to tell an operator.
// It does not look at the log, and idle producers do not count.
func (q *Queue) Idleness() (i Idleness) {
	var deadline uint64
	q.Read(func(s *queue.State) {
		deadline, i.Timed = s.NextDeadline()
		_, _, paused := s.Paused()
		losses, _ := s.Losses()
		counts := s.Counts()
		i.Idle = !paused && s.Consumers() == 0 && !s.Leased() && s.Moving() == 0 && counts.Unsettled == 0 &&
			counts.Dead == 0 && losses == s.AcknowledgedLosses()
	})
	if !i.Idle {
		return Idleness{}
	}
	l := q.leftovers(0)
	i.Idle = !l.attached && len(l.unsubscribe) == 0 && !q.MoveDue() && q.Stats().Consumers == 0
	if i.Timed {
		i.Until = Duration(deadline - min(deadline, q.clock.timeAsLeader()))
	}
	return i
}

// timeAsLeader returns the highest queue time that the replica could have if it led now. A follower that has applied
// its last Tick before the node compared its clock adds the age of that Tick only when it leads.
func (c *queueClock) timeAsLeader() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.source.Now()
	t := c.readLocked(now)
	if c.missed == (missedTick{}) {
		return t
	}
	wall, _ := c.fixed()
	return max(t, reading{c.last.time + c.missedAgeLocked(wall), c.missed.appliedAt}.advanced(now))
}

// usage records the requests that have found a queue, so that it is not closed under one.
type usage struct {
	marked atomic.Bool
	calls  atomic.Int32
}

// MarkUsed notes that a request is about to use the queue.
func (q *Queue) MarkUsed() { q.usage.marked.Store(true) }

// BeginCall makes the queue count as used until end is called. Unlike a stream, a call does not delay a deletion.
func (q *Queue) BeginCall() (end func()) {
	q.usage.calls.Add(1)
	return func() { q.usage.calls.Add(-1) }
}

// TakeUsed reports whether the queue was marked since the last call, or has a stream, a poll, a call or a proposal.
func (q *Queue) TakeUsed() bool {
	if q.usage.marked.Swap(false) || q.usage.calls.Load() > 0 || q.Stats() != (Stats{}) {
		return true
	}
	term := q.Leadership().Local
	return term != nil && !term.polls.empty()
}

// Past is what a stopped replica leaves to the next one of its queue in the same process.
type Past struct {
	clock   pastClock
	live    reading
	session uint64 // the last number that was used
}

// PastAtStart returns the Past of the replicas that a node begins to open at a moment, or leaves closed.
func PastAtStart(at time.Time) *Past { return &Past{clock: pastClock{start: at}} }

// Past is called after Stop.
func (q *Queue) Past() *Past {
	c := &q.clock
	c.mu.Lock()
	defer c.mu.Unlock()
	return &Past{
		clock: pastClock{c.last, c.now, c.fromWall, c.missed, c.assumed, time.Time{}}, live: c.live,
		session: q.sessions.last.Load(),
	}
}

// Continue is called before the group of q is opened. Queue time then goes on by the monotonic clock, and needs no wall
// clock.
func (q *Queue) Continue(p *Past) {
	q.sessions.skipTo(p.session)
	q.clock.mu.Lock()
	defer q.clock.mu.Unlock()
	q.clock.earlier = &p.clock
	q.clock.live = p.live
}

// wallStepped reports whether the time of day is no longer what the last Tick implies. No leader may have been open to
// record the step.
func (c *queueClock) wallStepped() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.earlier == nil || c.awaits() {
		return false
	}
	off := c.wall().UnixMilli() - c.last.wallAt(c.readLocked(c.source.Now()))
	return c.last.doubted() || max(off, -off) > stampEvery.Milliseconds()
}
