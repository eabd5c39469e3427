package exchange

import (
	"cmp"
	"context"
	"slices"
	"time"

	"weida/broker/control"
	"weida/broker/wire"
	"weida/internal/host/wait"
)

// An exclusive queue keeps its keys in a hashing exchange while its node does not answer, so that their order holds.
// Its copy may be the only one of a message. Such copies therefore stay in the backlog meanwhile, where it is certain
// that they have not arrived. If the queue ends or is given up, they are routed again, before any later message.

// holdPoll is the time between two looks at a queue for which a hashed copy stays in the backlog.
const holdPoll = 10 * time.Millisecond

// awaitAnswer waits while the next copy is hashed, and its exclusive queue may have ended. It returns false if ctx ends
// first.
func (t *target) awaitAnswer(ctx context.Context) bool {
	for t.queue.isExclusive() {
		hashed, overdue := t.describeNext(time.Now())
		if !hashed || (!overdue && !t.router.o.Down(t.queue.exclusiveTo)) {
			break
		}
		if !wait.Sleep(ctx, holdPoll) {
			return false
		}
	}
	return true
}

// describeNext reports whether the next copy is hashed, and whether the answer to an earlier one is overdue.
func (b *backlog) describeNext(now time.Time) (hashed, overdue bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.waiting) > 0 && b.waiting[0].queue().hashed, b.count > len(b.waiting) && now.Sub(b.progress) > overdueTime
}

// rehash ends the waiting copies of the exclusive queues that have ended or are given up.
func (r *Router) rehash() {
	ended := slices.DeleteFunc(r.keeper.absentees(), func(uid uint64) bool { return !r.hasLost(uid) })
	if len(ended) == 0 {
		return
	}
	var targets []*target
	r.mu.Lock()
	for key, t := range r.targets {
		if slices.Contains(ended, key.uid) {
			targets = append(targets, t)
		}
	}
	r.mu.Unlock()
	for _, t := range targets {
		t.refuseAll(errGivenUp)
	}
}

// refuseAll refuses the waiting copies. When it returns, the hashed ones among them are in the backlogs of their next
// queues, also if another call has taken them.
func (t *target) refuseAll(why *wire.Error) {
	t.refusing.Lock()
	defer t.refusing.Unlock()
	t.refuseWaiting(why)
}

// hasLost reports whether the queue with a uid is deleted or given up.
func (r *Router) hasLost(uid uint64) bool {
	_, givenUp := r.keeper.state(uid)
	return givenUp || r.deleted(uid)
}

// avoids reports whether a hash should prefer the others to the queue with a uid.
func (m *Message) avoids(uid uint64) bool {
	_, givenUp := m.router.keeper.state(uid)
	return givenUp || slices.ContainsFunc(m.former, func(q *destination) bool { return q.uid == uid })
}

// hasLostQueue reports whether a hashed copy was refused because its queue has ended or is given up. why may be nil.
func (c messageCopy) hasLostQueue(why *wire.Error) bool {
	q := c.queue()
	return q.hashed && !q.holds && ((why != nil && endsQueue(why.Code)) || c.router.hasLost(q.uid))
}

// routeAgain sends a hashed copy to the queues that its key has now, and reports whether there are any. awaited says
// that their result is that of the copy.
func (c messageCopy) routeAgain(awaited bool) bool {
	m := &Message{
		router: c.router, began: time.Now(), opened: c.opened, producer: c.producer, numbered: c.numbered,
		message: c.message, exchange: c.exchange, keys: c.keys, former: append(slices.Clip(c.former), c.queue()),
		served: slices.Concat(c.served, c.queues),
	}
	m.route(func(s *control.State) { m.queues, _ = c.router.finder.route(s, m) }) // a refusal leaves no queues
	m.queues = slices.DeleteFunc(m.queues, func(q *destination) bool {
		return !q.hashed || slices.ContainsFunc(m.served, func(other *destination) bool { return other.uid == q.uid })
	})
	if len(m.queues) == 0 || m.check(uint64(len(c.message.Bytes))) != nil {
		return false
	}
	m.send(c.message.Bytes, func(results []wire.Copy) {
		i := slices.IndexFunc(results, func(r wire.Copy) bool { return r.Answer != wire.TypeEvidence })
		switch {
		case awaited && len(results) == 0:
			c.confirmMissed()
		case awaited:
			c.record(results[max(i, 0)])
		case i >= 0:
			c.router.o.Dir.Log.Warn("a confirmed copy for an exclusive queue that has ended is not stored in the next "+
				"queue of its key", "queue", results[i].Queue, "why", cmp.Or(results[i].Detail, results[i].Code.String()))
		}
	})
	return true
}
