package main

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"weida/broker/wire"
	"weida/fuzz/internal/ledger"
)

// aftermath is how long a fault may still affect a consumer after its end, or be unnoticed by it.
const aftermath = 5 * time.Second

// amqpLedger has the messages of amqpLoad with their routes, and adds the rules that depend on the faults.
type amqpLedger struct {
	ledger.Ledger[*amqpRoute]
	drained bool // the queues were empty at the end

	mu   sync.Mutex
	ends []amqpEnd // guarded by mu
}

// amqpEnd is the end of a consumer that the rig has not stopped.
type amqpEnd struct {
	queue string
	node  int
	at    time.Duration
	cause string
}

// amqpMessageOf returns the message with an id. One in fifty has a body that is not stored inline.
func amqpMessageOf(id int) amqp.Publishing {
	rng := rand.New(rand.NewPCG(uint64(id), 0))
	body := make([]byte, rng.IntN(1000))
	if id%50 == 0 {
		body = make([]byte, wire.InlineMax+len(body)+1)
	}
	for i := range body {
		body[i] = byte(rng.Uint32())
	}
	return amqp.Publishing{MessageId: strconv.Itoa(id), DeliveryMode: amqp.Persistent, Body: body}
}

// checkBody returns an error unless a body is that of amqpMessageOf.
func checkBody(id int, body []byte) error {
	if !bytes.Equal(body, amqpMessageOf(id).Body) {
		return fmt.Errorf("message %d has another body, of %d bytes", id, len(body))
	}
	return nil
}

// deliver records a delivery. It returns an error if no such message was sent to the queue.
func (l *amqpLedger) deliver(queue string, d *amqp.Delivery, node int, at time.Duration) error {
	arrival := ledger.Delivery{Redelivered: d.Redelivered, Node: node, At: at}
	return l.Deliver(queue, d.MessageId, arrival, func(m *ledger.Message[*amqpRoute]) error {
		if route := m.State; !slices.Contains(route.queues, queue) || d.Exchange != route.exchange ||
			d.RoutingKey != route.key {
			return fmt.Errorf("message %d has exchange %q and key %q; it was sent to %+v", m.Number, d.Exchange,
				d.RoutingKey, *route)
		}
		return checkBody(m.Number, d.Body)
	})
}

func (l *amqpLedger) end(e amqpEnd) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ends = append(l.ends, e)
}

// amqpReport is the result of a ledger's check.
type amqpReport struct {
	sent, confirmed, delivered int
	repeated                   int // deliveries after the first of a message in a queue
	committed, dropped         int // of the relay
	violations                 []error
}

// check judges the records after the clients have stopped.
func (l *amqpLedger) check(faults []*bar) (report amqpReport) {
	report.sent, report.confirmed = l.Totals()
	report.violations = l.Check(l.drained)
	violate := func(format string, args ...any) {
		report.violations = append(report.violations, fmt.Errorf(format, args...))
	}
	for m := range l.All() {
		for queue, list := range m.Deliveries {
			report.delivered += len(list)
			report.repeated += len(list) - 1
			if err := checkRepeats(list, faults); err != nil {
				violate("message %d of queue %s: %w", m.Number, queue, err)
			}
		}
	}
	for _, e := range l.ends {
		if !disturbed(faults, e.node, e.at, e.at) {
			violate("the consumer of queue %s on n%d ended at %.1fs: %s", e.queue, e.node+1, e.at.Seconds(), e.cause)
		}
	}
	return report
}

// checkRepeats checks the deliveries of one message in one queue. Only a fault that disturbs a consumer may cause
// another delivery.
func checkRepeats(list []ledger.Delivery, faults []*bar) error {
	for i, d := range list[1:] {
		if before := list[i]; !disturbed(faults, before.Node, before.At, d.At) {
			return fmt.Errorf("it was delivered on n%d at %.1fs, which no fault has disturbed, and again on n%d at %.1fs",
				before.Node+1, before.At.Seconds(), d.Node+1, d.At.Seconds())
		}
	}
	return nil
}

// disturbed reports whether a fault may have taken the deliveries of a consumer on a node between two times. The death
// or the restart of other nodes must not. A partition, a pause or a full disk of any node may, because it can end the
// consumer's connection to a leader that stays.
func disturbed(faults []*bar, node int, from, to time.Duration) bool {
	return slices.ContainsFunc(faults, func(b *bar) bool {
		own := slices.Contains(b.Nodes, node)
		switch {
		case to < b.began:
			return false
		case own && (b.Kind == bitflip || b.Kind == diskfull): // the node may exit at any later time
			return true
		}
		return from <= b.ended+aftermath && (own || b.Kind == partition || b.Kind == pause || b.Kind == diskfull)
	})
}
