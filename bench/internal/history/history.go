package main

import (
	"context"
	"errors"
	"slices"

	"weida/bench/internal/load"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/internal/testbed"
	"weida/internal/testbed/rabbitmq"
)

// historyBench is `bench history`.
type historyBench struct {
	what, rivals []string
	scale        float64
	transfer     sizeFlag
	volume       volumeFlags // only for beside
}

var historyOrder = []string{"size", "segments", "publish", "read", "beside", "replica", "disk"}

// Declare implements runner.Benchmark.
func (o *historyBench) Declare(f *flags) {
	f.describe("history", "Streams, beside those of JetStream and RabbitMQ")
	f.cmd.Long = `Measures a stream with three replicas, and bodies of 128 to 384 bytes.

  size      the live heap and a restart, with 2 and with 20 million messages
  segments  opening a log of 5,000 segments
  publish   a million messages into a full stream, and into a plain queue
  read      two million messages, by one reader and by ten
  beside    another queue's latency beside ten cold readers, an install and a purge
  replica   a new replica of 10 GiB, and one that is killed halfway
  disk      the disk use of a stream that keeps 1 GiB`
	f.someOf(&o.what, "what", historyOrder, "the cases")
	f.StringSliceVar(&o.rivals, "rival", nil, "nats, rabbitmq or both")
	f.factor(&o.scale, "scale", 1, "factor for the numbers of messages, bytes and segments")
	f.Var(&o.transfer, "transfer", "transferBytesPerSecond of the nodes, such as 1GiB, in place of their default")
	f.runs(3, "runs of publish, read and beside, and restarts in size and segments")
	o.volume.declare(f, 0)
	f.gate("")
	f.want("what", "only beside with --volume-requests",
		func() bool { return o.volume.requests == 0 || slices.Equal(o.what, []string{"beside"}) })
	f.want("rival", "some of nats, rabbitmq", func() bool { return allKnown(o.rivals, []string{"nats", rabbitName}) })
	f.check(func() (err error) {
		if slices.Contains(o.rivals, rabbitName) {
			_, err = rabbitmq.Find()
		}
		return err
	})
}

// Measure implements runner.Benchmark.
func (o *historyBench) Measure(ctx context.Context, r *run) error {
	if slices.Contains(o.rivals, "nats") {
		if err := r.buildNATS(ctx); err != nil {
			return err
		}
	}
	what, err := choose("what", o.what, historyOrder...)
	r.failure = r.each(ctx, what, scenarios{ // the cases before a failure are still reported
		"size": o.size, "segments": o.segments, "publish": o.publish, "read": o.read, "beside": o.beside,
		"replica": o.replica, "disk": o.disk,
	})
	return err
}

func (o *historyBench) scaled(n int) int { return max(int(float64(n)*o.scale), load.StreamReaders) }

// streamSpec describes a cluster with a stream that keeps limit bytes, or all for 0, and with a plain queue.
func (o *historyBench) streamSpec(limit int64) clusterSpec {
	return clusterSpec{
		queues: 2, replicas: load.Nodes, stream: &control.HistoryLimits{Bytes: uint64(limit)},
		configure: setting("transferBytesPerSecond", int64(o.transfer)),
	}
}

// weidaStream is the first queue as a load.Stream.
type weidaStream struct {
	client   *client.Client
	producer *client.Producer
	sent     int
}

// withStream calls f with a new connection and producer.
func (n *cluster) withStream(ctx context.Context, f func(*weidaStream) error) error {
	c, err := n.Dial(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	p, err := c.Producer(ctx, queueName(0), client.ProducerOptions{Want: wantOf(load.Nodes), ID: "bench"})
	if err != nil {
		return err
	}
	return errors.Join(f(&weidaStream{client: c, producer: p}), p.Close(ctx))
}

func (n *cluster) fillStream(ctx context.Context, messages int) error {
	return n.withStream(ctx, func(s *weidaStream) error { return load.Fill(ctx, s, messages) })
}

// Send implements load.Stream. It precedes every 100th message by a repeat, which is not counted.
func (s *weidaStream) Send(ctx context.Context, body []byte, done func(error)) error {
	if s.sent++; s.sent%100 == 0 {
		repeat := client.Message{Bytes: make([]byte, load.StreamBody), IdempotencyKey: "repeat"}
		if err := s.producer.Send(ctx, repeat, func(client.Result) {}); err != nil {
			return err
		}
	}
	return s.producer.Send(ctx, client.Message{Bytes: body}, func(r client.Result) {
		done(testbed.CheckResult(r, wantOf(load.Nodes)))
	})
}

// Read implements load.Stream.
func (s *weidaStream) Read(ctx context.Context, offset, count int) error {
	from := wire.Start{Kind: wire.StartOffset, Value: uint64(offset)}
	reader, err := s.client.Read(ctx, queueName(0), client.ReadOptions{From: from})
	if err != nil {
		return err
	}
	defer reader.Close()
	for i := 0; i < count && err == nil; i++ {
		_, err = reader.Next(ctx) // a gap is an error
	}
	return err
}
