package credit

import (
	"slices"
	"time"
)

// In RabbitMQ, a basic.qos without global applies only to later consumers. Celery sends it to change its running ones,
// if the server has another name. To serve both, a count that a basic.consume follows at once is for that and later
// consumers. Any other count is for the running ones too. Until that is known, they have the lower of the two counts.
// One whose queue may drop messages keeps the credit that it has meanwhile.
//
// The exception is a client that sets a count for one consumer, and then restores the channel's former count.

const (
	// consumeWait is how soon a basic.consume must follow a basic.qos, or a declare or bind after it.
	consumeWait = 200 * time.Millisecond
	// consumeWaitMax limits that wait in all, without the time until basic.qos-ok.
	consumeWaitMax = 2 * time.Second
	// undoFor is how long after that wait a basic.consume of a slow client still takes a higher count for itself. A
	// lower count has no such limit, because a running consumer that acks in batches would get no further message.
	undoFor = 5 * time.Second
)

// consumerCount is a channel's prefetch count for each consumer.
type consumerCount struct {
	next    uint64 // of the next consumer; 0 is no limit
	former  uint64 // the count before next
	used    bool   // a consumer has begun with next
	adjusts bool   // a count has been applied to running consumers

	pending     bool      // next applies to the running consumers at due, unless a basic.consume comes first
	due, latest time.Time // due is never after latest
	awaitsIdle  bool      // an AwaitIdle has no answer yet

	// If next is the first count that was applied to running consumers, these are their counts before it.
	replaced  map[*consumer]uint64
	undoUntil time.Time
}

func (q *consumerCount) postpone(due time.Time) {
	q.due = due
	if due.After(q.latest) {
		q.due = q.latest
	}
}

func (q *consumerCount) isOverdue(now time.Time) bool { return q.pending && !q.due.After(now) }

// Count returns the prefetch count of the next consumer, and the global one. 0 is no limit.
func (f *Flow) Count() (own, global uint64) { return f.count.next, f.shared.limit }

// Limit returns the most deliveries that a consumer may have open. 0 is no limit.
func (f *Flow) Limit(id ID) uint64 { return f.limit(f.consumer(id)) }

func (f *Flow) limit(c *consumer) uint64 {
	if c.NoAck {
		return 0
	}
	return lowerLimit(f.ownLimit(c), f.shared.limit)
}

// ownLimit returns a consumer's prefetch count, without the global one.
func (f *Flow) ownLimit(c *consumer) uint64 {
	if f.count.pending {
		return lowerLimit(c.limit, f.count.next)
	}
	return c.limit
}

// lowerLimit returns the stricter of two limits, of which 0 is none.
func lowerLimit(a, b uint64) uint64 {
	if a == 0 || b == 0 {
		return max(a, b)
	}
	return min(a, b)
}

func (f *Flow) setQos(e Qos) {
	f.shared.former = f.shared.limit
	changed := true
	switch {
	case e.Global:
		f.shared.setLimit(e.Count)
	case e.EndsGlobal:
		f.setCount(e.Count)
		f.shared.setLimit(0)
	default:
		changed = f.setCount(e.Count)
	}
	if changed {
		f.adaptAll()
	}
}

// setCount reports whether the running consumers may be affected. Celery raises the count for each task that it holds
// back, and gets the next ones only then. So on a channel that is known to do that, a small step does not wait.
//
// A step is small if the new count is between half and twice the former one.
func (f *Flow) setCount(count uint64) bool {
	q := &f.count
	running := slices.ContainsFunc(f.consumers, func(c *consumer) bool { return c.running && !c.NoAck })
	small := count <= 2*q.next && q.next <= 2*count
	restores := q.used && count == q.former && count != 0
	q.former = q.next
	q.next = count
	q.used = false
	q.replaced = nil
	switch {
	case !running || restores || q.pending:
		return q.pending
	case q.adjusts && small:
		f.applyCount()
	default:
		q.pending = true
		q.due = f.conditions.Now.Add(consumeWait)
		q.latest = f.conditions.Now.Add(consumeWaitMax)
	}
	return true
}

// endCountWait applies the count to the running consumers, if no basic.consume has come in time.
func (f *Flow) endCountWait() {
	q := &f.count
	q.awaitsIdle = false
	if !q.isOverdue(f.conditions.Now) {
		return
	}
	if !q.adjusts {
		q.undoUntil = f.conditions.Now.Add(undoFor)
		q.replaced = make(map[*consumer]uint64)
		for _, c := range f.consumers {
			q.replaced[c] = c.limit
		}
	}
	q.pending = false
	q.adjusts = true
	f.applyCount()
	f.adaptAll()
}

func (f *Flow) applyCount() {
	for _, c := range f.consumers {
		c.limit = f.count.next
	}
}

// takeCount leaves the running consumers their counts, because a new consumer has taken the channel's.
func (f *Flow) takeCount() {
	q := &f.count
	soon, undoes := f.conditions.Now.Before(q.undoUntil), false
	for c, limit := range q.replaced {
		if soon || lowerLimit(limit, c.limit) != limit {
			c.limit = limit
			undoes = true
		}
	}
	q.adjusts = q.adjusts && !undoes
	q.used = true
	q.replaced = nil
	if q.pending || undoes {
		q.pending = false
		f.adaptAll()
	}
}
