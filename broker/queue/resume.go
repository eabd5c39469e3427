package queue

import (
	"cmp"
	"math"
	"slices"
	"strings"
)

// A subscription that was attached with a token outlives its stream. Suspend stops assigning to it and keeps its open
// deliveries. An Attach with the same token and identity resumes it. If the consumer does not return, the leader
// detaches it like any other.
//
// The open deliveries do not time out meanwhile. A resumed subscription lists them, and the client withdraws those that
// its application has not seen. The queue assigns them again with the same attempt. Sending them again directly would
// need a second path beside assignment, with its own credit and order.

const (
	// EphemeralPrefix starts the id of a subscription that ends with its consumer.
	EphemeralPrefix = "~"
	// pullPrefix starts the id of an ephemeral subscription that only takes single messages.
	pullPrefix = EphemeralPrefix + "pull"
	// resumeMargin is how long a resumed consumer has at least to settle or extend a delivery, in milliseconds.
	resumeMargin = 1000
	// timeoutsMax is how many deliveries that timed out a subscription remembers.
	timeoutsMax = 256
	// noToken replaces the token of a subscription that must not be resumed. No command has it.
	noToken = math.MaxUint64
)

// IsPull reports whether a subscription only takes single messages, and so does not count as a consumer.
func IsPull(id string) bool { return strings.HasPrefix(id, pullPrefix) }

// Delivery identifies one delivery of a message.
type Delivery struct{ Offset, Attempt, Term uint64 }

// Resumable reports whether a subscription is attached with a token.
func (s *State) Resumable(id string) bool {
	sub := s.subs.get(id)
	return sub != nil && sub.token != 0 && !sub.poll
}

// Returning describes the resumable consumers. away says that the session of one is below a number, and full that one
// has no credit.
func (s *State) Returning(below uint64) (away, full bool) {
	for _, sub := range s.subs.list {
		if sub.token != 0 && sub.isConsumer() && !sub.role.cancelled() {
			away = away || sub.session < below
			full = full || !s.subs.hasCredit(sub)
		}
	}
	return away, full
}

// OpenDeliveries returns the open deliveries of a subscription, in order of offset.
func (s *State) OpenDeliveries(id string) (list []Delivery) {
	if sub := s.subs.get(id); sub != nil {
		sub.open.from(0, func(offset uint64, attempt *uint64) bool {
			m, _ := s.backlog.present.get(offset)
			list = append(list, Delivery{offset, *attempt, m.ref.Term})
			return true
		})
	}
	return list
}

// Assignments returns the Assigned effects of those deliveries that a subscription has open, highest priority first.
func (s *State) Assignments(id string, deliveries []Delivery) (list []Effect) {
	sub := s.subs.get(id)
	if sub == nil {
		return nil
	}
	for _, d := range deliveries {
		if attempt, open := sub.open.get(d.Offset); open && attempt == d.Attempt {
			m, _ := s.backlog.present.get(d.Offset)
			list = append(list, s.assigned(sub, d.Offset, attempt, &m))
		}
	}
	priority := s.backlog.priorities.of
	slices.SortStableFunc(list, func(a, b Effect) int { return cmp.Compare(priority(b.Offset), priority(a.Offset)) })
	return list
}

// suspend stops assigning to the command's session of its subscription, or without one to all sessions below the
// command's. It ends their polls. Their open deliveries stay.
func (s *State) suspend(c *Command, out []Effect) []Effect {
	for _, sub := range slices.Clone(s.subs.list) {
		switch {
		case c.Subscription == "" && sub.session >= c.Session:
		case c.Subscription != "" && (sub.id != c.Subscription || sub.session != c.Session):
		case sub.poll:
			out = s.unsubscribe(sub, out)
		case sub.session != 0:
			sub.suspended = true
		}
	}
	if c.Subscription == "" {
		for _, holder := range s.subs.leases {
			holder.suspended = holder.polls.len > 0
		}
	}
	return out
}

func (sub *subscription) resumedBy(c *Command) bool {
	return c.Kind == Attach && !sub.poll && c.Token != 0 && c.Token == sub.token && c.Identity == sub.identity
}

// resume gives a subscription with its open deliveries to a new session. The credit of the old session is void.
func (t *subscriptionTable) resume(sub *subscription, c *Command, clock *clock, out []Effect) []Effect {
	if sub.session != c.Session {
		out = append(out, Effect{Kind: ResumedElsewhere, Session: sub.session})
	}
	t.deadlines.postpone(&sub.open, clock.after(resumeMargin))
	sub.limit = max(sub.delivered, c.Limit)
	sub.session, sub.active = c.Session, clock.now
	sub.stalled, sub.suspended = false, false
	return append(out, Effect{Kind: Resumed, Session: c.Session, Delivered: sub.delivered, Limit: sub.limit})
}

// settledBefore reports whether a settle whose delivery is not open repeats one that took effect. While a subscription
// has a token, only its consumer's settle or a timeout ends a delivery. An earlier session may be another consumer's,
// whose deliveries have failed. The message's state must agree too, because a queue with one replica delivers before it
// flushes, so a power cut can undo a delivery.
//
// A subscription has to remember only its timeouts, which are rare. Leases have no lasting subscription, so the
// queue remembers a hash of each recent settle of a lease instead.
func (s *State) settledBefore(sub *subscription, c *Command) bool {
	if sub.token == 0 || sub.session != c.Session || c.Verb == Extend || c.Verb == Withdraw ||
		c.Offset >= s.backlog.cursor || sub.timeouts.mayHave(delivery{c.Offset, c.Attempt}) {
		return false
	}
	m, present := s.backlog.present.get(c.Offset)
	if !present {
		return true
	}
	now := s.describe(c.Offset, m)
	if holder, attempt := s.subs.holder(c.Offset); holder != nil {
		now.Attempt = attempt - 1 // the attempts that have ended
	}
	return m.ref.Term == c.Term && now.Attempt >= c.Attempt &&
		(c.Verb == Release || c.Verb == Reject && now.Dead == DeadRejected)
}

// timeouts are the deliveries of a subscription that passed their deadline.
type timeouts struct {
	latest []delivery // oldest first; views share it, so its elements never change
	from   uint64     // those of lower offsets may have been forgotten
}

func (t *timeouts) add(d delivery) {
	if len(t.latest) == timeoutsMax {
		t.from = max(t.from, t.latest[0].offset+1)
		t.latest = t.latest[1:]
	}
	t.latest = append(t.latest, d)
}

func (t *timeouts) mayHave(d delivery) bool { return d.offset < t.from || slices.Contains(t.latest, d) }
