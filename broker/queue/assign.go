package queue

// AssignMax limits the assignments of one command, so that a large credit does not delay other queues. Later commands
// assign the rest; CanAssign reports that one is needed.
const AssignMax = 256

// assign assigns up to AssignMax messages, lowest offset first, round-robin among the subscriptions with credit. A
// message that has expired dies instead, and counts towards AssignMax.
func (s *State) assign(out []Effect) []Effect {
	for n := 0; n < AssignMax && !s.idle && s.ready() > 0; n++ {
		i, offer := s.taker()
		if offer < offerFresh {
			s.idle = offer == offerNone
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
		sub := s.subs[i]
		s.turn = (i + 1) % len(s.subs)
		s.openDelivery(sub, offset, attempts+1)
		out = append(out, Effect{
			Kind: Assigned, Session: sub.session, Offset: offset, Attempt: attempts + 1, Term: m.ref.Term,
			Ref: m.ref, Large: m.large, Length: m.length, HeaderBytes: m.headers, Producer: s.named(m.slot), Seq: m.seq,
		})
	}
	return out
}

// CanAssign reports whether a message is ready and a subscription has credit for it. Propose Continue then, to assign
// it.
func (s *State) CanAssign() bool {
	if s.idle || s.ready() == 0 {
		return false
	}
	_, offer := s.taker()
	return offer >= offerFresh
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
	offerFresh              // the lowest that was never assigned
	offerAny                // the lowest
)

// hasCredit reports whether a subscription may be assigned a message.
func (s *State) hasCredit(sub *subscription) bool {
	return sub.session != 0 && sub.delivered < sub.limit && sub.open.len < UnsettledMax && !sub.suspended &&
		(!sub.poll || s.mayLease(&sub.identity))
}

// taker returns the index of the subscription that gets the next message.
func (s *State) taker() (int, offer) {
	if s.policy.SingleActiveConsumer {
		// A new active consumer waits until the deliveries of the others have ended.
		i := s.singleActive()
		if i >= 0 && s.hasCredit(s.subs[i]) && uint64(s.subs[i].open.len) == s.counts.Unsettled {
			return i, offerAny
		}
		return 0, offerNone
	}
	stalled := false
	for k := range s.subs {
		i := (s.turn + k) % len(s.subs)
		if sub := s.subs[i]; s.hasCredit(sub) {
			if !sub.stalled {
				return i, offerAny
			}
			stalled = true
		}
	}
	if !stalled {
		return 0, offerNone
	}
	return s.stalledTaker()
}

// stalledTaker chooses among the stalled subscriptions, when no other has credit. A stalled consumer may be hung, and
// would then use up the attempts of whatever it gets. So while there is a healthy one, it gets only first attempts, one
// at a time. That is enough for it to show that it works.
func (s *State) stalledTaker() (int, offer) {
	healthy := false
	for _, sub := range s.subs {
		healthy = healthy || sub.session != 0 && sub.limit > 0 && !sub.stalled && !sub.suspended
	}
	for k := range s.subs {
		i := (s.turn + k) % len(s.subs)
		switch sub := s.subs[i]; {
		case !s.hasCredit(sub):
		case !healthy:
			return i, offerAny
		case sub.open.len > 0:
		case s.ready() > uint64(s.returned.len):
			return i, offerFresh
		default:
			return 0, offerLater
		}
	}
	return 0, offerNone
}

// singleActive returns the index of the subscription that has been attached longest, or -1. Those that were attached
// before the first extended command have rank 0, and their sessions give the order.
func (s *State) singleActive() int {
	best := -1
	for i, sub := range s.subs {
		if sub.session == 0 {
			continue
		}
		if best < 0 || sub.rank < s.subs[best].rank || sub.rank == s.subs[best].rank && sub.session < s.subs[best].session {
			best = i
		}
	}
	return best
}

// nextRank returns the rank of a subscription that joins the end of the line.
func (s *State) nextRank() uint64 {
	if s.extended {
		s.lastRank++
	}
	return s.lastRank
}
