package main

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"weida/fuzz/internal/ledger"
	"weida/fuzz/testbed"
)

// jobHoldMax is how long a worker may keep a job, so that faults meet open deliveries.
const jobHoldMax = 200 * time.Millisecond

// work consumes from a queue until the channel ends, or a job makes the worker die with all that it holds.
func (l *jobLoad) work(ctx context.Context, ch *amqp.Channel, queue string, rng *rand.Rand) {
	p, err := l.newPublisher(ch)
	if err != nil {
		return
	}
	var handlers sync.WaitGroup
	defer handlers.Wait()
	ctx, die := context.WithCancel(ctx)
	defer die()
	for d := range deliveries(ch, queue, amqpWindow) {
		var id int
		var path *jobPath
		var first bool
		err := l.ledger.Deliver(queue, d.MessageId, ledger.Delivery{}, func(j *job) error {
			id, path, first = j.Number, j.State.path, j.Delivered() == 1
			return checkJob(id, path, &d)
		})
		if err != nil {
			l.r.wrong("jobs: queue %s: %v", queue, err)
			_ = d.Ack(false) // it must not keep the queue from draining
			continue
		}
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
	record := func(f fate) { p.ledger.Update(id, func(j *job) { j.State.settled[queue] = f }) }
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
