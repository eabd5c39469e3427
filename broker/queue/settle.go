package queue

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"weida/internal/varint"
)

// settle takes effect only if it names the open delivery exactly, so a stale settle cannot hit another message. The
// subscription may be nil.
func (s *State) settle(sub *subscription, c *Command, out []Effect) []Effect {
	out = append(out, Effect{Kind: Stale, Session: c.Session, Offset: c.Offset, Attempt: c.Attempt})
	if sub == nil {
		return out
	}
	sub.stalled, sub.active = false, s.clock.now
	attempt, open := sub.open.get(c.Offset)
	if !open || attempt != c.Attempt {
		return out
	}
	m, present := s.backlog.present.get(c.Offset)
	if !present {
		panic("bug: queue: an open delivery of a message that is not present")
	}
	if m.ref.Term != c.Term {
		return out
	}
	out[len(out)-1].Kind = Settled
	if c.Verb == Extend {
		s.subs.deadlines.start(sub, c.Offset, cmp.Or(c.Delay, s.policy.AckTimeout), &s.clock)
		return out
	}
	s.subs.closeDelivery(sub, c.Offset)
	switch c.Verb {
	case Release:
		s.counts.Released++
		out = s.fail(sub, c.Offset, attempt, cmp.Or(c.Delay, s.policy.backoff(attempt)), out)
	case Reject:
		out = s.kill(c.Offset, attempt, DeadRejected, out)
	case Withdraw:
		if c.Redeliver {
			s.takeBackSeen(c.Offset, attempt)
		} else {
			s.takeBack(c.Offset, attempt)
		}
	default:
		out = s.remove(c.Offset, &s.counts.Accepted, out)
	}
	if c.Error != "" && s.Holds(c.Offset) {
		s.backlog.failures.record(c.Offset, c.Error, s.backlog.dead.has(c.Offset))
	}
	return out
}

// settleDelivery applies a Settle.
func (s *State) settleDelivery(c *Command, out []Effect) []Effect {
	sub, at := s.subs.get(c.Subscription), len(out)
	if sub != nil && sub.session != c.Session && (c.Verb == Withdraw || s.subs.leaseSettles.has(closedKey(c))) {
		// A later session may have got the message again, with the same attempt, and seen it.
		sub = nil
	}
	out = s.settle(sub, c, out)
	if out[at].Kind == Stale && sub != nil && s.settledBefore(sub, c) {
		out[at].Kind = Repeated
	}
	return out
}

// settleLease applies a SettleLease. It remembers the settles of leases whose poll had a token, to recognize a repeat.
func (s *State) settleLease(c *Command, out []Effect) []Effect {
	holder, token, at := s.subs.leasesOf(&c.Identity), uint64(0), len(out)
	if holder != nil {
		token, _ = holder.polls.get(c.Offset)
	}
	if c.Token != token && (c.Verb == Withdraw || c.Token != 0) {
		holder = nil
	}
	poll, ofPoll := c.Token, *c
	if c.Verb != Withdraw {
		c.Token = 0 // a repeat has the same key, whether or not it names the poll
	}
	out = s.settle(holder, c, out)
	switch {
	case c.Verb == Extend:
	case out[at].Kind == Settled && token != 0:
		s.subs.leaseSettles.add(settleKey(c))
		if c.LeasedAgain {
			s.subs.leaseSettles.add(settleKey(&ofPoll))
		}
	case out[at].Kind == Stale && c.LeasedAgain && s.subs.leaseSettles.has(settleKey(&ofPoll)):
		out[at].Kind = Repeated
	case out[at].Kind == Stale && s.HasClosedLease(c.Offset, poll):
	case out[at].Kind == Stale && s.subs.leaseSettles.has(settleKey(c)):
		out[at].Kind = Repeated
	}
	return out
}

// A withdrawn message is delivered again with the same attempt number, so offset and attempt do not identify a lease
// that is withdrawn. Each lease therefore records the token of its poll, and a withdrawal names that token.
// Any other settle may name it too, because a restored queue uses the same offsets, attempts and terms again.

// takeBack requeues a message whose delivery has been closed, as if that delivery had not been made.
func (s *State) takeBack(offset, attempt uint64) {
	s.requeue(offset, attempt-1)
	s.expiries.resume(offset)
}

// takeBackSeen is takeBack for a message that an application has seen.
func (s *State) takeBackSeen(offset, attempt uint64) {
	if attempt == 1 {
		s.backlog.markSeen(offset)
	}
	step, failed := s.policy.ReturnedRetryDelay, attempt-1
	if step == 0 {
		s.takeBack(offset, attempt)
		return
	}
	s.backlog.delays.add(offset, failed, s.clock.after(s.policy.retryDelay(step, failed)))
	s.expiries.resume(offset)
}

// withdrawPoll applies a WithdrawPoll.
func (s *State) withdrawPoll(c *Command, out []Effect) []Effect {
	at := len(out)
	out = append(out, Effect{Kind: Withdrawn, Session: c.Session})
	if c.Token == 0 {
		return out
	}
	s.subs.leaseSettles.add(pollKey(c))
	for _, sub := range slices.Clone(s.subs.list) {
		if sub.poll && sub.token == c.Token && sub.identity == c.Identity {
			out = s.unsubscribe(sub, out)
		}
	}
	holder := s.subs.leasesOf(&c.Identity)
	if holder == nil {
		return out
	}
	var unseen []uint64
	holder.polls.from(0, func(offset uint64, token *uint64) bool {
		if *token == c.Token && (c.Seen == nil || !slices.Contains(*c.Seen, offset)) {
			unseen = append(unseen, offset)
		}
		return true
	})
	for _, offset := range unseen {
		attempt, _ := holder.open.get(offset)
		s.subs.closeDelivery(holder, offset)
		s.takeBack(offset, attempt)
	}
	out[at].Count = uint64(len(unseen))
	return out
}

// settleKey identifies a SettleLease in subscriptionTable.leaseSettles.
func settleKey(c *Command) uint64 {
	var buf [len(c.Identity) + 5*binary.MaxVarintLen64]byte
	b := varint.Append(append(buf[:0], c.Identity[:]...), c.Offset, c.Attempt, c.Term, uint64(c.Verb), c.Token)
	sum := sha256.Sum256(b)
	return binary.BigEndian.Uint64(sum[:])
}

// pollKey identifies a withdrawn poll in subscriptionTable.leaseSettles.
func pollKey(c *Command) uint64 { return settleKey(&Command{Identity: c.Identity, Token: c.Token}) }
