package queue

import (
	"cmp"
	"math"
	"slices"
)

// purge removes every message that is neither under delivery nor being moved.
func (s *State) purge(c *Command, out []Effect) []Effect {
	open := s.subs.openOffsets(0, math.MaxUint64)
	for _, m := range s.moves.messages {
		open = append(open, delivery{offset: m.offset})
	}
	slices.SortFunc(open, func(a, b delivery) int { return cmp.Compare(a.offset, b.offset) })
	s.expiries.keep(open)
	s.moves.deaths.keep(s.moves.messages)
	scattered := !s.backlog.priorities.empty() || !s.groups.empty()
	s.groups.keep(open)
	at, before, ahead := len(out), s.counts.Purged, open
	out = append(out, Effect{Kind: Purged, Session: c.Session, Left: uint64(len(open))})
	var left messages
	s.backlog.present.stretches(0, func(offset, n uint64, m message) bool {
		for n > 0 {
			take := n
			if len(ahead) > 0 && ahead[0].offset < offset+n {
				take = ahead[0].offset - offset
			}
			if take > 0 {
				out = joinFreed(s.release(offset, m, take, &s.counts.Purged, out), at+1)
			}
			if scattered { // one effect has all bodies
				out = out[:at+1]
			}
			if take < n {
				left.add(offset+take, m.shift(take))
				ahead = ahead[1:]
				take++
			}
			offset, n, m = offset+take, n-take, m.shift(take)
		}
		return true
	})
	out[at].Count = s.counts.Purged - before
	if scattered {
		out = append(out, Effect{Kind: Freed, Scattered: viewWithout(s.backlog.present, &left, s.history.ownsFrom())})
	}
	s.backlog.reset(left, open)
	return out
}

// viewWithout returns a view with only the bodies of all that are not in some, and whose offsets are below end. The
// caller no longer uses all.
func viewWithout(all messages, some *messages, end uint64) *View {
	some.stretches(0, func(first, n uint64, _ message) bool {
		for i := range n {
			all.remove(first + i)
		}
		return true
	})
	rest := &history{open: openBlock{first: end, block: block{count: 1}}} // it owns the later offsets, and lists no body
	return &View{State{backlog: backlog{present: all}, history: rest}}
}

// Discard removes the messages for which lacks returns true, and appends a Freed effect for each. They count as purged.
//
// No command does this. It is for a queue that is recovered from one replica, before the snapshot from which all its
// future replicas start.
func (s *State) Discard(lacks func(Ref, *Large) bool, out []Effect) []Effect {
	return s.DiscardRuns(lacks, func(ref Ref, _ uint64, large *Large) (uint64, bool) { return 1, !lacks(ref, large) }, out)
}

// storedRun reports whether the body first is stored. The same is true of k of the n bodies from there on, at least 1.
type storedRun = func(first Ref, n uint64, large *Large) (k uint64, stored bool)

// DiscardRuns is Discard that asks lacks about the backlog, and stored about the history.
func (s *State) DiscardRuns(lacks func(Ref, *Large) bool, stored storedRun, out []Effect) []Effect {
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
		out = joinFreed(s.remove(offset, &s.counts.Purged, out), at)
	}
	s.subs.idle = false
	return s.discardHistory(stored, out)
}

// displace takes a message from its place, whatever that is, before it is removed.
func (s *State) displace(offset uint64) {
	if offset >= s.backlog.cursor {
		return
	}
	if sub, _ := s.subs.holder(offset); sub != nil {
		s.subs.closeDelivery(sub, offset)
	} else if i, moving := s.moves.find(offset); moving {
		s.moves.keep(slices.Concat(s.moves.messages[:i], s.moves.messages[i+1:]))
	} else if _, dead := s.backlog.dead.take(offset); !dead {
		s.takeWaiting(offset)
	}
}

// joinFreed joins the last two effects, if they are at index from or later and free adjacent bodies.
func joinFreed(out []Effect, from int) []Effect {
	if i := len(out) - 2; i >= from && out[i+1].Ref == (Ref{out[i].Ref.Term, out[i].Ref.Seq + out[i].Count}) {
		out[i].Count += out[i+1].Count
		return out[:i+1]
	}
	return out
}
