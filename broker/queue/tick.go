package queue

import "math"

// FireMax limits the deadlines that one Tick fires. NextDeadline reports that another Tick is needed.
const FireMax = 1024

// TickInterval is how far the queue time may be behind, in milliseconds, at a command for which time does not matter.
const TickInterval = 1000

// NextDeadline returns the queue time at which a Tick has work. That is not after Time if the last Tick left some. The
// queue changes only by other commands until then, or for ever if ok is false.
//
// Only a Tick moves the queue time, and never backwards. A deadline is the queue time plus a duration, exactly; the
// caller rounds.
func (s *State) NextDeadline() (ms uint64, ok bool) {
	if s.tooLong() {
		return s.clock.now, true
	}
	_, byPolicy := s.nextExpiryByPolicy()
	ms = min(s.subs.deadlines.least(), s.backlog.firstDue(&s.clock), s.expiries.running.least(), byPolicy)
	ms = min(ms, s.history.nextCut(&s.policy, &s.clock))
	if s.lifetimeAwaitsTick() {
		ms = min(ms, s.clock.now+1)
	}
	if ms = min(ms, s.keys.end(&s.policy, &s.clock), s.moves.holds.nextEnd(), s.pause.end()); ms == math.MaxUint64 {
		return 0, false
	}
	return ms, true
}

// Timed reports whether the result of any command may depend on the queue time, so that a Tick should precede it.
// Otherwise only commands with a duration of their own, leases and SetPolicy need one.
func (s *State) Timed() bool {
	p := &s.policy
	return p.AckTimeout|p.TTL != 0 || p.hasBackoff() || s.history != nil ||
		s.subs.polls+s.expiries.running.len+s.expiries.paused.len > 0
}

// tick advances the queue time and fires deadlines.
func (s *State) tick(c *Command, out []Effect) []Effect {
	before := s.clock.now
	switch now := min(c.Time, timeMax); {
	case !s.clock.ticked:
		s.clock = clock{now: now, wall: c.Wall, first: now, ticked: true}
	case now > s.clock.now:
		s.expiries.published.close(&s.backlog.present, s.backlog.next, s.clock.now)
		if assumed := min(c.Assumed, now); assumed > s.clock.now {
			s.skipAssumed(assumed - s.clock.now)
			if !c.Compared {
				s.history.assume(assumed-s.clock.now, &s.policy)
			}
		}
		s.clock.now, s.clock.wall = now, c.Wall
	case now == s.clock.now:
		s.clock.wall = c.Wall
	}
	s.backlog.schedule.byWall.follow(&s.clock, s.clock.now-before)
	s.refusedInOrder = false
	s.moves.deaths.kept = s.moves.deaths.kept || c.OrdersDeaths
	if s.pause.end() <= s.clock.now {
		s.pause = pause{}
	}
	if s.lifetimeAwaitsTick() {
		s.lifetime.unusedSince = s.clock.now
	}
	s.moves.holds.expire(s.clock.now)
	s.forgetKeys()
	s.subs.leaseSettles.age(s.clock.now)
	s.subs.postponeLeases(&s.clock)
	most := FireMax
	if x := &s.backlog.schedule; x.ttls.len > 0 || (s.policy.TTLZero && x.waiters() > 0) {
		most = AssignMax // a message with a time to live of 0 is lost unless the Tick of its arrival assigns it
	}
	for n, more := 0, true; more && n < most; n++ {
		out, more = s.fire(out)
	}
	return out
}

// skipAssumed keeps time that may not have passed from counting for the keys, the remembered settles and the lifetime.
// Their late end does no harm.
func (s *State) skipAssumed(ms uint64) {
	s.keys.postpone(ms)
	if settles := &s.subs.leaseSettles; settles.since != 0 {
		settles.since += ms
	}
	if l := &s.lifetime; l.unusedSince != 0 && !l.ended {
		l.unusedSince += ms
	}
}

// fire handles one deadline that has passed, and reports whether there was one. Deadlines of one kind fire in order of
// time, then of offset. Expiry comes last, which is safe because assign never delivers an expired message.
func (s *State) fire(out []Effect) ([]Effect, bool) {
	now := s.clock.now
	switch {
	case s.subs.deadlines.least() <= now:
		return s.timeOut(s.subs.deadlines.leastKey(), out), true
	case s.backlog.delays.due.least() <= now:
		offset := s.backlog.delays.due.leastKey()
		s.requeue(offset, s.takeWaiting(offset))
		return out, true
	case s.backlog.schedule.nextArrival(&s.clock) <= now:
		s.arriveNext()
		return out, true
	case s.expiries.running.least() <= now:
		offset := s.expiries.running.leastKey()
		return s.kill(offset, s.takeWaiting(offset), DeadExpired, out), true
	}
	if offset, at := s.nextExpiryByPolicy(); at <= now {
		return s.kill(offset, s.takeWaiting(offset), DeadExpired, out), true
	}
	return out, false
}

// timeOut ends the open delivery of a message, whose deadline has passed.
func (s *State) timeOut(offset uint64, out []Effect) []Effect {
	sub, attempt := s.subs.holder(offset)
	if sub.token != 0 && sub.suspended { // the consumer cannot settle or extend until it has resumed
		s.subs.deadlines.put(offset, s.clock.after(resumeMargin))
		return out
	}
	if sub.token != 0 {
		sub.timeouts.add(delivery{offset, attempt})
	}
	out = append(out, Effect{Kind: TimedOut, Session: sub.session, Offset: offset, Attempt: attempt})
	s.counts.TimedOut++
	if sub.session != 0 {
		sub.stalled = true
		if s.policy.SingleActiveConsumer {
			sub.rank = s.subs.nextRank(s.extended)
		}
	}
	s.subs.closeDelivery(sub, offset)
	return s.fail(sub, offset, attempt, s.policy.backoff(attempt), out)
}
