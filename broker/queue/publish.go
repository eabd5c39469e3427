package queue

import "math"

// limits restrict new messages. Lowering them removes nothing.
type limits struct {
	messages, bytes uint64 // 0: none
	closed          bool
}

// refusal returns why a queue with these messages cannot take a body of n bytes, or 0.
func (l *limits) refusal(messages, bytes, n uint64) Reason {
	limit := uint64(math.MaxUint64)
	if l.bytes > 0 {
		limit = l.bytes
	}
	switch {
	case l.closed:
		return Closed
	case l.messages > 0 && messages >= l.messages:
		return Full
	case bytes > limit || n > limit-bytes || limit-bytes-n < MessageCost:
		return Full
	}
	return 0
}

// limitsFor returns the limits for the message of a publish. The due times that a backup writes into the headers must
// not keep a queue from taking its own messages again.
func (s *State) limitsFor(c *Command) *limits {
	if c.InOrder && c.Age != 0 && (c.Scheduled || s.HasScheduled()) {
		return &limits{messages: s.limits.messages, closed: s.limits.closed}
	}
	return &s.limits
}

func (s *State) publish(c *Command, out []Effect) []Effect {
	if c.Length < 0 {
		panic("bug: queue: a body of negative length")
	}
	m := message{ref: c.Body, length: uint64(c.Length), large: c.Large, codec: c.Codec}
	if m.headers = uint32(min(uint64(c.HeaderBytes), m.length)); m.headers > 0 && m.large != nil {
		m.large = &Large{Length: c.Large.Length, Digest: c.Large.Digest, PayloadDigest: c.PayloadDigest}
	} else if m.codec != 0 && m.large != nil {
		m.large = &Large{Length: c.Large.Length, Digest: c.Large.Digest, PayloadDigest: c.Digest}
	}
	b, e := &s.backlog, Effect{Kind: Refused}
	var p *producer
	if c.Kind != Publish {
		p = s.producers.admit(c, s.clock.now, s.extended, &e)
		m.slot, m.seq = c.Slot, c.Seq
	}
	if c.keyed() && e.Reason == 0 {
		s.keys.check(c, p, &e)
	}
	if e.Kind == Refused && e.Reason == 0 && (s.lifetime.ended || c.Restored != nil && !s.KeepsHistory()) {
		e.Reason = Closed
	} else if e.Kind == Refused && e.Reason == 0 && (s.limits.closed || !s.skipsBacklog(c)) {
		exempt, exemptBytes := s.Exempt()
		e.Reason = s.limitsFor(c).refusal(b.present.count-exempt, b.present.bytes-exemptBytes, m.length)
	}
	if e.Kind == Refused && e.Reason == 0 && c.Dead == 0 && !s.skipsBacklog(c) {
		e.Reason = s.GroupRefusal(c.Group, c.Age != 0 || p != nil && IsMover(p.id))
	}
	if e.Reason.lacksRoom() && p != nil && IsOverflowMover(p.id) && b.dead.len+len(s.moves.messages) > 0 {
		e.Reason = 0
	}
	rejected := false // the message is stored as dead, and answered as refused
	if e.Kind == Refused && e.Reason == 0 && s.policy.rejects() && !s.skipsBacklog(c) {
		e.Reason = s.rejectAtLength(c, p, m.payloadBytes())
		rejected = e.Reason != 0 && c.Dead != 0
	}
	if c.InOrder && e.Kind == Refused {
		if s.refusedInOrder {
			e.Reason = AfterRefusal
		}
		s.refusedInOrder = e.Reason != 0
	}
	if e.Kind == Duplicate || e.Reason != 0 && !rejected {
		return s.history.discardBody(c, append(out, e))
	}
	offset := s.store(c, p, m)
	if rejected {
		p.noteRejected(c.Seq)
		return s.cutHistory(append(out, e))
	}
	return s.cutHistory(append(out, Effect{Kind: Published, Offset: offset, Term: c.Body.Term}))
}

// skipsBacklog reports whether the message of a publish is only for readers.
func (s *State) skipsBacklog(c *Command) bool {
	return s.policy.Stream || c.Restored != nil && c.Restored.Settled
}

// store adds the message of a publish, and returns its offset. p may be nil.
func (s *State) store(c *Command, p *producer, m message) uint64 {
	b := &s.backlog
	offset := b.next
	if c.Restored != nil && c.Restored.Offset > offset {
		offset = c.Restored.Offset
		s.counts.Streamed += offset - b.next
	}
	b.next = offset + 1
	if p != nil {
		p.record(c.Seq, offset, c.Body.Term)
		p.recordDigest(c.Seq, c.lastingDigest())
	}
	s.keys.untraced = s.keys.untraced || c.traced()
	if c.keyed() {
		s.keys.remember(c, offset, &s.policy, s.clock.now)
	}
	if s.history != nil {
		s.history.add(offset, &m, c, &s.policy, &s.clock)
	}
	if s.skipsBacklog(c) {
		s.counts.Streamed++
		return offset
	}
	if p != nil {
		p.present++
	}
	s.enqueue(offset, c, m)
	return offset
}

// enqueue adds the message of a publish to the backlog.
func (s *State) enqueue(offset uint64, c *Command, m message) {
	b := &s.backlog
	if c.Age >= AgeSpared {
		s.spareRestored(offset, c.Age)
	} else if c.Age != 0 && c.Scheduled { // it has its own age, and must not make later messages younger
		s.expiries.keepAge(&b.present, offset, durationMax, s.clock.now)
	} else if c.Age != 0 {
		s.expiries.keepAge(&b.present, offset, c.Age, s.clock.now)
	}
	b.present.add(offset, m)
	b.enterReady(offset)
	if c.TrustedOrigin {
		b.trustedOrigins.add(offset, offset+1)
	}
	if c.Routed {
		b.routed.add(offset, offset+1)
	}
	if c.Priority != 0 {
		b.prioritize(offset, c.Priority)
	}
	if c.Dead != 0 {
		b.takeWaiting(offset)
		b.dead.put(offset, packDead(c.Attempt, c.Dead))
		s.moves.deaths.add(offset)
	}
	if c.CopiedTo != nil {
		for _, target := range *c.CopiedTo {
			b.copies.add(target, offset)
		}
	}
	if c.TTL != 0 && !c.Scheduled {
		s.expiries.running.put(offset, s.clock.after(c.TTL))
	}
	if c.Scheduled {
		s.addScheduled(c, offset)
	} else if c.Group != 0 && c.Dead == 0 && s.policy.GroupConcurrency != 0 {
		s.addToGroup(c, offset)
	} else if c.Delay != 0 {
		b.delays.add(offset, b.takeWaiting(offset), s.clock.after(c.Delay))
	}
	if c.InOrder && c.Age != 0 { // a restore
		s.surplus = s.excess()
	}
}

// publishImmediate applies the publish of a message with a time to live of 0. The message is dead unless this command
// assigns it, and it is dead when it returns.
func (s *State) publishImmediate(c *Command, out []Effect) []Effect {
	offset := s.backlog.next
	c.TTL = 1
	out = s.dropOldest(s.assign(s.publish(c, out)))
	switch {
	case s.expiries.running.has(offset):
		return s.kill(offset, s.takeWaiting(offset), DeadExpired, out)
	case s.expiries.paused.has(offset):
		s.expiries.paused.put(offset, max(s.clock.now, 1))
	}
	return out
}
