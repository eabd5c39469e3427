package queue

import (
	"cmp"
	"slices"
)

// subscription is a consumer's position in the queue: its credit and its open deliveries.
type subscription struct {
	id        string
	index     int // in subscriptionTable.list
	role      role
	counted   bool         // in subscriptionTable.consumers
	session   uint64       // 0 if detached
	limit     uint64       // total deliveries allowed
	delivered uint64       // deliveries made, redeliveries included
	open      tree[uint64] // deliveries without a settle: attempt by offset
	since     tree[uint64] // the queue time of each; see Held.Since

	stalled   bool     // a delivery timed out, and the session has settled nothing since
	suspended bool     // the session has lost its stream; of a lease subscription, see postponeLeases
	poll      bool     // its deliveries are leased; see subscriptions_leases.go
	leases    bool     // it is the lease subscription of its identity
	timeout   uint64   // of a poll: its ack timeout, or 0
	rank      uint64   // while it is attached: a lower one has been attached longer
	active    uint64   // the queue time of its last activity
	identity  [32]byte // of the client that attached last

	priority int32  // see subscriptions_priority.go
	lastTurn uint64 // among those of one priority, a lower one has waited longer for a message
	owner    string // see subscriptions_owner.go

	token    uint64       // of the Attach or Lease that began its session, or 0
	timeouts timeouts     // the latest deliveries that timed out, while it has a token
	polls    tree[uint64] // of a lease subscription: the token of the poll by offset, if it had one
}

// subscriptionTable holds the subscriptions and their open deliveries.
type subscriptionTable struct {
	list         []*subscription // in order of subscribing
	leases       []*subscription // see subscriptions_leases.go
	turn         int             // index in list at which the next round-robin search starts
	lastRank     uint64          // highest rank given to a subscription
	deadlines    deadlines
	leaseSettles recentSet // see settleKey, pollKey and close.go
	raised       bool      // see subscriptions_limits.go

	// Derived: they are not part of a snapshot, and no output follows their order.
	byID        map[string]*subscription
	exclusive   *subscription // the one with roleExclusive, or nil
	spent       bitSet        // the indexes of subscriptions that are known to have used their credit
	unsettled   uint64        // open deliveries, including leases
	consumers   int           // attached subscriptions that are neither cancelled nor pulls
	polls       int           // subscriptions that are polls
	prioritized int           // subscriptions whose priority is not 0
	idle        bool          // no subscription has credit; reset by the next consumer command
}

// freeze returns a copy for a View. It cannot find a subscription by id.
func (t *subscriptionTable) freeze() subscriptionTable {
	c := *t
	c.list, c.leases, c.byID = freezeSubs(t.list), freezeSubs(t.leases), nil
	c.exclusive, c.spent = nil, nil
	c.deadlines.column, c.leaseSettles = t.deadlines.freeze(), t.leaseSettles.freeze()
	return c
}

func freezeSubs(subs []*subscription) []*subscription {
	frozen := make([]*subscription, len(subs))
	for i, sub := range subs {
		c := *sub
		c.open, c.since, c.polls = sub.open.freeze(), sub.since.freeze(), sub.polls.freeze()
		frozen[i] = &c
	}
	return frozen
}

func (t *subscriptionTable) get(id string) *subscription { return t.byID[id] }

func (t *subscriptionTable) add(sub *subscription) {
	sub.index = len(t.list)
	t.list = append(t.list, sub)
	if t.byID == nil {
		t.byID = make(map[string]*subscription)
	}
	t.byID[sub.id] = sub
	t.recount(sub)
}

// remove deletes a subscription that has no open deliveries.
func (t *subscriptionTable) remove(sub *subscription) {
	if sub.leases {
		t.closeLeases(sub)
		return
	}
	t.setPoll(sub, false, 0)
	delete(t.byID, sub.id)
	t.list = slices.Delete(t.list, sub.index, sub.index+1)
	for _, later := range t.list[sub.index:] {
		later.index--
	}
	clear(t.spent)
	t.turn = 0
}

// grant applies a Limit or a Grant. It ignores a grant from a superseded session, because the current holder does not
// know of that credit.
//
// Credit is an absolute limit on deliveries. It starts at 0, and only a withdrawal or an Attach with a token lowers it.
func (t *subscriptionTable) grant(c *Command, now uint64) {
	if sub := t.get(c.Subscription); sub != nil && (c.Kind == Limit || sub.session == c.Session) {
		sub.limit, sub.active = max(sub.limit, c.Limit), now
		t.spent.remove(sub.index)
	}
}

func (t *subscriptionTable) withdrawCredit(c *Command) Effect {
	if sub := t.get(c.Subscription); sub != nil && sub.session == c.Session {
		sub.limit = sub.delivered
		switch {
		case !c.Cancels || sub.session == 0:
		case c.HandsOver:
			t.setRole(sub, roleHandedOver)
		default:
			t.setRole(sub, roleCancelled)
		}
	}
	return Effect{Kind: Withdrawn, Session: c.Session}
}

// all yields the subscriptions and then the lease subscriptions.
func (t *subscriptionTable) all(yield func(*subscription) bool) {
	for _, list := range [...][]*subscription{t.list, t.leases} {
		for _, sub := range list {
			if !yield(sub) {
				return
			}
		}
	}
}

// delivery is one open delivery.
type delivery struct{ offset, attempt uint64 }

// openDelivery records that a message is assigned to a subscription. ackTimeout is the policy's.
func (t *subscriptionTable) openDelivery(to *subscription, offset, attempt, ackTimeout uint64, clock *clock) {
	to.delivered++
	holder := to
	if to.poll {
		holder = t.openLeases(&to.identity)
	}
	if to.open.len == 0 && !to.stalled { // a consumer that has waited for a message was not idle
		to.active, holder.active = clock.now, clock.now
	}
	treePut(&holder.open, offset, attempt)
	treePut(&holder.since, offset, clock.now)
	if to.poll && to.token != 0 {
		treePut(&holder.polls, offset, to.token)
	}
	t.unsettled++
	if to.poll || ackTimeout != 0 {
		t.deadlines.start(holder, offset, cmp.Or(to.timeout, ackTimeout), clock)
	}
}

// closeDelivery ends an open delivery. The caller gives the message a new place.
func (t *subscriptionTable) closeDelivery(sub *subscription, offset uint64) {
	treeDelete(&sub.open, offset)
	treeDelete(&sub.since, offset)
	t.unsettled--
	if t.deadlines.len > 0 {
		t.deadlines.take(offset)
	}
	if sub.polls.len > 0 {
		treeDelete(&sub.polls, offset)
		sub.suspended = sub.suspended && sub.polls.len > 0
	}
	if sub.leases && sub.open.len == 0 {
		t.closeLeases(sub)
	}
}

// holder returns the subscription that has a message under delivery, or nil, and the attempt.
func (t *subscriptionTable) holder(offset uint64) (*subscription, uint64) {
	for sub := range t.all {
		if attempt, ok := sub.open.get(offset); ok {
			return sub, attempt
		}
	}
	return nil, 0
}

// openOffsets returns the open deliveries from offset first to last, in order.
func (t *subscriptionTable) openOffsets(first, last uint64) []delivery {
	var list []delivery
	for sub := range t.all {
		sub.open.from(first, func(offset uint64, attempt *uint64) bool {
			if offset > last {
				return false
			}
			list = append(list, delivery{offset, *attempt})
			return true
		})
	}
	slices.SortFunc(list, func(a, b delivery) int { return cmp.Compare(a.offset, b.offset) })
	return list
}

// deadlines holds the times at which open deliveries time out, by offset.
type deadlines struct{ column }

// start sets the deadline of an open delivery to timeout from now. With 0, a lease gets LeaseTimeout and any other
// delivery stays as it is.
func (d *deadlines) start(sub *subscription, offset, timeout uint64, clock *clock) {
	if timeout == 0 && sub.leases {
		timeout = LeaseTimeout
	}
	if timeout != 0 {
		d.put(offset, clock.after(timeout))
	}
}

// postpone makes sure that no deadline of a set of messages is before the time least.
func (d *deadlines) postpone(offsets *tree[uint64], least uint64) {
	if d.least() >= least {
		return
	}
	offsets.from(0, func(offset uint64, _ *uint64) bool {
		if at, ok := d.get(offset); ok && at < least {
			d.put(offset, least)
		}
		return true
	})
}
