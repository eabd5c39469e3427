package cluster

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
	"weida/bench/internal/report"
	"weida/broker/client"
	"weida/broker/wire"
	"weida/fuzz/testbed"
)

// WantOf returns the evidence that a message is flushed, on a majority if there are several replicas.
func WantOf(replicas int) wire.Want {
	if replicas > 1 {
		return wire.Want(wire.Replicated(2, wire.Flushed))
	}
	return wire.Want(wire.Stored(wire.Flushed))
}

// FillFirst publishes to the first queue.
func (n *Cluster) FillFirst(ctx context.Context, list iter.Seq[client.Message]) error {
	return n.Fill(ctx, QueueName(0), WantOf(n.Spec.Replicas), list)
}

// SmallMessages yields count messages of SmallBody bytes.
func SmallMessages(count int) iter.Seq[client.Message] {
	return testbed.Repeated(count, new(load.Bodies).Next(SmallBody))
}

// MixedMessages yields count messages whose sizes are spread evenly from least to most bytes.
func MixedMessages(count, least, most int) iter.Seq[client.Message] {
	return func(yield func(client.Message) bool) {
		body, rng := new(load.Bodies).Next(most), rand.New(rand.NewPCG(1, 1))
		for range count {
			if !yield(client.Message{Bytes: body[:least+rng.IntN(most-least+1)]}) {
				return
			}
		}
	}
}

// AnySize stands for the size of bodies that differ.
const AnySize = -1

// Streamed returns a message whose body is read from bodies while it is sent.
func Streamed(bodies *load.Bodies, size int64) client.Message {
	return client.Message{Body: io.LimitReader(bodies, size), Length: size}
}

// PublishBody publishes one incompressible body and waits until it has the evidence of WantOf.
func PublishBody(ctx context.Context, c *client.Client, queue string, size int64, replicas int) error {
	one := slices.Values([]client.Message{Streamed(new(load.Bodies), size)})
	return testbed.PublishAll(ctx, c, queue, WantOf(replicas), one)
}

// Consumption describes a consumer that accepts what it gets.
type Consumption struct {
	Queue   string
	Options client.ConsumerOptions
	Check   func(*client.Delivery) error // precedes each accept
	Settled func()                       // follows each accept; optional
}

// Take returns the consumption of count messages, whose bodies must have the given size.
func Take(queue string, count int, size int64) Consumption {
	return Consumption{Queue: queue, Options: client.ConsumerOptions{Limit: uint64(count)}, Check: BodyOf(size)}
}

// DrainOf returns the consumption of count small messages of any size, with ample credit.
func DrainOf(queue string, count int) Consumption {
	u := Take(queue, count, AnySize)
	u.Options.Credit = 2048
	return u
}

// Run runs SettleAll on a new consumer until taking or the consumer ends, and then ConfirmSettles.
func (u Consumption) Run(ctx, taking context.Context, c *client.Client) error {
	k, err := c.Consumer(ctx, u.Queue, u.Options)
	if err != nil {
		return err
	}
	defer k.Close()
	if err := SettleAll(taking, k, u.Check, u.Settled); err != nil {
		return err
	}
	return ConfirmSettles(ctx, k)
}

// Consume runs a consumption on a connection of its own.
func (n *Cluster) Consume(ctx, taking context.Context, u Consumption) error {
	c, err := n.Dial(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	return u.Run(ctx, taking, c)
}

// ConfirmSettles waits until the node has stored a consumer's settles. It fails if one had no effect.
func ConfirmSettles(ctx context.Context, k *client.Consumer) error {
	stale, err := k.Flush(ctx)
	if err == nil && len(stale) > 0 {
		err = fmt.Errorf("%s had no effect: %w", report.Plural(len(stale), "settle"), stale[0].Err)
	}
	return err
}

// SettleAll checks and accepts each delivery, and then calls settled unless that is nil.
func SettleAll(ctx context.Context, k *client.Consumer, check func(*client.Delivery) error, settled func()) error {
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

// BodyOf returns the check that reads a body of the given size. The client compares it with its digest.
func BodyOf(size int64) func(*client.Delivery) error {
	return func(d *client.Delivery) error {
		n, err := io.Copy(io.Discard, d.Body())
		if err == nil && n != size && size != AnySize {
			err = fmt.Errorf("a body has %d bytes, want %d", n, size)
		}
		return err
	}
}

// PublishChecked publishes a message to a queue with three replicas, and checks its evidence.
func PublishChecked(ctx context.Context, p *client.Producer, m client.Message) error {
	r, err := p.Publish(ctx, m)
	if err != nil {
		return err
	}
	return testbed.CheckResult(r, WantOf(load.Nodes))
}

// SmallBody is the size of a body whose size does not matter.
const SmallBody = 256

// The bodies that a replica catches up on have 500 bytes on average.
const MixedBodyMin, MixedBodyMax = 100, 900

// pacedMessages yields rate messages a second until ctx ends.
func pacedMessages(ctx context.Context, rate float64) iter.Seq[client.Message] {
	return func(yield func(client.Message) bool) {
		sent, began := 0.0, time.Now()
		for m := range MixedMessages(math.MaxInt, MixedBodyMin, MixedBodyMax) {
			for sent >= rate*time.Since(began).Seconds() && ctx.Err() == nil {
				time.Sleep(5 * time.Millisecond)
			}
			if sent++; ctx.Err() != nil || !yield(m) {
				return
			}
		}
	}
}
