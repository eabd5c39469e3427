package queue

import "iter"

// View is an immutable copy of a queue's state. Any goroutine may read it while Apply continues.
type View struct{ s State }

// View returns a view of the current state. Its cost depends on the number of subscriptions, not of messages.
// Afterwards Apply copies each tree node, a few kilobytes, when it first changes it.
func (s *State) View() *View {
	v := &View{*s}
	v.s.backlog = s.backlog.freeze()
	v.s.expiries = s.expiries.freeze()
	v.s.groups = s.groups.freeze()
	v.s.subs = s.subs.freeze()
	v.s.producers = s.producers.freeze()
	v.s.keys = s.keys.freeze()
	v.s.moves.deaths = s.moves.deaths.freeze()
	v.s.history = s.history.freeze()
	v.s.readers = s.readers.freeze()
	return v
}

// Counts returns the message counts.
func (v *View) Counts() Counts { return v.s.Counts() }

// Next is the offset that the next message gets.
func (v *View) Next() uint64 { return v.s.backlog.next }

// Time returns the queue time of the view, in milliseconds.
func (v *View) Time() uint64 { return v.s.Time() }

// Oldest is State.Oldest.
func (v *View) Oldest() (ms uint64, ok bool) { return v.s.Oldest() }

// Policy returns the delivery policy.
func (v *View) Policy() Policy { return v.s.policy }

// Message is a message in the queue.
type Message struct {
	Offset   uint64
	Attempt  uint64 // deliveries so far
	Open     bool   // the last delivery is not settled
	Ref      Ref    // Ref.Term is that of the message's entry
	Large    *Large // nil: the body is inline
	Length   uint64 // of the body in bytes, before any compression
	Producer string // "" without one
	Seq      uint64 // of the producer, 0 without one

	HeaderBytes uint32     // of the encoded headers at the start of the body; Length includes them
	Codec       Codec      // of what follows the headers
	Dead        DeadReason // 0 unless it waits for the dead-letter queue
	Blocked     bool       // it waits for earlier messages of its group
	Moving      bool       // it belongs to the move under way
	// TrustedOrigin says that a mover or an admin wrote the headers that name its origin, if it has any.
	TrustedOrigin bool
	Routed        bool   // it was published with Command.Routed
	Age           uint64 // of a restored message: how long before Published it was first published, in milliseconds
	Error         string // the last one that a handler has reported, or ""

	// These are queue times.
	Published uint64 // 0 before the first Tick
	Due       uint64 // when its delay ends; 0 if it is not delayed
	Expires   uint64 // when its own time to live ends; 0 without one. The policy's counts from Published.
	// Scheduled is nil unless the message was published with Command.Scheduled and is not dead. It then points to the
	// due time, and Published is when the message has arrived or will arrive.
	Scheduled *int64
	// SparedTTL replaces the policy's time to live for a message from before it; see Policy.SparesPresent. It is 0 for
	// other messages, and math.MaxUint64 for never.
	SparedTTL uint64
}

// Remaining returns what is left of the message's delay and of its own time to live at a queue time, in milliseconds.
// A time to live that has ended is 1, because 0 means none. State.Time does not advance while the queue is idle, so now
// should be the leader's estimate. The time to live of a scheduled message is whole until it is due.
func (m *Message) Remaining(now uint64) (delay, ttl uint64) {
	delay = m.Due - min(now, m.Due)
	if m.Scheduled != nil && *m.Scheduled == int64(m.Due) { // any other delay is a backoff
		now = max(now, m.Due)
	}
	if m.Expires != 0 {
		ttl = max(m.Expires-min(now, m.Expires), 1)
	}
	return delay, ttl
}

// Peek returns the first n messages at or above offset from, in order, fewer if there are no more.
func (v *View) Peek(from uint64, n int) []Message {
	var list []Message
	s := &v.s
	if n <= 0 {
		return nil
	}
	s.backlog.present.stretches(from, func(offset, count uint64, m message) bool {
		for i := range count {
			list = append(list, s.describe(offset+i, m.shift(i)))
			if len(list) == n {
				return false
			}
		}
		return true
	})
	if len(list) == 0 {
		return nil
	}
	open := s.subs.openOffsets(from, list[len(list)-1].Offset)
	for i := range list {
		msg := &list[i]
		if len(open) > 0 && open[0].offset == msg.Offset {
			msg.Attempt, msg.Open = open[0].attempt, true
			open = open[1:]
		}
	}
	return list
}

// Dead yields the dead messages that are in no move, in the order of their deaths. It sets only their offset, body,
// attempts, reason and error.
func (v *View) Dead(yield func(Message) bool) {
	v.s.moves.eachDead(&v.s.backlog.dead, func(offset, packed uint64) bool { return yield(v.dead(offset, packed)) })
}

// DeadAfter is Dead for the messages whose DeathRank is above a rank. With 0 it yields all.
func (v *View) DeadAfter(rank uint64) iter.Seq[Message] {
	if rank == 0 {
		return v.Dead
	}
	return func(yield func(Message) bool) {
		v.s.moves.deaths.offsets.from(rank+1, func(_, offset uint64) bool {
			packed, waits := v.s.backlog.dead.get(offset)
			return !waits || yield(v.dead(offset, packed))
		})
	}
}

// DeathRank returns a number that rises with the order of deaths, or 0. It has a meaning only on this replica.
func (v *View) DeathRank(offset uint64) uint64 {
	rank, _ := v.s.moves.deaths.rankOf.get(offset)
	return rank
}

func (v *View) dead(offset, packed uint64) Message {
	m, _ := v.s.backlog.present.get(offset)
	msg := Message{Offset: offset, Ref: m.ref, Large: m.large, Length: m.length, HeaderBytes: m.headers, Codec: m.codec}
	msg.Attempt, msg.Dead = unpackDead(packed)
	msg.Error = v.s.backlog.failures.of(offset)
	return msg
}

// OffsetOf returns the offset of the message that has a body. It may look at every message.
func (s *State) OffsetOf(ref Ref) (offset uint64, found bool) {
	s.backlog.present.stretches(0, func(first, n uint64, m message) bool {
		found = m.ref.Term == ref.Term && m.ref.Seq <= ref.Seq && ref.Seq < m.ref.Seq+n
		offset = first + ref.Seq - m.ref.Seq
		return !found
	})
	return offset, found
}

// describe returns all that is known of a message, except its open delivery.
func (s *State) describe(offset uint64, m message) Message {
	b, e := &s.backlog, &s.expiries
	msg := Message{
		Offset: offset, Ref: m.ref, Large: m.large, Length: m.length, HeaderBytes: m.headers, Codec: m.codec, Seq: m.seq,
		Producer: s.producers.named(m.slot), Published: e.published.of(offset, s.clock.now), Expires: e.of(offset),
	}
	msg.TrustedOrigin, msg.Age = b.hasTrustedOrigin(offset, msg.Producer), e.ageAt(offset, msg.Published)
	msg.Routed = b.routed.len > 0 && b.routed.has(offset)
	if ttl := s.ttlOf(offset); ttl != s.policy.TTL {
		msg.SparedTTL = ttl
	}
	if offset >= b.cursor {
		return msg
	}
	msg.Error = b.failures.of(offset)
	if i, ok := s.moves.find(offset); ok {
		msg.Attempt, msg.Dead, msg.Moving = s.moves.messages[i].attempts, s.moves.messages[i].reason, true
	} else if v, ok := b.dead.get(offset); ok {
		msg.Attempt, msg.Dead = unpackDead(v)
	} else if msg.Due, ok = b.delays.due.get(offset); ok {
		msg.Attempt, _ = b.delays.attempts.get(offset)
	} else if msg.Blocked = s.groups.next.has(offset); msg.Blocked {
		if due, _ := s.groups.due.get(offset); due > s.clock.now {
			msg.Due = due
		}
	} else if msg.Attempt, ok = b.returned.get(offset); !ok {
		msg.Attempt, _ = s.groups.attempts.get(offset)
	}
	b.schedule.describe(&msg, &s.clock)
	return msg
}

// Offsets yields the offsets of the queue's messages, as maximal runs of n consecutive ones.
func (v *View) Offsets(yield func(first, n uint64) bool) {
	var first, count uint64
	more := true
	v.s.backlog.present.stretches(0, func(offset, n uint64, _ message) bool {
		if count > 0 && offset == first+count {
			count += n
			return true
		}
		more = count == 0 || yield(first, count)
		first, count = offset, n
		return more
	})
	if more && count > 0 {
		yield(first, count)
	}
}
