package queue

import (
	"slices"

	"weida/internal/varint"
)

// An Attach may name an owner, such as an AMQP connection, without which its consumer cannot resume. The queue only
// stores that name. If a suspended subscription keeps other consumers out, the leader asks whether its owner is gone,
// and then detaches it before the time for resuming has passed.

// ownerMax bounds Command.Owner, in bytes.
const ownerMax = 255

// Blockers yields the suspended subscriptions with an owner that would make the queue refuse an Attach. If attach is
// nil, it yields those that a single active consumer may be waiting for.
func (s *State) Blockers(attach *Command, yield func(subscription string, session uint64, owner string)) {
	t := &s.subs
	waits := func(sub *subscription) bool { return sub.session != 0 && !sub.suspended }
	if attach != nil && !t.excludes(attach, t.get(attach.Subscription)) ||
		attach == nil && (!s.policy.SingleActiveConsumer || !slices.ContainsFunc(t.list, waits)) {
		return
	}
	for _, sub := range t.list {
		if sub.suspended && sub.owner != "" {
			yield(sub.id, sub.session, sub.owner)
		}
	}
}

// writeOwners adds the index and the owner of each subscription that has one.
func (t *subscriptionTable) writeOwners(add addValue) {
	for i, sub := range t.list {
		if sub.owner != "" && !add(append(varint.Append(nil, uint64(i)), sub.owner...)) {
			return
		}
	}
}

func (r *Restorer) owner(d *decoder) string {
	list, i := r.s.subs.list, d.Uint()
	owner := string(d.Take(uint64(len(d.Rest))))
	switch {
	case i >= uint64(len(list)) || i < r.nextOwner || list[i].session == 0:
		return "the subscription is unknown, detached or out of order"
	case owner == "" || len(owner) > ownerMax:
		return "the owner is empty or too long"
	}
	r.nextOwner, list[i].owner = i+1, owner
	return ""
}
