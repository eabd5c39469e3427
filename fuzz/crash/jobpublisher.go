package main

import (
	"context"
	"math/rand/v2"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"weida/fuzz/testbed"
)

// jobPublisher publishes jobs on a channel, and records their answers.
type jobPublisher struct {
	ch     *amqp.Channel
	ledger *jobLedger
}

// newPublisher turns on the confirms of a channel, and records its returns until it ends.
func (l *jobLoad) newPublisher(ch *amqp.Channel) (jobPublisher, error) {
	returns := ch.NotifyReturn(make(chan amqp.Return))
	l.workers.Go(func() {
		for back := range returns {
			err := l.ledger.Find(back.MessageId, func(j *job) error {
				j.State.returned = true
				return nil
			})
			if err != nil {
				l.r.wrong("jobs: a return: %v", err)
			}
		}
	})
	return jobPublisher{ch, &l.ledger}, ch.Confirm(false)
}

// publish sends a new job. await waits for its answer, records it, and reports whether it is a confirm.
func (p jobPublisher) publish(path *jobPath, key string, mandatory bool, failed amqp.Table) (
	id int, await func(context.Context) bool,
) {
	id = p.ledger.add(path)
	answer, err := p.ch.PublishWithDeferredConfirm(jobExchange, key, mandatory, false, jobMessage(id, path, failed))
	return id, func(ctx context.Context) bool {
		if err != nil {
			return false
		}
		confirmed, err := answer.WaitContext(ctx)
		nacked := !confirmed && err == nil && !p.ch.IsClosed() // the end of a channel looks like a nack too
		p.ledger.Update(id, func(j *job) {
			j.Confirmed = confirmed
			j.State.nacked = nacked
		})
		return confirmed
	}
}

// produce publishes jobs of random paths until the channel or ctx ends.
func (l *jobLoad) produce(ctx context.Context, ch *amqp.Channel, rng *rand.Rand) {
	p, err := l.newPublisher(ch)
	if err != nil {
		return
	}
	pace := time.Second * time.Duration(jobShare*l.r.o.nodes) / time.Duration(l.r.o.rate)
	paced(ctx, pace, rng, func() func() bool {
		if ch.IsClosed() {
			return nil
		}
		path := publishedPaths[rng.IntN(len(publishedPaths))]
		_, await := p.publish(path, path.queue, rng.IntN(2) == 0, nil)
		return func() bool { return await(ctx) }
	})
}

// The counters of a process for the messages that reach no queue.
const (
	droppedMetric  = "weida_amqp_unroutable_dropped_total"
	stoppedMetric  = "weida_routed_stopped_total"
	outdatedMetric = "weida_routed_outdated_total"
)

// produceChanging publishes batches with changingKey until the channel or ctx ends. It reads the node's counters before
// and after each batch. A new process counts from zero, so a reading is used only if the channel answers after it: the
// channel's process has then served both readings.
func (l *jobLoad) produceChanging(ctx context.Context, ch *amqp.Channel, s *node) {
	p, err := l.newPublisher(ch)
	if err != nil {
		return
	}
	before, err := testbed.Metrics(ctx, s.API)
	for err == nil && testbed.Sleep(ctx, 250*time.Millisecond) {
		var b jobBatch
		confirmed := 0
		for _, mandatory := range []bool{false, true} {
			id, await := p.publish(changingPath, changingKey, mandatory, nil)
			if b.ids = append(b.ids, id); await(ctx) {
				confirmed++
			}
		}
		after, err := testbed.Metrics(ctx, s.API)
		if err != nil || ch.Qos(0, 0, false) != nil {
			return
		}
		b.dropped = int(after[droppedMetric] - before[droppedMetric])
		b.stopped = int(after[stoppedMetric] - before[stoppedMetric])
		b.outdated = int(after[outdatedMetric] - before[outdatedMetric])
		l.ledger.addBatch(b)
		before = after
		switch {
		case confirmed == len(b.ids) && b.dropped == 0:
			l.bindings.observed.Store(int32(bindingRoutes))
		case confirmed == 0 && b.stopped == len(b.ids):
			l.bindings.observed.Store(int32(bindingStopped))
		case confirmed == len(b.ids):
			l.bindings.observed.Store(int32(bindingMissing))
		}
	}
}
