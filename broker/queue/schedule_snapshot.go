package queue

import (
	"encoding/binary"
	"errors"
	"sort"

	"weida/internal/varint"
)

// The schedule is two fields of a snapshot's extension block. One has its single numbers and lastMoved. The other
// has its columns, in the form of those of message groups.

func (x *schedule) hasTimes() bool {
	return x.byWall.skew != 0 || x.byWall.reached|x.byWall.held|x.arrived != 0 || x.moved.due.len > 0
}

func (x *schedule) writeTimes(add addValue) {
	if !x.hasTimes() {
		return
	}
	value := varint.Append(binary.AppendVarint(nil, x.byWall.skew), x.byWall.reached, x.arrived, x.byWall.held)
	for slot, due := range x.moved.due.all {
		source, _ := x.moved.source.get(slot)
		value = varint.Append(value, slot, source, due)
	}
	add(value)
}

func (r *Restorer) scheduleTimes(d *decoder) string {
	x := &r.s.backlog.schedule
	repeated := x.hasTimes()
	x.byWall.skew = d.Int()
	x.byWall.reached = d.Uint()
	if len(d.Rest) > 0 {
		x.arrived = d.Uint()
		x.byWall.held = d.Uint()
	}
	for least := uint64(0); len(d.Rest) > 0 && d.Err == nil; {
		slot, source, due := d.Uint(), d.Uint(), d.Uint()
		if slot < least || slot > offsetMax || max(source, due) > 4*timeMax {
			return "a mover's last message is out of order or out of range"
		}
		x.moved.source.put(slot, source)
		x.moved.due.put(slot, due)
		least = slot + 1
	}
	if repeated || !x.hasTimes() || max(x.byWall.reached, x.arrived) > timeMax || x.byWall.skew < -timeMax ||
		x.byWall.skew > timeMax || x.byWall.held > durationMax {
		return "they are empty, repeated or out of range"
	}
	return ""
}

func (x *schedule) writeColumns(add addValue) {
	columns := x.columns()
	writeColumns(columns[:], add)
}

func (r *Restorer) scheduleColumn(d *decoder) string {
	columns := r.s.backlog.schedule.columns()
	return r.columnOf(columns[:], &r.schedule, d)
}

// checkSchedule verifies that each scheduled message has one place, and derives the ranks. open has all open
// deliveries.
func (r *Restorer) checkSchedule(open []delivery) error {
	s, b, x := &r.s, &r.s.backlog, &r.s.backlog.schedule
	placed := func(offset uint64) bool { // somewhere outside the schedule
		_, moving := s.moves.find(offset)
		return moving || b.isReadyUnscheduled(offset) || b.delays.due.has(offset) || b.dead.has(offset) ||
			s.groups.owner.has(offset) || s.groups.next.has(offset)
	}
	holds := x.attempts.len == x.lines[readyReturned].len
	for _, d := range open {
		holds = holds && !x.waits(d.offset) && !x.isReady(d.offset)
	}
	for offset, due := range x.waiting.all {
		holds = holds && r.refuseTime(offset, due) == "" && !placed(offset) && !x.dues.has(offset)
	}
	for offset, due := range x.byWall.all {
		holds = holds && due != 0 && due <= durationMax && !placed(offset) && !x.dues.has(offset) && !x.waiting.has(offset)
	}
	for offset, arrival := range x.arrivals.all {
		holds = holds && arrival <= s.clock.now+ageOffset &&
			(x.dues.has(offset) || x.byWall.has(offset) || x.moving.has(offset))
	}
	for offset, due := range x.moving.all {
		i, moving := s.moves.find(offset)
		holds = holds && moving && s.moves.selected && r.refuseTime(offset, due&^movingByWall) == "" && !x.dues.has(offset) &&
			s.moves.messages[i].attempts == 0 && s.expiries.of(offset) == 0
	}
	for offset, ttl := range x.ttls.all {
		holds = holds && ttl != 0 && ttl <= durationMax && (x.waits(offset) || x.moving.has(offset))
	}
	if x.arrived == 0 {
		s.numberArrivals()
	}
	for offset, due := range x.dues.all {
		behind, _ := x.behind.get(offset)
		number, _ := x.numbers.get(offset)
		holds = holds && x.arrivals.has(offset) && due <= s.clock.now+ageOffset && !b.isReadyUnscheduled(offset) &&
			behind > offset && behind <= b.next && number > 0 && number <= x.arrived
	}
	holds = holds && x.behind.len == x.dues.len && x.numbers.len == x.dues.len
	for how := range x.lines {
		for offset, inLine := range x.lines[how].all {
			number, arrived := x.numbers.get(offset)
			attempts, _ := x.attempts.get(offset)
			holds = holds && arrived && number == inLine && !placed(offset) && attempts <= offsetMax &&
				(attempts > 0) == (readiness(how) == readyReturned)
			if priority := b.priorities.of(offset); priority > 0 {
				x.ranks[how].put(offset, rankOf(priority, number))
			}
		}
	}
	if !holds {
		return errors.New("a scheduled message is in two states, or one of its times is out of range")
	}
	return nil
}

// numberArrivals completes a snapshot that has only the due times of its arrived messages.
func (s *State) numberArrivals() {
	x, marks := &s.backlog.schedule, s.expiries.published
	var left column
	for offset, due := range x.dues.all {
		left.put(offset, due)
	}
	for left.len > 0 {
		offset := left.leastKey()
		due, _ := left.take(offset)
		x.arrived++
		x.numbers.put(offset, x.arrived)
		x.behind.put(offset, s.backlog.next)
		i := sort.Search(len(marks), func(i int) bool { return marks[i].time+ageOffset >= due })
		if i > 0 && marks[i-1].end > offset {
			x.behind.put(offset, marks[i-1].end)
		}
		for how := range x.lines {
			if x.lines[how].has(offset) {
				x.lines[how].put(offset, x.arrived)
			}
		}
	}
}
