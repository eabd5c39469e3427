package queue

import (
	"cmp"
	"math"

	"weida/internal/varint"
)

// An Attach may give its subscription a priority. A message goes to a subscription of the highest priority that has
// credit, and those of one priority take turns. While all priorities are 0, subscriptionTable.turn gives the turns.

func (t *subscriptionTable) setPriority(sub *subscription, priority int32) {
	if sub.priority != 0 {
		t.prioritized--
	}
	if sub.priority = priority; priority != 0 {
		t.prioritized++
	}
}

// endTurn puts a subscription behind the others of its priority.
func (t *subscriptionTable) endTurn(sub *subscription) {
	if t.prioritized == 0 {
		return
	}
	for _, other := range t.list {
		sub.lastTurn = max(sub.lastTurn, other.lastTurn)
	}
	sub.lastTurn++
}

// takerByPriority is taker for a queue whose subscriptions have priorities.
func (t *subscriptionTable) takerByPriority(hasFresh bool) (int, offer) {
	var best *subscription
	for _, sub := range t.list {
		if t.hasCredit(sub) && !sub.stalled &&
			(best == nil || cmp.Or(cmp.Compare(best.priority, sub.priority), cmp.Compare(sub.lastTurn, best.lastTurn)) < 0) {
			best = sub
		}
	}
	if best == nil {
		return t.stalledTaker(hasFresh)
	}
	return best.index, offerAny
}

// compareForActive is negative if the priorities prefer a to b as the single active consumer. A pull and a stalled
// subscription come last.
func (t *subscriptionTable) compareForActive(a, b *subscription) int {
	if t.prioritized == 0 {
		return 0
	}
	priority := func(sub *subscription) int64 {
		if sub.stalled || IsPull(sub.id) {
			return math.MinInt64
		}
		return int64(sub.priority)
	}
	return cmp.Compare(priority(b), priority(a))
}

// activeToKeep returns the single active consumer that an Attach must not displace, or nil. It also returns the
// priority with which that one stays active. An equal priority is enough, because it has been attached longer.
func (s *State) activeToKeep(c *Command) (*subscription, int32) {
	if !c.KeepsActive || !s.policy.SingleActiveConsumer {
		return nil, 0
	}
	i := s.subs.singleActive()
	if i < 0 || s.subs.list[i].stalled {
		return nil, 0
	}
	return s.subs.list[i], max(s.subs.list[i].priority, c.ConsumerPriority)
}

func (sub *subscription) ranked() bool { return sub.priority != 0 || sub.lastTurn != 0 }

// writePriorities adds the index, the priority and the last turn of each subscription that has one of these two.
func (t *subscriptionTable) writePriorities(add addValue) {
	for i, sub := range t.list {
		if sub.ranked() && !add(varint.Append(nil, uint64(i), uint64(uint32(sub.priority)), sub.lastTurn)) {
			return
		}
	}
}

func (r *Restorer) subPriority(d *decoder) string {
	t, i, priority, lastTurn := &r.s.subs, d.Uint(), int32(d.uint32()), d.Uint()
	switch {
	case i >= uint64(len(t.list)) || i < r.nextRanked:
		return "the subscription is unknown or out of order"
	case lastTurn == 0 || lastTurn > offsetMax:
		return "the turn is out of range"
	}
	r.nextRanked, t.list[i].lastTurn = i+1, lastTurn
	t.setPriority(t.list[i], priority)
	return ""
}
