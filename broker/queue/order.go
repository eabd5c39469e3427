package queue

import (
	"cmp"
	"maps"
	"math"
	"slices"
)

// This file orders scheduled messages among the others, for moves and backups. Unscheduled messages are in the order of
// their offsets, and scheduled ones in the order of their arrivals. Times could not say how the two alternate, because
// those come from two clocks, and old publish times are merged.

// notArrived stands for the number of a message that has yet to arrive. JSON keeps it exact.
const notArrived = 1<<53 - 1

// place is View.Place.
func (s *State) place(offset, end uint64) []int64 {
	x := &s.backlog.schedule
	if number, arrived := x.numbers.get(offset); arrived {
		behind, _ := x.behind.get(offset)
		due, _ := x.dues.get(offset)
		return []int64{2 * int64(min(behind, end)), int64(number), int64(due) - ageOffset}
	}
	if due := x.expected(offset); due != 0 {
		return []int64{2 * int64(end), notArrived, int64(due) - ageOffset}
	}
	return []int64{2*int64(offset) + 1, 0, 0}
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

// Place returns three numbers that order the messages below the offset end as they join the queue. A later number
// counts if the earlier ones are equal, and then the offset. The second is the number of the arrival, and the third the
// due time. To compare places of several views, lower the second to one more than Arrivals of the first view.
func (v *View) Place(offset, end uint64) []int64 { return v.s.place(offset, end) }

// Arrivals returns how many scheduled messages have ever arrived.
func (v *View) Arrivals() uint64 { return v.s.backlog.schedule.arrived }

// sortByPlace orders the messages of a move that has just begun. Dead letters stay in the order of their deaths.
func (s *State) sortByPlace() {
	list := s.moves.messages
	if list[0].reason != 0 || !s.HasScheduled() {
		return
	}
	sorted := slices.Clone(list)
	slices.SortStableFunc(sorted, func(a, b moved) int {
		return slices.Compare(s.place(a.offset, s.backlog.next), s.place(b.offset, s.backlog.next))
	})
	for i := range sorted {
		sorted[i].seq = list[i].seq
	}
	s.moves.keep(sorted)
}

// arrival is a scheduled message that has arrived.
type arrival struct{ number, offset uint64 }

func (a arrival) compare(b arrival) int { return cmp.Compare(a.number, b.number) }

// Cursor is the position of PeekInOrder. The zero value is the start.
type Cursor struct {
	offset uint64 // the unscheduled messages go on here
	number uint64 // of the last arrived one
}

// PeekInOrder returns the next n messages among the offsets from start up to end, in the order in which they have
// joined the queue. It leaves out those that Waiting counts. PeekInOrder looks at all arrived messages.
func (v *View) PeekInOrder(c Cursor, start, end uint64, n int) (list []Message, next Cursor) {
	b := &v.s.backlog
	arrived := b.schedule.firstArrived(c.number, start, end, n)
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
			if !b.schedule.dues.has(offset) && !b.schedule.waits(offset) {
				list = append(list, v.Peek(offset, 1)...)
			}
		case len(arrived) > 0:
			list = append(list, v.Peek(arrived[0].offset, 1)...)
			c.number = arrived[0].number
			arrived = arrived[1:]
		default:
			return list, c
		}
	}
	return list, c
}

// Waiting counts the scheduled messages that have yet to arrive, among the offsets from start up to end.
func (v *View) Waiting(start, end uint64) (n uint64) {
	count := func(offset, _ uint64) bool {
		if offset >= start && offset < end {
			n++
		}
		return offset < end
	}
	v.s.backlog.schedule.waiting.all(count)
	v.s.backlog.schedule.byWall.all(count)
	return n
}

// firstArrived returns the first n arrivals after a number, among the offsets from start up to end.
func (x *schedule) firstArrived(after, start, end uint64, n int) (list []arrival) {
	last := uint64(math.MaxUint64)
	for offset, number := range x.numbers.all {
		if offset >= start && offset < end && number > after && number < last {
			list = append(list, arrival{number, offset})
		}
		if len(list) == 2*n {
			slices.SortFunc(list, arrival.compare)
			list = list[:n]
			last = list[n-1].number
		}
	}
	slices.SortFunc(list, arrival.compare)
	return list[:min(len(list), n)]
}

// ArrivalOf returns a function that gives the number of a message's arrival. An unscheduled message gets that of the
// last arrived one before it. The result is 0 if there is none.
func (v *View) ArrivalOf() func(*Message) uint64 {
	x := &v.s.backlog.schedule
	last := make(map[uint64]uint64) // by the first offset that follows
	for offset, behind := range x.behind.all {
		number, _ := x.numbers.get(offset)
		last[behind] = max(last[behind], number)
	}
	firsts := slices.Sorted(maps.Keys(last))
	return func(m *Message) uint64 {
		if m.Scheduled != nil {
			number, _ := x.numbers.get(m.Offset)
			return number
		}
		n, _ := slices.BinarySearch(firsts, m.Offset+1)
		if n == 0 {
			return 0
		}
		return last[firsts[n-1]]
	}
}
