package main

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"sync"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"weida/broker/control"
	"weida/fuzz/internal/ledger"
	"weida/fuzz/testbed"
)

// Producers publish to relaySource in transactions. Workers move its messages to relayTarget, each with a publish and
// an ack in one transaction. They are too slow for the source's maximum length, so it also drops messages, which reach
// the target as dead letters. Every committed message must arrive, and none that was rolled back.
const (
	relaySource, relayTarget = "relay-source", "relay-target"
	relayLength              = 3
	relayPace                = 100 * time.Millisecond
)

// relayState says whether a message of the relay has reached the target as a dead letter.
type relayState struct{ dropped bool }

type relayMessage = ledger.Message[relayState]

// checkRelay adds the relay to a report, after the clients have stopped.
func (a *amqpLoad) checkRelay(report *amqpReport) {
	_, report.committed = a.relay.Totals()
	report.dropped = a.relay.Count(func(m *relayMessage) bool { return m.State.dropped })
	for _, err := range a.relay.Check(a.ledger.drained) {
		report.violations = append(report.violations, fmt.Errorf("relay: %w", err))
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

// startRelay starts a node's producer, which ends with ctx, and its worker and its consumer.
func (a *amqpLoad) startRelay(ctx context.Context, s *node, work *sync.WaitGroup) {
	producing, working := a.r.newOperator(6200+uint64(s.index)).rng, a.r.newOperator(6300+uint64(s.index)).rng
	work.Go(func() { a.reconnect(ctx, s, func(ch *amqp.Channel) { a.commitBatches(ctx, ch, producing) }) })
	a.addWorker(s, func(ch *amqp.Channel) { forward(a.working, ch, working) })
	a.addWorker(s, a.collect)
}

func (a *amqpLoad) commitBatches(ctx context.Context, ch *amqp.Channel, rng *rand.Rand) {
	for err := ch.Tx(); err == nil && testbed.Sleep(ctx, 2*relayPace); {
		ids := make([]int, 1+rng.IntN(5))
		for i := range ids {
			ids[i] = a.relay.Add(relayState{})
			if ch.Publish("", relaySource, false, false, amqpMessageOf(ids[i])) != nil {
				return
			}
		}
		if rng.IntN(5) == 0 {
			for _, id := range ids {
				a.relay.Update(id, func(m *relayMessage) { m.RolledBack = true })
			}
			err = ch.TxRollback()
		} else if err = ch.TxCommit(); err == nil {
			for _, id := range ids {
				a.relay.Confirm(id, relayTarget)
			}
		}
	}
}

// forward acks before it publishes, so only the commit orders the two.
func forward(ctx context.Context, ch *amqp.Channel, rng *rand.Rand) {
	if ch.Tx() != nil {
		return
	}
	for d := range deliveries(ch, relaySource, 1) {
		copied := amqp.Publishing{MessageId: d.MessageId, Body: d.Body}
		if d.Ack(false) != nil || !testbed.Sleep(ctx, time.Duration(rng.Int64N(int64(2*relayPace)))) ||
			ch.Publish("", relayTarget, false, false, copied) != nil || ch.TxCommit() != nil {
			return
		}
	}
}

func (a *amqpLoad) collect(ch *amqp.Channel) {
	for d := range deliveries(ch, relayTarget, 0) {
		err := a.relay.Deliver(relayTarget, d.MessageId, ledger.Delivery{}, func(m *relayMessage) error {
			m.State.dropped = m.State.dropped || d.Headers["x-first-death-reason"] == "maxlen"
			return checkBody(m.Number, d.Body)
		})
		if err != nil {
			a.r.wrong("AMQP: queue %s: %v", relayTarget, err)
			return
		}
		_ = d.Ack(false) // if the channel has ended, the message is delivered again
	}
}
