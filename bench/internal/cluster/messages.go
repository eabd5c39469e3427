package main

import (
	"context"
	"fmt"
	"io"
	"iter"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"weida/bench/internal/load"
	"weida/broker/client"
	"weida/broker/wire"
	"weida/internal/testbed"
)

// wantOf returns the evidence that a message is flushed, on a majority if there are several replicas.
func wantOf(replicas int) wire.Want {
	if replicas > 1 {
		return wire.Want(wire.Replicated(2, wire.Flushed))
	}
	return wire.Want(wire.Stored(wire.Flushed))
}

// fill publishes to the first queue.
func (n *cluster) fill(ctx context.Context, list iter.Seq[client.Message]) error {
	return n.Fill(ctx, queueName(0), wantOf(n.spec.replicas), list)
}

// smallMessages yields count messages of smallBody bytes.
func smallMessages(count int) iter.Seq[client.Message] {
	return testbed.Repeated(count, new(load.Bodies).Next(smallBody))
}

// mixedMessages yields count messages whose sizes are spread evenly from least to most bytes.
func mixedMessages(count, least, most int) iter.Seq[client.Message] {
	return func(yield func(client.Message) bool) {
		body, rng := new(load.Bodies).Next(most), rand.New(rand.NewPCG(1, 1))
		for range count {
			if !yield(client.Message{Bytes: body[:least+rng.IntN(most-least+1)]}) {
				return
			}
		}
	}
}

// anySize stands for the size of bodies that differ.
const anySize = -1

// streamed returns a message whose body is read from bodies while it is sent.
func streamed(bodies *load.Bodies, size int64) client.Message {
	return client.Message{Body: io.LimitReader(bodies, size), Length: size}
}

// publishBody publishes one incompressible body and waits until it has the evidence of wantOf.
func publishBody(ctx context.Context, c *client.Client, queue string, size int64, replicas int) error {
	one := slices.Values([]client.Message{streamed(new(load.Bodies), size)})
	return testbed.PublishAll(ctx, c, queue, wantOf(replicas), one)
}

// consumption describes a consumer that accepts what it gets.
type consumption struct {
	queue   string
	options client.ConsumerOptions
	check   func(*client.Delivery) error // precedes each accept
	settled func()                       // follows each accept; optional
}

// take returns the consumption of count messages, whose bodies must have the given size.
func take(queue string, count int, size int64) consumption {
	return consumption{queue: queue, options: client.ConsumerOptions{Limit: uint64(count)}, check: bodyOf(size)}
}

// drainOf returns the consumption of count small messages of any size, with ample credit.
func drainOf(queue string, count int) consumption {
	u := take(queue, count, anySize)
	u.options.Credit = 2048
	return u
}

// run runs settleAll on a new consumer until taking or the consumer ends, and then confirmSettles.
func (u consumption) run(ctx, taking context.Context, c *client.Client) error {
	k, err := c.Consumer(ctx, u.queue, u.options)
	if err != nil {
		return err
	}
	defer k.Close()
	if err := settleAll(taking, k, u.check, u.settled); err != nil {
		return err
	}
	return confirmSettles(ctx, k)
}

// consume runs a consumption on a connection of its own.
func (n *cluster) consume(ctx, taking context.Context, u consumption) error {
	c, err := n.Dial(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	return u.run(ctx, taking, c)
}

// confirmSettles waits until the node has stored a consumer's settles. It fails if one had no effect.
func confirmSettles(ctx context.Context, k *client.Consumer) error {
	stale, err := k.Flush(ctx)
	if err == nil && len(stale) > 0 {
		err = fmt.Errorf("%s had no effect: %w", plural(len(stale), "settle"), stale[0].Err)
	}
	return err
}

// settleAll checks and accepts each delivery, and then calls settled unless that is nil.
func settleAll(ctx context.Context, k *client.Consumer, check func(*client.Delivery) error, settled func()) error {
	for d, err := range k.Deliveries(ctx) {
		if err != nil {
			return err
		}
		if err := check(d); err != nil {
			return err
		}
		if err := d.Accept(ctx); err != nil {
			return err
		}
		if settled != nil {
			settled()
		}
	}
	return nil
}

// bodyOf returns the check that reads a body of the given size. The client compares it with its digest.
func bodyOf(size int64) func(*client.Delivery) error {
	return func(d *client.Delivery) error {
		n, err := io.Copy(io.Discard, d.Body())
		if err == nil && n != size && size != anySize {
			err = fmt.Errorf("a body has %d bytes, want %d", n, size)
		}
		return err
	}
}

// publishChecked publishes a message to a queue with three replicas, and checks its evidence.
func publishChecked(ctx context.Context, p *client.Producer, m client.Message) error {
	r, err := p.Publish(ctx, m)
	if err != nil {
		return err
	}
	return testbed.CheckResult(r, wantOf(load.Nodes))
}

// smallBody is the size of a body whose size does not matter.
const smallBody = 256

// The bodies that a replica catches up on have 500 bytes on average.
const catchUpBodyMin, catchUpBodyMax = 100, 900

// pacedMessages yields rate messages a second until ctx ends.
func pacedMessages(ctx context.Context, rate float64) iter.Seq[client.Message] {
	return func(yield func(client.Message) bool) {
		sent, began := 0.0, time.Now()
		for m := range mixedMessages(math.MaxInt, catchUpBodyMin, catchUpBodyMax) {
			for sent >= rate*time.Since(began).Seconds() && ctx.Err() == nil {
				time.Sleep(5 * time.Millisecond)
			}
			if sent++; ctx.Err() != nil || !yield(m) {
				return
			}
		}
	}
}
