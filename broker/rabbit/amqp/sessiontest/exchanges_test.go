//go:build full

package sessiontest

import (
	"fmt"
	"time"

	"weida/broker/wire/amqp/frame"
)

const delayedExchange = "later" // each lasting queue is bound to it by its name

// delayHeaderBytes is the size of a header table with x-delay.
const delayHeaderBytes = 21

// hashTypes are also the names of their exchanges, to which all lasting queues are bound.
var hashTypes = []string{"x-consistent-hash", "x-modulus-hash"}

// declareFurtherExchanges follows the lasting queues. It asks one node where the hashing exchanges lead some keys. All
// nodes must agree with that for the rest of the session.
func (s *session) declareFurtherExchanges(ch *channel) {
	s.call(ch, &frame.ExchangeDeclare{
		Exchange: delayedExchange, Type: "x-delayed-message", Durable: true,
		Arguments: frame.Table{}.With("x-delayed-type", frame.String("direct")),
	})
	for _, q := range s.queues {
		s.call(ch, &frame.QueueBind{Queue: q.name, Exchange: delayedExchange, RoutingKey: q.name})
	}
	for _, name := range hashTypes {
		s.call(ch, &frame.ExchangeDeclare{Exchange: name, Type: name, Durable: true})
		for _, q := range s.queues {
			s.call(ch, &frame.QueueBind{Queue: q.name, Exchange: name, RoutingKey: oneOf(s, "1", "3")})
		}
		for i := range 4 {
			key := fmt.Sprint("key", i)
			found, err := s.Admin(0).Route(s.Ctx, name, key)
			s.Check(err)
			if len(found.Queues) != 1 {
				s.failf("%s leads %s to %v", name, key, found.Queues)
			}
			s.hashedRoutes = append(s.hashedRoutes, route{
				exchange: name, key: key, queues: []*queue{s.queueNamed(found.Queues[0])},
			})
		}
	}
}

// delayedRoute leads through the delayed exchange. Only a queue without bounds gets a delay, because the ledger does
// not know the credit that a message finds when it is due.
func (s *session) delayedRoute(q *queue) route {
	r := route{exchange: delayedExchange, key: q.name, queues: []*queue{q}}
	if !q.bounded() {
		r.delay = oneOf[time.Duration](s, 0, 1, 30, 30, 400) * time.Millisecond
	}
	return r
}

// checkDelay checks the time and the header x-delay of a delivery.
func (s *session) checkDelay(e *entry, headers frame.Table) {
	header, _ := headers.Get("x-delay")
	if ms, _ := header.Int(); ms != -e.delay.Milliseconds() || time.Since(e.sent) < e.delay {
		s.failf("%s has a delay of %v, and is delivered after %v with x-delay %v", e, e.delay, time.Since(e.sent), header)
	}
}
