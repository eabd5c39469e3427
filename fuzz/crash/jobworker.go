package main

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"weida/internal/testbed"
)

// jobHoldMax is how long a worker may keep a job, so that faults meet open deliveries.
const jobHoldMax = 200 * time.Millisecond

// work consumes from a queue until the channel ends, or a job makes the worker die with all that it holds.
func (l *jobLoad) work(ctx context.Context, ch *amqp.Channel, queue string, rng *rand.Rand) {
	p, err := l.newPublisher(ch)
	if err != nil || ch.Qos(amqpWindow, 0, false) != nil {
		return
	}
	deliveries, err := ch.Consume(queue, "", false, false, false, false, nil)
	if err != nil {
		return
	}
	var handlers sync.WaitGroup
	defer handlers.Wait()
	ctx, die := context.WithCancel(ctx)
	defer die()
	for d := range deliveries {
		id, path, err := l.ledger.find(d.MessageId)
		if err == nil {
			err = checkJob(id, path, &d)
		}
		if err != nil {
			l.r.wrong("jobs: queue %s: %v", queue, err)
			_ = d.Ack(false) // it must not keep the queue from draining
			continue
		}
		var first bool
		l.ledger.update(id, func(j *job) { first, j.delivered = !j.delivered, true })
		if first && path.action == dieOnce {
			return
		}
		hold := time.Duration(rng.Int64N(int64(jobHoldMax)))
		handlers.Go(func() {
			if testbed.Sleep(ctx, hold) {
				_ = p.settle(ctx, &d, queue, id, path, first) // if the channel has ended, the job is delivered again
			}
		})
	}
}

// settle does with a delivery from a queue what the job's path says. first means that the job had no other delivery.
func (p jobPublisher) settle(ctx context.Context, d *amqp.Delivery, queue string, id int, path *jobPath, first bool,
) error {
	record := func(f fate) { p.ledger.update(id, func(j *job) { j.settled[queue] = f }) }
	switch a := path.action; {
	case queue != path.queue: // it is a dead letter
	case a == requeueAlways, a == requeueOnce && first:
		return d.Nack(false, true)
	case a == reject:
		record(rejected)
		return d.Reject(false)
	case a == rejectInLoop && rejectsOf(d) < loopRejects:
		return d.Nack(false, false)
	case a == republish:
		if _, await := p.publish(tracePath, tracePath.queue, true, d.Headers); !await(ctx) {
			return d.Nack(false, true)
		}
	}
	record(handled)
	return d.Ack(false)
}
