package queue

import "strings"

// DeadReason says why a message is dead.
type DeadReason uint8

// The reasons. Snapshots store their numbers.
const (
	DeadRejected DeadReason = iota + 1
	DeadMaxAttempts
	DeadExpired
	DeadMaxLength // it needs cluster version 8
)

// String returns the reason as a dead letter's header has it, or "" for a message that is not dead.
func (r DeadReason) String() string {
	switch r {
	case DeadRejected:
		return "rejected"
	case DeadMaxAttempts:
		return "max-attempts"
	case DeadExpired:
		return "expired"
	case DeadMaxLength:
		return "maxlen"
	}
	return ""
}

// possibleAfter reports whether a message can be dead for this reason after a number of deliveries.
func (r DeadReason) possibleAfter(attempts uint64) bool {
	return r == DeadExpired || r == DeadMaxLength || r != 0 && attempts > 0
}

// packedMaxLength marks DeadMaxLength in a packed value, whose two low bits have room only for the other reasons.
const packedMaxLength = 1<<63 | 3

// packDead returns the value of a message in backlog.dead.
func packDead(attempts uint64, reason DeadReason) uint64 {
	if reason == DeadMaxLength {
		return attempts<<2 | packedMaxLength
	}
	return attempts<<2 | uint64(reason)
}

func unpackDead(v uint64) (attempts uint64, reason DeadReason) {
	if v&packedMaxLength == packedMaxLength {
		return v &^ packedMaxLength >> 2, DeadMaxLength
	}
	return v >> 2, DeadReason(v & 3)
}

// isSink reports whether the subscription has the id of a connector's. A sink fails because of its file and not because
// of a message, so Policy.MaxAttempts does not apply to it. Otherwise a full disk would empty the queue.
func (sub *subscription) isSink() bool {
	uid, ok := strings.CutPrefix(sub.id, "connector-")
	return ok && uid != "" && strings.Trim(uid, "0123456789") == ""
}

// fail decides what becomes of a message whose delivery to sub has been closed without success. It is dead, or it
// returns after delay.
func (s *State) fail(sub *subscription, offset, attempt, delay uint64, out []Effect) []Effect {
	switch {
	case s.policy.MaxAttempts != 0 && attempt >= s.policy.MaxAttempts && !sub.isSink():
		return s.kill(offset, attempt, DeadMaxAttempts, out)
	case s.expiries.expired(offset, s.policy.TTL, s.clock.now):
		return s.kill(offset, attempt, DeadExpired, out)
	case delay != 0:
		s.backlog.delays.add(offset, attempt, s.clock.after(delay))
	default:
		s.requeue(offset, attempt)
	}
	s.expiries.resume(offset)
	return out
}

// kill makes a message dead that has been taken from its place. Without a dead-letter queue, that removes it.
func (s *State) kill(offset, attempts uint64, reason DeadReason, out []Effect) []Effect {
	if s.policy.DeadLetter {
		s.expiries.remove(offset)
		s.leaveGroup(offset)
		s.backlog.dead.put(offset, packDead(attempts, reason))
		s.deaths.add(offset)
		return out
	}
	switch reason {
	case DeadRejected:
		s.counts.Rejected++
	case DeadMaxAttempts:
		s.counts.Exhausted++
	case DeadExpired:
		s.counts.Expired++
	case DeadMaxLength:
		s.counts.Dropped++
	}
	return append(out, freed(s.remove(offset)))
}

// remove deletes a message that has been taken from its place, and returns its body. The caller counts it.
func (s *State) remove(offset uint64) Ref {
	b := &s.backlog
	s.expiries.remove(offset)
	s.leaveGroup(offset)
	if b.trustedOrigins.len > 0 {
		b.trustedOrigins.forget(offset, &b.present)
	}
	if b.seen.len > 0 {
		b.seen.forget(offset, &b.present)
	}
	if len(b.copies) > 0 {
		b.copies.edit(func(x *targetCopies) { x.offsets.forget(offset, &b.present) })
	}
	b.failures.del(offset)
	s.deaths.remove(offset)
	if !b.priorities.empty() {
		b.priorities.remove(offset)
	}
	m := b.present.remove(offset)
	s.producers.leave(m.slot, 1)
	return m.ref
}
