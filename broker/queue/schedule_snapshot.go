package queue

import (
	"encoding/binary"
	"errors"

	"weida/internal/varint"
)

// The schedule is two fields of a snapshot's extension block. One has its two single times. The other has its
// columns, in the form of those of message groups.

func (x *schedule) hasTimes() bool {
	return x.byWall.skew != 0 || x.byWall.reached != 0
}

func (x *schedule) writeTimes(add addValue) {
	if x.hasTimes() {
		add(varint.Append(binary.AppendVarint(nil, x.byWall.skew), x.byWall.reached))
	}
}

func (r *Restorer) scheduleTimes(d *decoder) string {
	x := &r.s.backlog.schedule
	repeated := x.hasTimes()
	x.byWall.skew = d.Int()
	x.byWall.reached = d.Uint()
	if repeated || !x.hasTimes() || x.byWall.reached > timeMax || x.byWall.skew < -timeMax || x.byWall.skew > timeMax {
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
	derive := x.behind.len == 0 // the column is optional
	for offset, due := range x.dues.all {
		if derive {
			x.behind.put(offset, s.firstAfter(offset, due))
		}
		behind, _ := x.behind.get(offset)
		holds = holds && x.arrivals.has(offset) && due <= s.clock.now+ageOffset && !b.isReadyUnscheduled(offset) &&
			behind > offset && behind <= b.next
	}
	holds = holds && x.behind.len == x.dues.len
	for how := range x.lines {
		for offset, inLine := range x.lines[how].all {
			due, arrived := x.dues.get(offset)
			attempts, _ := x.attempts.get(offset)
			holds = holds && arrived && due == inLine && !placed(offset) && attempts <= offsetMax &&
				(attempts > 0) == (readiness(how) == readyReturned)
			if priority := b.priorities.of(offset); priority > 0 {
				x.ranks[how].put(offset, rankOf(priority, due))
			}
		}
	}
	if !holds {
		return errors.New("a scheduled message is in two states, or one of its times is out of range")
	}
	return nil
}
