package queue

import "cmp"

// AssignMax limits the assignments of one command, so that a large credit does not delay other queues. Later commands
// assign the rest; CanAssign reports that one is needed.
const AssignMax = 256

// assign assigns up to AssignMax messages, by priority and then by offset, round-robin among the subscriptions with
// credit. A message that has expired dies instead, and counts towards AssignMax.
func (s *State) assign(out []Effect) []Effect {
	for n := 0; n < AssignMax && !s.subs.idle && !s.pause.active() && s.ready() > 0; n++ {
		i, offer := s.subs.taker(s.policy.SingleActiveConsumer, s.hasFresh())
		if offer < offerFresh {
			s.subs.idle = offer == offerNone
			return out
		}
		offset, attempts, m := s.take(offer == offerFresh)
		if s.expiries.running.len > 0 || s.policy.TTL != 0 {
			if s.expired(offset) {
				out = s.kill(offset, attempts, DeadExpired, out)
				continue
			}
			s.expiries.pause(offset)
		}
		sub := s.subs.list[i]
		s.subs.turn = (i + 1) % len(s.subs.list)
		s.subs.endTurn(sub)
		s.subs.openDelivery(sub, offset, attempts+1, s.policy.AckTimeout, &s.clock)
		out = append(out, s.assigned(sub, offset, attempts+1, &m))
	}
	return out
}

func (s *State) assigned(sub *subscription, offset, attempt uint64, m *message) Effect {
	return Effect{
		Kind: Assigned, Session: sub.session, Offset: offset, Attempt: attempt, Term: m.ref.Term,
		Ref: m.ref, Large: m.large, Length: m.length, HeaderBytes: m.headers, Codec: m.codec, Seq: m.seq,
		Producer: s.producers.named(m.slot), Seen: s.backlog.isSeen(offset),
	}
}

// CanAssign reports whether a message is ready and a subscription has credit for it. Propose Continue then, to assign
// it.
func (s *State) CanAssign() bool {
	if s.subs.idle || s.pause.active() || s.ready() == 0 {
		return false
	}
	_, offer := s.subs.taker(s.policy.SingleActiveConsumer, s.hasFresh())
	return offer >= offerFresh
}

// hasFresh reports whether a ready message was never assigned.
func (s *State) hasFresh() bool {
	return s.ready() > uint64(s.backlog.returns()+s.groups.lines[readyReturned].len)
}

// Continue returns a command that only triggers assignment: a Grant to no subscription.
func Continue() Command { return Command{Kind: Grant} }

// Continues reports whether c is a Continue command.
func (c *Command) Continues() bool { return c.Kind == Grant && c.Subscription == "" && c.Session == 0 }

// offer says which message a subscription takes.
type offer uint8

const (
	offerNone  offer = iota // nobody takes any
	offerLater              // nobody takes a message that is ready now, but a new one would be taken
	offerFresh              // the first that was never assigned
	offerAny                // the first
)

// hasCredit reports whether a subscription may be assigned a message.
func (t *subscriptionTable) hasCredit(sub *subscription) bool {
	return sub.session != 0 && sub.delivered < sub.limit && sub.open.len < t.unsettledMax() && !sub.suspended &&
		(!sub.poll || t.mayLease(&sub.identity))
}

// taker returns the index of the subscription that gets the next message. single is
// Policy.SingleActiveConsumer.
func (t *subscriptionTable) taker(single, hasFresh bool) (int, offer) {
	if single {
		i := t.singleActive()
		if i >= 0 && t.hasCredit(t.list[i]) && !t.waitsForOthers(t.list[i]) {
			return i, offerAny
		}
		return 0, offerNone
	}
	if t.prioritized > 0 {
		return t.takerByPriority(hasFresh)
	}
	stalled := false
	for _, part := range [...]struct{ first, end int }{{t.turn, len(t.list)}, {0, t.turn}} {
		for i := t.spent.nextMissing(part.first); i < part.end; i = t.spent.nextMissing(i + 1) {
			switch sub := t.list[i]; {
			case sub.delivered >= sub.limit:
				t.spent.add(i)
			case !t.hasCredit(sub):
			case sub.stalled:
				stalled = true
			default:
				return i, offerAny
			}
		}
	}
	if !stalled {
		return 0, offerNone
	}
	return t.stalledTaker(hasFresh)
}

// waitsForOthers reports whether a new single active consumer has to wait until the deliveries of others have ended.
func (t *subscriptionTable) waitsForOthers(active *subscription) bool {
	others := t.unsettled - uint64(active.open.len)
	for i := 0; others > 0 && i < len(t.list); i++ {
		if sub := t.list[i]; sub.role == roleHandedOver {
			others -= uint64(sub.open.len)
		}
	}
	return others > 0
}

// stalledTaker chooses among the stalled subscriptions, when no other has credit. A stalled consumer may be hung, and
// would then use up the attempts of whatever it gets. So while there is a healthy one, it gets only first attempts, one
// at a time. That is enough for it to show that it works.
//
// A subscription is stalled from the timeout of a delivery until it settles or extends anything, or attaches again.
// Cutting it off would idle a consumer that has lost only one delivery. Under Policy.SingleActiveConsumer it moves to
// the end of the line instead, and the next one starts when no other delivery is open.
func (t *subscriptionTable) stalledTaker(hasFresh bool) (int, offer) {
	healthy := false
	for _, sub := range t.list {
		healthy = healthy || sub.session != 0 && sub.limit > 0 && !sub.stalled && !sub.suspended
	}
	for k := range t.list {
		i := (t.turn + k) % len(t.list)
		switch sub := t.list[i]; {
		case !t.hasCredit(sub):
		case !healthy:
			return i, offerAny
		case sub.open.len > 0:
		case hasFresh:
			return i, offerFresh
		default:
			return 0, offerLater
		}
	}
	return 0, offerNone
}

// singleActive returns the index of the subscription of the highest priority that has been attached longest, or -1.
// Those that were attached before the first extended command have rank 0, and their sessions give the order.
func (t *subscriptionTable) singleActive() int {
	best := -1
	for i, sub := range t.list {
		if sub.session == 0 || sub.role == roleHandedOver {
			continue
		}
		if best < 0 || cmp.Or(t.compareForActive(sub, t.list[best]), cmp.Compare(sub.rank, t.list[best].rank),
			cmp.Compare(sub.session, t.list[best].session)) < 0 {
			best = i
		}
	}
	return best
}

// nextRank returns the rank of a subscription that joins the end of the line.
func (t *subscriptionTable) nextRank(extended bool) uint64 {
	if extended {
		t.lastRank++
	}
	return t.lastRank
}
