package session

import (
	"weida/broker/queue"
	"weida/broker/wire"
	"weida/internal/protocol/deaths"
	"weida/internal/protocol/schedule"
)

// interleavedLead makes the times of queue.View.Interleaved earlier than any other due time, although those may be
// by another clock. It is 30 days.
const interleavedLead = 30 * 24 * 60 * 60 * 1000

// withSchedule writes a due time into the headers of a message that a restore has to schedule. Any other message loses
// that header.
func (e *exporter) withSchedule(headers []byte, m *queue.Message) []byte {
	if e.interleaved == nil && schedule.Of(headers) == "" {
		return headers
	}
	own, _ := wire.ParseHeaders(headers) // the queue has accepted them
	value := e.dueTime(m, own)
	if marked := own.With(schedule.Header, value); value != own.Get(schedule.Header) && deaths.Fits(own, marked, true) {
		return marked.Append(nil)
	}
	return headers
}

// dueTime returns the value of schedule.Header that lets a restored message keep its time and its place.
//
// A scheduled message arrives only after the restore. The unscheduled ones behind it must not overtake it, so they are
// scheduled too. A backoff is restored as an ordinary delay.
func (e *exporter) dueTime(m *queue.Message, own wire.Headers) string {
	waitsOtherwise := m.Due != 0 && (m.Scheduled == nil || *m.Scheduled != int64(m.Due))
	if e.interleaved == nil || m.Dead != 0 || waitsOtherwise {
		return ""
	}
	at, interleaved := e.interleaved(m)
	switch stated := schedule.Time(schedule.In(own)); {
	case interleaved:
		return schedule.Exported{Zero: e.timeZero, QueueTime: at - interleavedLead, Follows: m.Scheduled == nil}.String()
	case m.Scheduled == nil:
		return ""
	case stated != 0:
		return schedule.At(stated)
	}
	return schedule.Exported{Zero: e.timeZero, QueueTime: *m.Scheduled}.String()
}
