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
	msg.schedule.arrived = true
	msg.schedule.arrival = int64(m.now)
	msg.due = 0
	msg.expires = m.after(msg.schedule.ttl)
	if m.policy.TTLZero {
		msg.expires = m.now + 1
	}
}

// joined returns the time that gives a message its place.
func (msg *modelMessage) joined() int64 {
	if msg.schedule != nil {
		return msg.schedule.due
	}
	return int64(msg.published)
}

// place orders the messages of a redrive.
func (msg *modelMessage) place() int64 {
	if msg.schedule != nil {
		return 2 * msg.joined()
	}
	return 2*msg.joined() + 1
}

// first returns the next of some ready messages: by priority, and then in the order in which they joined the queue. A
// message that is due at the time of a publish comes before that.
func (m *model) first(ready []uint64) uint64 {
	var best [2]*modelMessage // without and with a schedule
	var offsets [2]uint64
	for _, o := range slices.Sorted(slices.Values(ready)) {
		x := m.messages[o]
		kind := min(x.line(), 1)
		y := best[kind]
		if y == nil || cmp.Or(cmp.Compare(y.priority, x.priority), cmp.Compare(x.joined(), y.joined())) < 0 {
			best[kind] = x
			offsets[kind] = o
		}
	}
	plain, scheduled := best[0], best[1]
	if plain == nil || scheduled == nil {
		return max(offsets[0], offsets[1])
	}
	if cmp.Or(cmp.Compare(scheduled.priority, plain.priority), cmp.Compare(plain.joined(), scheduled.joined())) < 0 {
		return offsets[0]
	}
	return offsets[1]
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
		if best, ok := first[line]; !ok || (line > 0 && m.messages[o].joined() < m.messages[best].joined()) {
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
