package queue

// State is one queue. The zero value is an empty queue without limits.
type State struct {
	next     uint64          // offset of the next message
	present  messages        // ready and unsettled messages
	cursor   uint64          // lowest offset that was never assigned
	returned tree[uint64]    // requeued messages: attempts so far, by offset
	subs     []*subscription // in order of subscribing
	turn     int             // index in subs at which the next round-robin search starts

	producers tree[*producer] // by slot; retired ones while messages of theirs are present
	slotsUsed uint64          // highest slot given out

	counts Counts // Ready and Bytes are derived
	limits limits
	policy Policy
	clock  clock

	// Derived: they are not part of a snapshot, and no output follows their order.
	slots map[string]uint64        // of registered producers, by id
	byID  map[string]*subscription // by id
	idle  bool                     // no subscription has credit; reset by the next consumer command

	claimed int // derived: registered producers with an epoch
}

// Counts returns the message counts.
func (s *State) Counts() Counts {
	c := s.counts
	c.In, c.Bytes = s.next, s.present.bytes
	c.Ready = s.present.count - c.Unsettled
	return c
}

// Next is the offset that the next message gets.
func (s *State) Next() uint64 { return s.next }

// Bodies yields every body that the state holds, in order of offset.
func (s *State) Bodies(yield func(Ref) bool) {
	s.present.stretches(0, func(_, n uint64, m message) bool {
		for i := range n {
			if !yield(m.shift(i).ref) {
				return false
			}
		}
		return true
	})
}

// Apply applies one command and appends its effects to out.
func (s *State) Apply(c Command, out []Effect) []Effect {
	switch c.Kind {
	case Publish, PublishFrom, PublishClaimed:
		return s.assign(s.publish(c, out))
	case Register:
		return s.register(c, out)
	case Claim:
		return s.claim(c, out)
	case Retire:
		return s.retire(c, out)
	case Configure:
		s.limits = limits{c.MaxMessages, c.MaxBytes, c.Closed}
		return out
	case Purge:
		return s.purge(c, out)
	case Attach:
		out = s.attach(c, out)
	case Detach:
		if sub := s.sub(c.Subscription); sub != nil && sub.session == c.Session {
			s.detach(sub)
		}
	case DetachAll, DetachBelow:
		for _, sub := range s.subs {
			if c.Kind == DetachAll || sub.session < c.Session {
				s.detach(sub)
			}
		}
	case Limit, Grant:
		// Ignore a grant from a superseded session, because the current holder does not know of that credit.
		if sub := s.sub(c.Subscription); sub != nil && (c.Kind == Limit || sub.session == c.Session) {
			sub.limit = max(sub.limit, c.Limit)
		}
	case Settle:
		out = s.settle(c, out)
	case Unsubscribe:
		out = s.unsubscribe(c.Subscription, out)
	}
	s.idle = false
	return s.assign(out)
}

// Limits are the values of the last Configure. 0 means no limit.
type Limits struct {
	MaxMessages uint64
	MaxBytes    uint64 // of bodies, with MessageCost more for each message
	Closed      bool   // takes no messages
}

// Limits returns what the last Configure set.
func (s *State) Limits() Limits {
	return Limits{MaxMessages: s.limits.messages, MaxBytes: s.limits.bytes, Closed: s.limits.closed}
}

// Subscriptions counts the subscriptions, attached or not.
func (s *State) Subscriptions() int { return len(s.subs) }

// Attachments yields each subscription, in order of creation, with its attached session or 0.
func (s *State) Attachments(yield func(subscription string, session uint64)) {
	for _, sub := range s.subs {
		yield(sub.id, sub.session)
	}
}

// Producers counts the producers with an id that are registered.
func (s *State) Producers() int { return len(s.slots) }

// ProducerIn returns the id of the producer in a slot, or "" if the slot is free.
func (s *State) ProducerIn(slot uint64) string {
	if p, ok := s.producers.get(slot); ok {
		return p.id
	}
	return ""
}
