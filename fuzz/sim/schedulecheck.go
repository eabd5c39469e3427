package main

import (
	"weida/broker/queue/mover"
	"weida/broker/wire"
	"weida/broker/wire/schedule"
)

// schedule gives every second delayed message the header that a delayed exchange gives it.
func (m *message) schedule() {
	if m.seq%2 == 0 {
		m.headers = append(m.headers, wire.Header{Key: schedule.Header, Value: schedule.AfterDelay})
	}
}

// noteSchedule checks that a message is scheduled if it asks for that.
// A mover's message has a delay only if one was left.
func (m *model) noteSchedule(c *appliedCommand, t *tracked) {
	asks := t.m.headers.Get(schedule.Header) != "" && c.Delay != 0
	if c.Scheduled != asks {
		m.k.fail("W2 g%d: %v asks for a schedule: %t; it has one: %t", m.g, t.m, asks, c.Scheduled)
	}
	if c.Scheduled {
		t.scheduled = true
		t.immediate = false
		t.wait.what = scheduledDelay
		t.metZeroTTL = m.policy.TTLZero
	}
}

// afterSchedule returns a time to live that begins when a message is due, if it is scheduled.
func (t *tracked) afterSchedule(life span) span {
	if t.scheduled {
		life.length += t.m.delay
		life.what = scheduledTTL
	}
	return life
}

// withMovedSchedule returns the headers of a moved message with its schedule. That asks for a delay only if the
// message was still waiting when its move began. Its delay may have ended since.
func (t *tracked) withMovedSchedule(want wire.Headers, out mover.Message) wire.Headers {
	if want.Get(schedule.Header) == "" {
		return want
	}
	value := out.Headers.Get(schedule.Header)
	like, sourceDue := schedule.CutMoved(value)
	switch mayWait := t.dead == 0 && t.attempts == 0; {
	case !t.selected || sourceDue == 0 || (like != "" && !mayWait) || (like != "") != (out.Delay > 0):
		return want.With(schedule.Header, "")
	default:
		return want.With(schedule.Header, value)
	}
}
