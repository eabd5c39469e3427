package queue

import "slices"

const (
	// UnsettledMax bounds the open deliveries of one subscription, whatever its credit.
	UnsettledMax = 1 << 16
	// SubscriptionsMax bounds the subscriptions of a queue, attached or not.
	SubscriptionsMax = 1024
	// AssignMax limits the assignments of one command, so that a large credit does not delay other queues. Later commands
	// assign the rest; CanAssign reports that one is needed.
	AssignMax = 256
)

// subscription is a consumer's position in the queue: its credit and its open deliveries.
type subscription struct {
	id        string
	session   uint64       // 0 if detached
	limit     uint64       // total deliveries allowed
	delivered uint64       // deliveries made, redeliveries included
	open      tree[uint64] // deliveries without a settle: attempt by offset
}

// hasCredit reports whether the subscription may be assigned a message.
func (s *subscription) hasCredit() bool {
	return s.session != 0 && s.delivered < s.limit && s.open.len < UnsettledMax
}

func (s *State) sub(id string) *subscription { return s.byID[id] }

// attach creates or resumes a subscription. Its previous holder loses it, and its unsettled messages are requeued.
func (s *State) attach(c Command, out []Effect) []Effect {
	sub := s.sub(c.Subscription)
	if sub == nil && len(s.subs) >= SubscriptionsMax {
		return append(out, Effect{Kind: SubscriptionsFull, Session: c.Session})
	}
	if sub == nil {
		sub = &subscription{id: c.Subscription}
		s.subscribe(sub)
	}
	if sub.session != 0 && sub.session != c.Session {
		out = append(out, Effect{Kind: Superseded, Session: sub.session})
	}
	s.detach(sub)
	sub.session = c.Session
	sub.limit = max(sub.limit, c.Limit)
	return append(out, Effect{Kind: Attached, Session: c.Session, Delivered: sub.delivered, Limit: sub.limit})
}

func (s *State) subscribe(sub *subscription) {
	s.subs = append(s.subs, sub)
	if s.byID == nil {
		s.byID = make(map[string]*subscription)
	}
	s.byID[sub.id] = sub
}

// detach requeues a subscription's open deliveries and leaves it without a session. It merges the smaller tree into the
// larger.
func (s *State) detach(sub *subscription) {
	sub.session = 0
	s.counts.Unsettled -= uint64(sub.open.len)
	if s.returned.len < sub.open.len {
		s.returned, sub.open = sub.open, s.returned
	}
	sub.open.from(0, func(offset uint64, attempt *uint64) bool {
		s.returned.put(offset, *attempt)
		return true
	})
	sub.open.clear()
}

func (s *State) unsubscribe(id string, out []Effect) []Effect {
	sub := s.sub(id)
	if sub == nil {
		return out
	}
	if sub.session != 0 {
		out = append(out, Effect{Kind: Ended, Session: sub.session})
	}
	s.detach(sub)
	delete(s.byID, id)
	s.subs = slices.DeleteFunc(s.subs, func(x *subscription) bool { return x == sub })
	s.turn = 0
	return out
}

// settle takes effect only if it names the open delivery exactly, so a stale settle cannot hit another message.
func (s *State) settle(c Command, out []Effect) []Effect {
	e := Effect{Kind: Stale, Session: c.Session, Offset: c.Offset, Attempt: c.Attempt}
	sub := s.sub(c.Subscription)
	if sub == nil {
		return append(out, e)
	}
	attempt, open := sub.open.get(c.Offset)
	if !open || attempt != c.Attempt {
		return append(out, e)
	}
	m, present := s.present.get(c.Offset)
	if !present {
		panic("bug: queue: an open delivery of a message that is not present")
	}
	if m.ref.Term != c.Term {
		return append(out, e)
	}
	e.Kind = Settled
	out = append(out, e)
	sub.open.del(c.Offset)
	s.counts.Unsettled--
	switch c.Verb {
	case Release:
		s.counts.Released++
		s.returned.put(c.Offset, attempt)
		return out
	case Accept:
		s.counts.Accepted++
	case Reject:
		s.counts.Rejected++
	}
	s.present.remove(c.Offset)
	s.leave(m.slot, 1)
	return append(out, freed(m.ref))
}

// assign assigns up to AssignMax messages, lowest offset first, round-robin among the subscriptions with credit.
func (s *State) assign(out []Effect) []Effect {
	for n := 0; n < AssignMax && !s.idle && s.present.count > s.counts.Unsettled; n++ {
		i, ok := s.taker()
		if !ok {
			s.idle = true
			return out
		}
		offset, attempt, m := s.take()
		sub := s.subs[i]
		s.turn = (i + 1) % len(s.subs)
		sub.delivered++
		sub.open.put(offset, attempt)
		s.counts.Unsettled++
		out = append(out, Effect{
			Kind: Assigned, Session: sub.session, Offset: offset, Attempt: attempt, Term: m.ref.Term,
			Ref: m.ref, Large: m.large, Length: m.length, Producer: s.named(m.slot), Seq: m.seq,
		})
	}
	return out
}

// CanAssign reports whether a message is ready and a subscription has credit for it. Propose Continue then, to assign
// it.
func (s *State) CanAssign() bool {
	if s.idle || s.present.count == s.counts.Unsettled {
		return false
	}
	_, takes := s.taker()
	return takes
}

// Continue returns a command that only triggers assignment: a Grant to no subscription.
func Continue() Command { return Command{Kind: Grant} }

// Continues reports whether c is a Continue command.
func (c *Command) Continues() bool { return c.Kind == Grant && c.Subscription == "" && c.Session == 0 }

func (s *State) taker() (int, bool) {
	for k := range s.subs {
		if i := (s.turn + k) % len(s.subs); s.subs[i].hasCredit() {
			return i, true
		}
	}
	return 0, false
}

// take removes and returns the ready message with the lowest offset, which must exist. Returned messages come first,
// because they are below the cursor.
func (s *State) take() (offset, attempt uint64, m message) {
	offset, attempt, ok := s.returned.first()
	if ok {
		s.returned.del(offset)
		m, ok = s.present.get(offset)
	} else if offset, m, ok = s.present.next(s.cursor); ok {
		s.cursor = offset + 1
	}
	if !ok {
		panic("bug: queue: a ready message that is not present")
	}
	return offset, attempt + 1, m
}
