package main

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"strconv"
	"sync"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"weida/broker/control"
	"weida/internal/testbed"
)

// Producers publish to relaySource in transactions. Workers move its messages to relayTarget, each with a publish and
// an ack in one transaction. They are too slow for the source's maximum length, so it also drops messages, which reach
// the target as dead letters. Every committed message must arrive, and none that was rolled back.
const (
	relaySource, relayTarget = "relay-source", "relay-target"
	relayLength              = 3
	relayPace                = 100 * time.Millisecond
)

// relayLedger records what has become of the messages of the relay.
type relayLedger struct {
	mu       sync.Mutex
	messages []relayMessage // guarded by mu; by id
}

type relayMessage struct{ committed, rolledBack, arrived, dropped bool }

func (l *relayLedger) add() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.messages = append(l.messages, relayMessage{})
	return len(l.messages) - 1
}

func (l *relayLedger) update(ids []int, change func(*relayMessage)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, id := range ids {
		change(&l.messages[id])
	}
}

// check judges the records after the clients have stopped. drained says that the queues were empty at the end.
func (l *relayLedger) check(drained bool, report *amqpReport) {
	violate := func(format string, id int) { report.violations = append(report.violations, fmt.Sprintf(format, id)) }
	for id, m := range l.messages {
		if m.committed && drained && !m.arrived {
			violate("committed message %d has not reached queue "+relayTarget, id)
		}
		if m.rolledBack && m.arrived {
			violate("message %d was rolled back, and is delivered", id)
		}
		if m.committed {
			report.committed++
		}
		if m.dropped {
			report.dropped++
		}
	}
}

// hasRelay reports whether a weida program has transactions and a maximum length.
func hasRelay(bin string) bool {
	help, _ := exec.Command(bin, "create", "--help").Output() // an error leaves no text
	return bytes.Contains(help, []byte("--max-length"))
}

func (g *operator) createRelay(ctx context.Context, spec control.QueueSpec) error {
	if err := g.makeAMQPQueue(ctx, relayTarget, spec); err != nil {
		return err
	}
	spec.Delivery = control.DeliveryPolicy{MaxLength: relayLength, DeadLetterQueue: relayTarget}
	return g.makeAMQPQueue(ctx, relaySource, spec)
}

// startRelay starts a node's producer, which ends with ctx, and its worker and its consumer, which end with consuming.
func (a *amqpLoad) startRelay(ctx, consuming context.Context, s *node, work *sync.WaitGroup) {
	producing, working := a.r.newOperator(6200+uint64(s.index)).rng, a.r.newOperator(6300+uint64(s.index)).rng
	work.Go(func() { a.reconnect(ctx, s, func(ch *amqp.Channel) { a.commitBatches(ctx, ch, producing) }) })
	a.consumers.Go(func() { a.reconnect(consuming, s, func(ch *amqp.Channel) { forward(consuming, ch, working) }) })
	a.consumers.Go(func() { a.reconnect(consuming, s, a.collect) })
}

func (a *amqpLoad) commitBatches(ctx context.Context, ch *amqp.Channel, rng *rand.Rand) {
	for err := ch.Tx(); err == nil && testbed.Sleep(ctx, 2*relayPace); {
		ids := make([]int, 1+rng.IntN(5))
		for i := range ids {
			ids[i] = a.relay.add()
			if ch.Publish("", relaySource, false, false, amqpMessageOf(ids[i])) != nil {
				return
			}
		}
		if rng.IntN(5) == 0 {
			a.relay.update(ids, func(m *relayMessage) { m.rolledBack = true })
			err = ch.TxRollback()
		} else if err = ch.TxCommit(); err == nil {
			a.relay.update(ids, func(m *relayMessage) { m.committed = true })
		}
	}
}

// forward acks before it publishes, so only the commit orders the two.
func forward(ctx context.Context, ch *amqp.Channel, rng *rand.Rand) {
	if ch.Qos(1, 0, false) != nil || ch.Tx() != nil {
		return
	}
	deliveries, err := ch.Consume(relaySource, "", false, false, false, false, nil)
	if err != nil {
		return
	}
	for d := range deliveries {
		copied := amqp.Publishing{MessageId: d.MessageId, Body: d.Body}
		if d.Ack(false) != nil || !testbed.Sleep(ctx, time.Duration(rng.Int64N(int64(2*relayPace)))) ||
			ch.Publish("", relayTarget, false, false, copied) != nil || ch.TxCommit() != nil {
			return
		}
	}
}

func (a *amqpLoad) collect(ch *amqp.Channel) {
	deliveries, err := ch.Consume(relayTarget, "", false, false, false, false, nil)
	if err != nil {
		return
	}
	for d := range deliveries {
		id, err := strconv.Atoi(d.MessageId)
		if err != nil || !bytes.Equal(d.Body, amqpMessageOf(id).Body) {
			a.r.wrong("AMQP: queue %s delivered a message that was never sent: id %q", relayTarget, d.MessageId)
			return
		}
		a.relay.update([]int{id}, func(m *relayMessage) {
			m.arrived, m.dropped = true, m.dropped || d.Headers["x-first-death-reason"] == "maxlen"
		})
		_ = d.Ack(false) // if the channel has ended, the message is delivered again
	}
}
