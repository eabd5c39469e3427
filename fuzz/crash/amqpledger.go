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
)

// aftermath is how long a fault may still affect a consumer after its end, or be unnoticed by it.
const aftermath = 5 * time.Second

// amqpLedger records what the AMQP clients of a run have seen, and checks it. AMQP shows no offsets, attempts or
// evidence, which package history needs.
type amqpLedger struct {
	drained bool // the queues were empty at the end

	mu       sync.Mutex
	messages []*amqpMessage // guarded by mu; by id
	ends     []amqpEnd      // guarded by mu
}

type amqpMessage struct {
	route      *amqpRoute
	confirmed  bool
	deliveries map[string][]amqpDelivery // by queue, in the order of their arrival
}

type amqpDelivery struct {
	node        int // the consumer's
	at          time.Duration
	redelivered bool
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

// add records a new message, and returns its id.
func (l *amqpLedger) add(route *amqpRoute) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.messages = append(l.messages, &amqpMessage{route: route, deliveries: make(map[string][]amqpDelivery)})
	return len(l.messages) - 1
}

func (l *amqpLedger) confirm(id int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.messages[id].confirmed = true
}

// deliver records a delivery. It returns an error if no such message was sent to the queue.
func (l *amqpLedger) deliver(queue string, d *amqp.Delivery, node int, at time.Duration) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	id, err := strconv.Atoi(d.MessageId)
	if err != nil || id < 0 || id >= len(l.messages) || !bytes.Equal(d.Body, amqpMessageOf(id).Body) {
		return fmt.Errorf("queue %s delivered a message that was never sent: id %q, %d bytes", queue, d.MessageId,
			len(d.Body))
	}
	m := l.messages[id]
	if !slices.Contains(m.route.queues, queue) || d.Exchange != m.route.exchange || d.RoutingKey != m.route.key {
		return fmt.Errorf("queue %s delivered message %d with exchange %q and key %q; it was sent to %+v", queue, id,
			d.Exchange, d.RoutingKey, *m.route)
	}
	m.deliveries[queue] = append(m.deliveries[queue], amqpDelivery{node, at, d.Redelivered})
	return nil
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
	violations                 []string
}

// check judges the records after the clients have stopped.
func (l *amqpLedger) check(faults []*bar) (report amqpReport) {
	violate := func(format string, args ...any) {
		report.violations = append(report.violations, fmt.Sprintf(format, args...))
	}
	report.sent = len(l.messages)
	for id, m := range l.messages {
		if m.confirmed {
			report.confirmed++
		}
		for _, queue := range m.route.queues {
			list := m.deliveries[queue]
			report.delivered += len(list)
			report.repeated += max(len(list)-1, 0)
			if m.confirmed && l.drained && len(list) == 0 {
				violate("confirmed message %d is missing from queue %s", id, queue)
			}
			if err := checkRepeats(list, faults); err != nil {
				violate("message %d of queue %s: %v", id, queue, err)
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
// another delivery, and all but one must be marked as redelivered.
func checkRepeats(list []amqpDelivery, faults []*bar) error {
	unmarked := 0
	for i, d := range list {
		if !d.redelivered {
			unmarked++
		}
		if i == 0 {
			continue
		}
		if before := list[i-1]; !disturbed(faults, before.node, before.at, d.at) {
			return fmt.Errorf("it was delivered on n%d at %.1fs, which no fault has disturbed, and again on n%d at %.1fs",
				before.node+1, before.at.Seconds(), d.node+1, d.at.Seconds())
		}
	}
	if unmarked > 1 {
		return fmt.Errorf("%d of its %d deliveries are not marked as redelivered", unmarked, len(list))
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
