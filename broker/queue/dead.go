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
	case s.expired(offset):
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
		s.keepDead(offset, attempts, reason)
		return out
	}
	c := &s.counts
	counts := [...]*uint64{
		DeadRejected: &c.Rejected, DeadMaxAttempts: &c.Exhausted, DeadExpired: &c.Expired, DeadMaxLength: &c.Dropped,
	}
	return s.remove(offset, counts[reason], out)
}

// keepDead lets a message wait for a move that has been taken from its place.
func (s *State) keepDead(offset, attempts uint64, reason DeadReason) {
	s.expiries.remove(offset)
	s.leaveGroup(offset)
	s.backlog.dead.put(offset, packDead(attempts, reason))
	s.moves.deaths.add(offset)
}

// remove deletes a message that has been taken from its place, and releases it.
func (s *State) remove(offset uint64, count *uint64, out []Effect) []Effect {
	s.expiries.remove(offset)
	s.leaveGroup(offset)
	s.moves.deaths.remove(offset)
	return s.release(offset, s.backlog.remove(offset), 1, count, out)
}

// release is the last step of every message of the backlog. It adds n uniform messages, which start with m at an
// offset, to one of the counts of removed messages. It frees those of their bodies that history does not own.
func (s *State) release(offset uint64, m message, n uint64, count *uint64, out []Effect) []Effect {
	*count += n
	s.producers.leave(m.slot, n)
	return bodyRun{m.ref, min(n, max(s.history.ownsFrom(), offset)-offset)}.free(out)
}
