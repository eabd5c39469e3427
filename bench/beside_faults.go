package main

import (
	"bytes"
	"context"
	"sync/atomic"
	"time"

	"weida/bench/internal/load"
	"weida/broker/client"
)

// fault is a disturbance of the other queue. That queue's traffic is the same in all phases, so that phases differ only
// by the fault.
type fault interface {
	start(ctx context.Context) error           // starts the other queue's traffic, which lasts until ctx ends
	apply(ctx context.Context, pair int) error // applies the fault for one phase
	awaitRecovery(ctx context.Context) error   // waits until the fault's effects have passed
}

func newFault(b *besideRun) fault {
	switch b.o.what {
	case "damaged":
		return &damaged{noFault: noFault{besideRun: b}}
	case "failing":
		return &failing{noFault{besideRun: b}}
	case "stalled":
		return &stalled{noFault{besideRun: b}}
	case "polled":
		return &polled{noFault: noFault{besideRun: b}}
	case "searched":
		return &searched{noFault{besideRun: b}}
	case "large":
		return &large{noFault: noFault{besideRun: b}}
	}
	return &noFault{besideRun: b}
}

// noFault publishes one message per trafficEvery to each of the other queues, and leaves them healthy. The other faults
// embed it.
type noFault struct {
	*besideRun
	confirmed atomic.Int64 // messages of the traffic
}

const trafficEvery = 10 * time.Millisecond

// marker returns bytes that occur in every message of the queue and nowhere else.
func marker(queue string) []byte { return []byte("a message of the faulty queue " + queue) }

func (t *noFault) start(ctx context.Context) error {
	for i := 1; i < t.nodes.spec.queues; i++ {
		t.background.Go(func() { t.publish(ctx, queueName(i)) })
	}
	return nil
}

func (t *noFault) apply(ctx context.Context, _ int) error { return load.Pause(ctx, t.o.phase) }

func (t *noFault) awaitRecovery(context.Context) error { return nil }

// publish publishes until ctx ends. It ignores failures, and replaces the producer when it fails.
func (t *noFault) publish(ctx context.Context, queue string) {
	body := bytes.Repeat(marker(queue), 8)
	done := func(r client.Result) {
		if r.Outcome == client.OK {
			t.confirmed.Add(1)
		}
	}
	for ctx.Err() == nil {
		p, err := t.other.Producer(ctx, queue, client.ProducerOptions{Want: wantOf(t.o.replicas), Patience: -1})
		for err == nil {
			if err = load.Pause(ctx, trafficEvery); err == nil {
				err = p.Send(ctx, client.Message{Bytes: body}, done)
			}
		}
		if p != nil {
			closing, cancel := context.WithTimeout(context.WithoutCancel(ctx), 100*time.Millisecond)
			_ = p.Close(closing) // errors are expected during a fault
			cancel()
		}
		_ = load.Pause(ctx, trafficEvery) // ends with ctx, as the loop does
	}
}
