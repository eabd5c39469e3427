//go:build system

package interop

import (
	"context"
	"errors"
	"fmt"
	"io"
	"testing"
	"time"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/fuzz/testbed/usage"
)

// rateBesideBareClient logs a connector's rate, the rate of each of its two ends alone, and its share of the slower
// end. Every queue is flushed and has one replica. A first pass warms both servers up, and is not logged.
//
// Without WEIDA_TIER=long it does nothing, so call it from a test that checks something else, and not in parallel with
// others.
func rateBesideBareClient(t *testing.T, sys system, d direction) {
	if !long {
		return
	}
	r, list := newRig(t, 1), numbered(0, messageCount())
	var remote, queue, connector speed
	for range 2 {
		remote, queue, connector = r.bareClientSpeed(sys, d, list), r.goClientSpeed(d, list), r.connectorSpeed(sys, d, list)
	}
	t.Logf("%s %s: %.0f messages/s; bare client: %.0f; Go client: %.0f; share of the slower end: %.2f",
		sys.Spec(d, "").Protocol, d, connector.rate, remote.rate, queue.rate, connector.rate/min(remote.rate, queue.rate))
	t.Logf("CPU time of the node per message: %v with the connector, %v with the Go client (%d messages of %d bytes)",
		connector.nodeCPU, queue.nodeCPU, len(list), bodySize)
}

// speed is the result of one measurement.
type speed struct {
	rate    float64       // messages a second
	nodeCPU time.Duration // of n1, per message
}

// stopwatch starts a measurement. The returned function ends it after n messages.
func (r *rig) stopwatch() (stop func(n int) speed) {
	cpu := func() time.Duration {
		p, err := usage.Of(r.Nodes[0].Pid())
		if err != nil {
			r.t.Error(err)
		}
		return p.CPU
	}
	cpuBefore, began := cpu(), time.Now()
	return func(n int) speed {
		return speed{rate: float64(n) / time.Since(began).Seconds(), nodeCPU: (cpu() - cpuBefore) / time.Duration(n)}
	}
}

// bareClientSpeed measures the other broker's end alone. A consumer's time begins with its first message.
func (r *rig) bareClientSpeed(sys system, d direction, list []message) (s speed) {
	name := uniqueName("bare")
	r.step("create "+name, func(ctx context.Context) error { return sys.Create(ctx, name) })
	stop := r.stopwatch()
	r.step("bare publish", func(ctx context.Context) error { return sys.Publish(ctx, name, list) })
	if d == sink {
		return stop(len(list))
	}
	got := 0
	r.step("bare consume", func(ctx context.Context) error {
		return sys.Consume(ctx, name, func(message) bool {
			switch got++; got {
			case 1:
				stop = r.stopwatch()
			case len(list):
				s = stop(len(list) - 1)
			}
			return got < len(list)
		})
	})
	return s
}

// goClientSpeed measures weida's end alone. The Go client has its default window and credit. It publishes with the
// evidence of a source, or reads and accepts as a sink does.
func (r *rig) goClientSpeed(d direction, list []message) (s speed) {
	queue := uniqueName("alone")
	r.createQueue(queue, control.QueueSpec{})
	r.step("publish with the Go client", func(ctx context.Context) error {
		p, err := r.client.Producer(ctx, queue, client.ProducerOptions{Want: wire.Stored(wire.Flushed), ID: queue})
		if err != nil {
			return err
		}
		stop := r.stopwatch()
		for i := 0; i < len(list) && err == nil; i++ {
			err = p.Send(ctx, client.Message{Bytes: list[i].Body}, func(res client.Result) {
				if res.Outcome != client.OK {
					r.t.Errorf("publish to %s: %+v", queue, res)
				}
			})
		}
		err = errors.Join(err, p.Flush(ctx))
		s = stop(len(list))
		return errors.Join(err, p.Close(ctx))
	})
	if d == source {
		return s
	}
	r.step("consume with the Go client", func(ctx context.Context) error {
		k, err := r.client.Consumer(ctx, queue, client.ConsumerOptions{Subscription: queue, Limit: uint64(len(list))})
		if err != nil {
			return err
		}
		defer k.Close()
		stop := r.stopwatch()
		for m, err := range k.Deliveries(ctx) {
			if err == nil {
				_, err = io.Copy(io.Discard, m.Body())
			}
			if err == nil {
				err = m.Accept(ctx)
			}
			if err != nil {
				return err
			}
		}
		stale, err := k.Flush(ctx)
		s = stop(len(list))
		if len(stale) > 0 {
			return fmt.Errorf("%d accepts had no effect", len(stale))
		}
		return errors.Join(err, ctx.Err())
	})
	return s
}

// connectorSpeed measures a connector that finds the messages waiting. Its time begins when the first ones have moved.
func (r *rig) connectorSpeed(sys system, d direction, list []message) speed {
	f := r.newFlow(sys, d)
	f.create(control.QueueSpec{})
	f.feed(list)
	f.apply()
	r.poll(5*time.Millisecond, "the first message has moved", f.hasMoved(1))
	before, stop := f.movedNow(), r.stopwatch()
	if before > len(list)/2 {
		r.t.Fatalf("%d of %d messages moved before the measurement began", before, len(list))
	}
	// Each request costs the node and this process about a millisecond, and hasMoved would make two.
	r.poll(25*time.Millisecond, "all messages have moved", func() error {
		moved, err := f.moved()
		if err == nil && moved < len(list) {
			err = fmt.Errorf("%d have moved", moved)
		}
		return err
	})
	s := stop(len(list) - before)
	f.arrived(len(list))
	r.command("delete", "connector", f.name)
	return s
}
