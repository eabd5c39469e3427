package main

import (
	"context"
	"fmt"
	"io"
	"iter"
	"math/rand/v2"
	"slices"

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

// consumeBody reads one body of the given size and accepts the message.
func consumeBody(ctx context.Context, c *client.Client, queue string, size int64) error {
	return consumeAll(ctx, ctx, c, queue, client.ConsumerOptions{Limit: 1}, size, func() {})
}

// consumeAll runs settleAll on a new consumer until taking or the consumer ends, and then confirmSettles.
func consumeAll(ctx, taking context.Context, c *client.Client, queue string, o client.ConsumerOptions, size int64,
	settled func(),
) error {
	k, err := c.Consumer(ctx, queue, o)
	if err != nil {
		return err
	}
	defer k.Close()
	if err := settleAll(taking, k, size, settled); err != nil {
		return err
	}
	return confirmSettles(ctx, k)
}

// confirmSettles waits until the node has stored a consumer's settles. It fails if one had no effect.
func confirmSettles(ctx context.Context, k *client.Consumer) error {
	stale, err := k.Flush(ctx)
	if err == nil && len(stale) > 0 {
		err = fmt.Errorf("%s had no effect: %w", plural(len(stale), "settle"), stale[0].Err)
	}
	return err
}

// settleAll reads and accepts each delivery, and then calls settled. Every body must have the given size. The client
// checks it against its digest.
func settleAll(ctx context.Context, k *client.Consumer, size int64, settled func()) error {
	for d, err := range k.Deliveries(ctx) {
		if err != nil {
			return err
		}
		n, err := io.Copy(io.Discard, d.Body())
		if err != nil {
			return err
		}
		if n != size && size != anySize {
			return fmt.Errorf("a body has %d bytes, want %d", n, size)
		}
		if err := d.Accept(ctx); err != nil {
			return err
		}
		settled()
	}
	return nil
}
