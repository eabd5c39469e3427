package queue

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"sort"
)

// This file orders scheduled messages among the others, for moves and backups. Unscheduled messages are in the order of
// their offsets, and scheduled ones in the order of their due times. When a scheduled message arrives, the queue records
// the offset of the first unscheduled one that follows it. Publish times could not say that later, because old ones are
// merged.

// firstAfter returns the offset from which messages were published at or after the due time of a scheduled one. A
// restored message may have been due before its own publish, and then follows all present ones.
func (s *State) firstAfter(offset, due uint64) uint64 {
	marks := s.expiries.published
	if marks.of(offset, s.clock.now)+ageOffset >= due {
		return s.backlog.next
	}
	i := sort.Search(len(marks), func(i int) bool { return marks[i].time+ageOffset >= due })
	if i == 0 || due > s.clock.now+ageOffset {
		return s.backlog.next
	}
	return marks[i-1].end
}

// place is View.Place.
func (s *State) place(offset, end uint64) [2]int64 {
	x := &s.backlog.schedule
	behind, arrived := x.behind.get(offset)
	due, _ := x.dues.get(offset)
	if !arrived {
		behind = end
		due = x.expected(offset)
	}
	if due == 0 && !arrived {
		return [2]int64{2*int64(offset) + 1}
	}
	return [2]int64{2 * int64(min(behind, end)), int64(due) - ageOffset}
}

// expected returns the value that a message will have in dues, or 0 unless it has yet to arrive.
func (x *schedule) expected(offset uint64) uint64 {
	if due, ok := x.byWall.get(offset); ok {
		return x.byWall.place(due)
	}
	due, ok := x.waiting.get(offset)
	if !ok {
		due, ok = x.moving.get(offset)
	}
	switch {
	case !ok:
		return 0
	case due&movingByWall != 0:
		return x.byWall.place(due &^ movingByWall)
	}
	return due + ageOffset
}

// Place returns two numbers that order the messages below the offset end as they join the queue. The second number
// counts if the first is equal, and then the offset.
func (v *View) Place(offset, end uint64) [2]int64 { return v.s.place(offset, end) }

// sortByPlace orders the messages of a move that has just begun. Dead letters stay in the order of their deaths.
func (s *State) sortByPlace() {
	list := s.moves.messages
	if list[0].reason != 0 || !s.HasScheduled() {
		return
	}
	sorted := slices.Clone(list)
	slices.SortStableFunc(sorted, func(a, b moved) int {
		first, second := s.place(a.offset, s.backlog.next), s.place(b.offset, s.backlog.next)
		return slices.Compare(first[:], second[:])
	})
	for i := range sorted {
		sorted[i].seq = list[i].seq
	}
	s.moves.keep(sorted)
}

// arrival is a scheduled message that has arrived.
type arrival struct{ due, offset uint64 }

func (a arrival) compare(b arrival) int {
	return cmp.Or(cmp.Compare(a.due, b.due), cmp.Compare(a.offset, b.offset))
}

// Cursor is the position of PeekInOrder. The zero value is the start.
type Cursor struct {
	offset  uint64  // the unscheduled messages go on here
	arrived arrival // and the arrived ones here
}

// PeekInOrder returns the next n messages among the offsets from start up to end, in the order in which they have
// joined the queue. One that has yet to arrive is at its offset. PeekInOrder looks at all arrived messages.
func (v *View) PeekInOrder(c Cursor, start, end uint64, n int) (list []Message, next Cursor) {
	b := &v.s.backlog
	arrived := b.schedule.firstArrived(c.arrived, start, end, n)
	c.offset = max(c.offset, start)
	for len(list) < n {
		limit := end
		if len(arrived) > 0 {
			behind, _ := b.schedule.behind.get(arrived[0].offset)
			limit = min(behind, end)
		}
		switch offset, _, ok := b.present.next(c.offset); {
		case ok && offset < limit:
			c.offset = offset + 1
			if !b.schedule.dues.has(offset) {
				list = append(list, v.Peek(offset, 1)...)
			}
		case len(arrived) > 0:
			list = append(list, v.Peek(arrived[0].offset, 1)...)
			c.arrived = arrival{arrived[0].due, arrived[0].offset + 1}
			arrived = arrived[1:]
		default:
			return list, c
		}
	}
	return list, c
}

// firstArrived returns the first n arrivals from one on, among the offsets from start up to end.
func (x *schedule) firstArrived(from arrival, start, end uint64, n int) (list []arrival) {
	last := arrival{due: math.MaxUint64}
	for offset, due := range x.dues.all {
		if a := (arrival{due, offset}); offset >= start && offset < end && a.compare(from) >= 0 && a.compare(last) < 0 {
			list = append(list, a)
		}
		if len(list) == 2*n {
			slices.SortFunc(list, arrival.compare)
			list = list[:n]
			last = list[n-1]
		}
	}
	slices.SortFunc(list, arrival.compare)
	return list[:min(len(list), n)]
}

// Interleaved returns a function that gives a queue time to some messages below the offset end: to the arrived ones
// that an unscheduled message may follow, and to those unscheduled ones. They are in the order of their times, and then
// of their offsets. The other unscheduled messages precede them, and the other scheduled ones follow them.
func (v *View) Interleaved(end uint64) func(m *Message) (at int64, ok bool) {
	x := &v.s.backlog.schedule
	latest := make(map[uint64]uint64) // the last due time before the unscheduled messages from an offset on
	for offset, behind := range x.behind.all {
		if due, _ := x.dues.get(offset); behind < end {
			latest[behind] = max(latest[behind], due)
		}
	}
	firsts := slices.Sorted(maps.Keys(latest))
	for i := 1; i < len(firsts); i++ {
		latest[firsts[i]] = max(latest[firsts[i]], latest[firsts[i-1]])
	}
	return func(m *Message) (int64, bool) {
		if m.Scheduled != nil {
			behind, arrived := x.behind.get(m.Offset)
			return *m.Scheduled, arrived && behind < end
		}
		n, _ := slices.BinarySearch(firsts, m.Offset+1)
		if n == 0 {
			return 0, false
		}
		return int64(latest[firsts[n-1]]) - ageOffset, true
	}
}
