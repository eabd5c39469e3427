package queue

import (
	"cmp"
	"math"
	"slices"
)

// purge removes every message that is neither under delivery nor being moved.
func (s *State) purge(c *Command, out []Effect) []Effect {
	open := s.subs.openOffsets(0, math.MaxUint64)
	for _, m := range s.move.messages {
		open = append(open, delivery{offset: m.offset})
	}
	slices.SortFunc(open, func(a, b delivery) int { return cmp.Compare(a.offset, b.offset) })
	s.backlog.trustedOrigins.keep(open)
	s.backlog.seen.keep(open)
	s.backlog.failures.keep(open)
	s.expiries.keep(open)
	s.deaths.keep(s.move.messages)
	scattered := !s.backlog.priorities.empty() || !s.groups.empty()
	s.groups.keep(open)
	s.backlog.copies.edit(func(x *targetCopies) { x.offsets.keep(open) })
	at := len(out)
	out = append(out, Effect{Kind: Purged, Session: c.Session, Left: uint64(len(open))})
	var left messages
	var count uint64
	s.backlog.present.stretches(0, func(offset, n uint64, m message) bool {
		for n > 0 {
			take := n
			if len(open) > 0 && open[0].offset < offset+n {
				take = open[0].offset - offset
			}
			if take > 0 {
				count += take
				s.producers.leave(m.slot, take)
			}
			if take > 0 && !scattered {
				out = free(out, at+1, m.ref, take)
			}
			if take < n {
				left.add(offset+take, m.shift(take))
				open = open[1:]
				take++
			}
			offset, n, m = offset+take, n-take, m.shift(take)
		}
		return true
	})
	out[at].Count = count
	s.counts.Purged += count
	if scattered {
		out = append(out, Effect{Kind: Freed, Scattered: viewWithout(s.backlog.present, &left)})
	}
	s.backlog.reset(left)
	return out
}

// viewWithout returns a view of only the messages of all that are not in some. The caller no longer uses all.
func viewWithout(all messages, some *messages) *View {
	some.stretches(0, func(first, n uint64, _ message) bool {
		for i := range n {
			all.remove(first + i)
		}
		return true
	})
	return &View{State{backlog: backlog{present: all}}}
}

// Discard removes the messages for which lacks returns true, and appends a Freed effect for each. They count as purged.
//
// No command does this. It is for a queue that is recovered from one replica, before the snapshot from which all its
// future replicas start.
func (s *State) Discard(lacks func(Ref, *Large) bool, out []Effect) []Effect {
	var offsets []uint64
	s.backlog.present.stretches(0, func(offset, n uint64, m message) bool {
		for i := range n {
			if lacks(m.shift(i).ref, m.large) {
				offsets = append(offsets, offset+i)
			}
		}
		return true
	})
	s.backlog.readyBytes = readyBytes{}
	blocked := s.groups.next.freeze()
	s.groups.dropBlocked(func(offset uint64) bool {
		_, lacking := slices.BinarySearch(offsets, offset)
		return lacking
	})
	at := len(out)
	for _, offset := range offsets {
		if !blocked.has(offset) {
			s.displace(offset)
		}
		s.counts.Purged++
		out = free(out, at, s.remove(offset), 1)
	}
	s.subs.idle = false
	return out
}

// displace takes a message from its place, whatever that is, before it is removed.
func (s *State) displace(offset uint64) {
	if offset >= s.backlog.cursor {
		return
	}
	if sub, _ := s.subs.holder(offset); sub != nil {
		s.subs.closeDelivery(sub, offset)
	} else if i, moving := s.move.find(offset); moving {
		s.move.keep(slices.Concat(s.move.messages[:i], s.move.messages[i+1:]))
	} else if _, dead := s.backlog.dead.take(offset); !dead {
		s.takeWaiting(offset)
	}
}

func freed(ref Ref) Effect { return Effect{Kind: Freed, Ref: ref, Count: 1} }

// free appends a Freed effect for n bodies. It extends the last effect if that is adjacent and at index from or later.
func free(out []Effect, from int, ref Ref, n uint64) []Effect {
	if len(out) > from {
		last := &out[len(out)-1]
		if last.Ref.Term == ref.Term && last.Ref.Seq+last.Count == ref.Seq {
			last.Count += n
			return out
		}
	}
	return append(out, Effect{Kind: Freed, Ref: ref, Count: n})
}
