package queue

import (
	"cmp"
	"slices"
)

// This file has the model's rules for scheduled messages. It knows delays only; schedule_test.go has the times of day.

type modelSchedule struct {
	due, arrival int64
	arrived      bool
	ttl          uint64
	// number counts the arrivals, and behind is the next offset at the arrival.
	number, behind uint64
}

func (msg *modelMessage) awaitsSchedule() bool { return msg.schedule != nil && !msg.schedule.arrived }

// schedule is called before the message is added.
func (m *model) schedule(msg *modelMessage, c Command) {
	if c.Age != 0 {
		m.keepAge(msg, durationMax)
	}
	msg.schedule = &modelSchedule{due: int64(m.now + max(c.Delay, 1)), ttl: c.TTL}
	msg.expires = 0
	msg.due = uint64(msg.schedule.due)
}

func (m *model) arrive(msg *modelMessage) {
	for _, other := range m.messages {
		if other.schedule != nil {
			msg.schedule.number = max(msg.schedule.number, other.schedule.number+1)
		}
	}
	msg.schedule.behind = m.next
	msg.schedule.arrived = true
	msg.schedule.arrival = int64(m.now)
	msg.due = 0
	msg.expires = m.after(msg.schedule.ttl)
	if m.policy.TTLZero {
		msg.expires = m.now + 1
	}
}

// compareOrder orders two ready messages as they have joined the queue.
func (m *model) compareOrder(a, b uint64) int {
	place := func(offset uint64) []uint64 {
		if x := m.messages[offset].schedule; x != nil {
			return []uint64{x.behind, 0, x.number}
		}
		return []uint64{offset, 1}
	}
	return slices.Compare(place(a), place(b))
}

// first returns the next of some ready messages: by priority, and then in the order in which they joined the queue.
func (m *model) first(ready []uint64) uint64 {
	return slices.MinFunc(ready, func(a, b uint64) int {
		return cmp.Or(cmp.Compare(m.messages[b].priority, m.messages[a].priority), m.compareOrder(a, b))
	})
}

// line is 1 for a ready scheduled message that was never assigned, 2 for another ready one, and otherwise 0.
func (msg *modelMessage) line() int {
	if msg.schedule == nil || !msg.ready() {
		return 0
	}
	return 1 + int(min(msg.attempts, 1))
}

// watchedForExpiry says which messages the policy's time to live ends now. With scheduled messages, those are the first
// of each line, and the lowest of the others.
func (m *model) watchedForExpiry() func(offset uint64) bool {
	if len(m.where(func(msg *modelMessage) bool { return msg.schedule != nil && msg.schedule.arrived })) == 0 {
		return func(o uint64) bool { return m.messages[o].waits() && !m.messages[o].awaitsSchedule() }
	}
	first := map[int]uint64{}
	for _, o := range m.where(func(msg *modelMessage) bool { return msg.waits() && !msg.awaitsSchedule() }) {
		line := m.messages[o].line()
		if best, ok := first[line]; !ok || (line > 0 && m.compareOrder(o, best) < 0) {
			first[line] = o
		}
	}
	return func(o uint64) bool {
		best, ok := first[m.messages[o].line()]
		return ok && best == o
	}
}

func (msg *modelMessage) describeSchedule(d *Message) {
	x := msg.schedule
	if x == nil || msg.dead != 0 {
		return
	}
	d.Scheduled = new(x.due)
	d.Age = 0
	if x.arrived {
		d.Published = uint64(x.arrival)
		return
	}
	d.Published = msg.due
	if x.ttl != 0 {
		d.Expires = msg.due + x.ttl
	}
}
