package queue

import (
	"slices"

	"weida/internal/varint"
)

// An Attach may ask to be the queue's only consumer. It is refused while there is another consumer, and others are
// refused while it lasts. A pull is no consumer. Nor is a subscription that was cancelled, which only settles the
// deliveries that it has.

// role says how an attached subscription counts among the consumers. Snapshots store its numbers.
type role uint8

const (
	roleShared role = iota
	roleExclusive
	roleCancelled
	roleHandedOver // cancelled, and no single active consumer waits for it
)

func (r role) cancelled() bool { return r == roleCancelled || r == roleHandedOver }

// excludes reports whether an Attach or a Lease must be refused. sub is its subscription, or nil for a new one.
func (t *subscriptionTable) excludes(c *Command, sub *subscription) bool {
	switch {
	case sub != nil && sub.resumedBy(c) || IsPull(c.Subscription):
		return false
	case c.Exclusive:
		return slices.ContainsFunc(t.list, func(other *subscription) bool {
			return other != sub && other.counted
		})
	}
	return t.exclusive != nil && t.exclusive != sub
}

func (t *subscriptionTable) setRole(sub *subscription, r role) {
	if sub.role = r; r == roleExclusive {
		t.exclusive = sub
	} else if t.exclusive == sub {
		t.exclusive = nil
	}
	t.recount(sub)
}

// recount updates the number of consumers after a subscription's session or role has changed.
func (t *subscriptionTable) recount(sub *subscription) {
	if sub.counted {
		t.consumers--
	}
	if sub.counted = sub.session != 0 && !sub.role.cancelled() && !IsPull(sub.id); sub.counted {
		t.consumers++
	}
}

// writeRoles adds the index and the role of each subscription that is not shared.
func (t *subscriptionTable) writeRoles(add addValue) {
	for i, sub := range t.list {
		if sub.role != roleShared && !add(varint.Append(nil, uint64(i), uint64(sub.role))) {
			return
		}
	}
}

func (r *Restorer) role(d *decoder) string {
	t, i, number := &r.s.subs, d.Uint(), d.Uint()
	switch {
	case i >= uint64(len(t.list)) || i < r.nextRole || t.list[i].session == 0:
		return "the subscription is unknown, detached or out of order"
	case number == uint64(roleShared) || number > uint64(roleHandedOver) ||
		number == uint64(roleExclusive) && t.exclusive != nil:
		return "the role is unknown, or two subscriptions are exclusive"
	}
	r.nextRole = i + 1
	t.setRole(t.list[i], role(number))
	return ""
}
