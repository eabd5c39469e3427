package session

import (
	"weida/broker/queue"
	"weida/broker/wire"
	"weida/broker/wire/deaths"
	"weida/broker/wire/schedule"
)

// withSchedule writes a due time into the headers of a message that a restore has to schedule. Any other message loses
// that header.
func (e *exporter) withSchedule(headers []byte, m *queue.Message) []byte {
	if e.arrivalOf == nil && schedule.Of(headers) == nil {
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
	if e.arrivalOf == nil || m.Dead != 0 || waitsOtherwise {
		return ""
	}
	x := schedule.Exported{Arrival: int64(e.arrivalOf(m)), Arrivals: int64(e.arrivals)}
	switch stated := schedule.Time(schedule.In(own)); {
	case m.Scheduled == nil && x.Arrival == 0:
		return ""
	case m.Scheduled == nil:
		x.Follows = true
	case stated != 0:
		x.Due = stated
	default:
		x.Zero = e.timeZero
		x.Due = *m.Scheduled
	}
	return x.String()
}
