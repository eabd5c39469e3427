package queue

import (
	"math"
	"slices"

	"weida/internal/varint"
)

// A policy may limit how long a queue is unused. The leader then proposes EndUnused, and only afterwards has the queue
// deleted. The log orders that command with every use, so a queue that is in use is never deleted.

// lifetime is the state of that limit. It is zero while the policy has none, unless a deletion has ended the queue.
type lifetime struct {
	consumed bool // a consumer has been attached, and the policy has AutoDelete
	ended    bool // the queue takes no consumer and no message
	// redeclared says that a Keep with Declares has followed the last consumer.
	redeclared bool
	// unusedSince is the time of the first Tick after the last use, or 0. The time of the use itself may be far behind,
	// because the commands that remove the consumers of an earlier leader precede the new leader's first Tick.
	unusedSince uint64
}

// unusedMax returns how long the queue may be unused, or 0 for ever.
func (l *lifetime) unusedMax(p *Policy) uint64 {
	if l.consumed && (p.Expires == 0 || p.AutoDelete < p.Expires) {
		return p.AutoDelete
	}
	return p.Expires
}

func (t *subscriptionTable) inUse() bool {
	return t.unsettled > 0 || slices.ContainsFunc(t.list, func(sub *subscription) bool { return sub.session != 0 })
}

func (sub *subscription) isConsumer() bool { return sub.session != 0 && !sub.poll && !IsPull(sub.id) }

// used records a use. consumer says that it is by a consumer.
func (l *lifetime) used(consumer bool, p *Policy) {
	l.unusedSince = 0
	l.consumed = l.consumed || consumer && p.AutoDelete != 0
}

// lifetimeAwaitsTick reports whether the time without use has yet to begin with a Tick.
func (s *State) lifetimeAwaitsTick() bool {
	return s.lifetime.unusedMax(&s.policy) != 0 && s.lifetime.unusedSince == 0 && !s.pause.active() && !s.subs.inUse()
}

// restartLifetime is called after the policy's limits have changed. The deletion that an EndUnused has prepared is then
// refused, because it names the former spec.
func (s *State) restartLifetime() {
	consumed := s.lifetime.consumed || slices.ContainsFunc(s.subs.list, (*subscription).isConsumer)
	s.lifetime = lifetime{redeclared: s.lifetime.redeclared && s.policy.AutoDelete != 0}
	s.lifetime.used(consumed, &s.policy)
}

// UnusedUntil returns the queue time from which EndUnused takes effect, unless the queue is used before. ok is false
// while it is in use, has no such limit, or holds messages that wait for a move, now or after a delay.
func (s *State) UnusedUntil() (ms uint64, ok bool) {
	if s.lifetime.unusedSince == 0 || !s.lifetime.ended && (s.Moving() != 0 || s.CanMove()) {
		return 0, false
	}
	if s.policy.Delays && s.backlog.present.count > 0 {
		return 0, false
	}
	return s.lifetime.unusedSince + min(s.lifetime.unusedMax(&s.policy), durationMax), true
}

// KeptUntil is UnusedUntil for the leader that proposes EndUnused. An auto-delete queue without an expiry that a client
// has declared since its last consumer counts as a new one, which waits for its first consumer.
func (s *State) KeptUntil() (ms uint64, ok bool) {
	if s.lifetime.redeclared && !s.lifetime.ended && s.policy.Expires == 0 {
		return 0, false
	}
	return s.UnusedUntil()
}

// RedeclaredUntil returns when an auto-delete queue with an expiry ends if it counts as a new one in the same way. It
// returns 0 unless a client has declared the queue since its last consumer.
func (s *State) RedeclaredUntil() (ms uint64) {
	if !s.lifetime.redeclared || s.lifetime.ended {
		return 0
	}
	return s.lifetime.unusedSince + min(s.policy.Expires, durationMax)
}

// Abandoned reports whether an auto-delete queue has had a consumer, and now has only cancelled ones and pulls. It is
// false while a message is unsettled, while the queue is paused, and if a client has declared the queue since.
// An abandoned queue cannot end while a message waits for a move.
func (s *State) Abandoned() bool {
	return s.lifetime.consumed && !s.lifetime.redeclared && s.subs.unsettled == 0 && s.subs.consumers == 0 &&
		!s.pause.active()
}

// Ownerless reports whether an auto-delete queue has lost its last consumer. It is false while the queue is paused,
// and if a client has declared the queue since.
func (s *State) Ownerless() bool { return s.LostOwner() && !s.pause.active() }

// LostOwner is Ownerless, and also holds during a pause.
func (s *State) LostOwner() bool {
	return s.lifetime.consumed && !s.lifetime.redeclared && s.subs.consumers == 0
}

// endIf ends a queue that meets the conditions of a deletion.
func (s *State) endIf(c *Command) {
	isEmpty := s.backlog.present.count == 0 && (s.history == nil || s.history.first == s.backlog.next)
	if s.clock.now != 0 && (isEmpty || !c.IfEmpty) && (s.subs.consumers == 0 || !c.IfUnused) {
		s.lifetime.ended = true
		s.lifetime.unusedSince = s.clock.now
		s.pause = pause{}
	}
}

func (s *State) endUnused(c *Command, out []Effect) []Effect {
	if c.IfEmpty || c.IfUnused {
		s.endIf(c)
		return out
	}
	if at, ok := s.UnusedUntil(); ok && at <= s.clock.now {
		s.lifetime.ended = true
	}
	if !c.AtOnce || s.lifetime.ended || s.clock.now == 0 || !s.Abandoned() || s.Moving() != 0 || s.CanMove() {
		return out
	}
	for _, sub := range slices.Clone(s.subs.list) {
		if sub.session != 0 {
			out = s.unsubscribe(sub, out)
		}
	}
	s.lifetime.ended = true
	s.lifetime.unusedSince = s.clock.now
	return out
}

// NextDeadLetter returns the queue time at which the next waiting message expires. ok is false if none does, or if the
// policy keeps no dead letters.
func (s *State) NextDeadLetter() (ms uint64, ok bool) {
	_, ms = s.nextExpiryByPolicy()
	ms = min(ms, s.expiries.running.least())
	return ms, s.policy.DeadLetter && ms != math.MaxUint64
}

// Ended reports whether an EndUnused has taken effect.
func (s *State) Ended() bool { return s.lifetime.ended }

func (s *State) keep(declares bool, out []Effect) []Effect {
	l := &s.lifetime
	if l.ended {
		return append(out, Effect{Kind: Refused, Reason: Closed})
	}
	l.unusedSince = 0
	l.redeclared = l.redeclared || declares && l.consumed && s.subs.consumers == 0
	return out
}

func (l *lifetime) write(add addValue) {
	if *l != (lifetime{}) {
		add(varint.Append(varint.AppendBool(varint.AppendBool(nil, l.consumed), l.ended), l.unusedSince))
	}
}

func (r *Restorer) lifetime(d *decoder) string {
	s, l := &r.s, lifetime{consumed: d.Bool(), ended: d.Bool(), unusedSince: d.Uint()}
	before := s.lifetime
	switch s.lifetime = l; {
	case before != lifetime{} || l == lifetime{}:
		return "it is empty or repeated"
	case l.consumed && s.policy.AutoDelete == 0 || !l.ended && l.unusedSince != 0 && l.unusedMax(&s.policy) == 0:
		return "the policy has no such limit"
	case l.ended && l.unusedSince == 0 || l.unusedSince > s.clock.now || !l.ended && l.unusedSince != 0 && s.subs.inUse():
		return "the queue has not been unused since that time"
	}
	return ""
}

func (r *Restorer) redeclared(d *decoder) string {
	l := &r.s.lifetime
	if d.Uint() != 1 || l.redeclared || !l.consumed {
		return "it is not 1, is repeated, or the queue has had no consumer"
	}
	l.redeclared = true
	return ""
}
