package exchange

import (
	"fmt"
	"slices"
	"time"

	"weida/broker/client"
	"weida/broker/internal/amqp/properties"
	"weida/broker/wire"
	"weida/internal/protocol/schedule"
)

// A delayed exchange holds no message. Each copy that passes it is stored in its queue at once, and is scheduled there.

// delay is what differs in the copies that have passed a delayed exchange. It is zero if none does.
type delay struct {
	headers wire.Headers
	length  time.Duration // 0 if the headers name a later time of day
}

// readDelay sets m.delay if the message has passed a delayed exchange and asks it for a delay. The code of a refusal is
// wire.OutOfRange.
func (m *Message) readDelay() *wire.Error {
	if !slices.ContainsFunc(m.queues, func(q *destination) bool { return q.delayed }) {
		return nil
	}
	length, err := properties.Delay(m.message.Headers)
	if err != nil {
		return &wire.Error{Code: wire.OutOfRange, Detail: "A delayed exchange refuses the message: " + err.Error()}
	}
	if length == 0 {
		return nil
	}
	for _, q := range m.queues {
		if q.delayed && q.stream {
			return &wire.Error{Code: wire.OutOfRange, Detail: fmt.Sprintf("A delayed exchange routes the message to the "+
				"stream %q, which cannot delay it; bind a queue instead, or the stream to another exchange", q.name)}
		}
	}
	m.delay = delay{properties.Delayed(m.message.Headers, length), max(length, m.message.Delay)}
	if at := schedule.In(m.message.Headers); schedule.Time(at) > m.router.o.Now().Add(m.delay.length).UnixMilli() {
		m.delay.headers = m.delay.headers.With(schedule.Header, at)
		m.delay.length = 0
	}
	return nil
}

// apply changes the copy for a queue.
func (d *delay) apply(to *destination, m *client.Message) {
	if to.delayed && d.headers != nil {
		m.Headers = d.headers
		m.Delay = d.length
	}
}
