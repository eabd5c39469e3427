package queue

import (
	"encoding/hex"
	"slices"
)

// LeaseTimeout is the ack timeout of a lease, in milliseconds, if neither the poll nor the policy has one.
const LeaseTimeout = 30_000

// leaseGrace is how long the client of a lease has at least to settle or extend it after a change of leader, in
// milliseconds. A request that went to a dead leader just before the election fails only after the idle timeout of its
// connection, so the grace is twice that.
const leaseGrace = 10_000

// A poll is a subscription that takes part in the round-robin but holds nothing. What it is assigned is leased: it
// belongs to the lease subscription of the poll's identity. That one has no session and no credit, so only a settle, a
// deadline or an admin ends a lease. It exists while it holds any.

// Leased reports whether any message is leased.
func (s *State) Leased() bool { return len(s.subs.leases) > 0 }

// leasesOf returns the lease subscription of an identity, or nil.
func (t *subscriptionTable) leasesOf(identity *[32]byte) *subscription {
	for _, sub := range t.leases {
		if sub.identity == *identity {
			return sub
		}
	}
	return nil
}

// openLeases returns the lease subscription of an identity, and creates it if there is none.
func (t *subscriptionTable) openLeases(identity *[32]byte) *subscription {
	sub := t.leasesOf(identity)
	if sub == nil {
		sub = &subscription{id: "~lease-" + hex.EncodeToString(identity[:16]), identity: *identity, leases: true}
		t.leases = append(t.leases, sub)
	}
	return sub
}

func (t *subscriptionTable) closeLeases(sub *subscription) {
	t.leases = slices.DeleteFunc(t.leases, func(x *subscription) bool { return x == sub })
}

// mayLease reports whether an identity may be given one more lease.
func (t *subscriptionTable) mayLease(identity *[32]byte) bool {
	if sub := t.leasesOf(identity); sub != nil {
		return sub.open.len < t.unsettledMax()
	}
	return len(t.leases) < SubscriptionsMax
}

// setPoll makes a subscription a poll with an ack timeout, or an ordinary subscription.
func (t *subscriptionTable) setPoll(sub *subscription, poll bool, timeout uint64) {
	if sub.poll {
		t.polls--
	}
	if sub.poll, sub.timeout = poll, 0; poll {
		t.polls++
		sub.timeout = timeout
	}
}

// postponeLeases runs at each Tick. At the first one after a Suspend, it gives the leases that have a token leaseGrace,
// because their clients could not reach the queue while it had no leader.
func (t *subscriptionTable) postponeLeases(clock *clock) {
	for _, holder := range t.leases {
		if holder.suspended {
			holder.suspended = false
			t.deadlines.postpone(&holder.polls, clock.after(leaseGrace))
		}
	}
}
