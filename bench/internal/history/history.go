// Package history is `bench history`, which measures streams.
//
// 1,024 messages are in flight. weida's Go client adds 1 % of repeats, which no rate counts.
//
//   - size: Each size has a cluster. It reports the largest live heap of a node, and the time from the start of a
//     killed node until its replica has applied what it had. It needs 27 GB of disk.
//   - segments: The log is opened without a clean stop and with a cold page cache, and its bodies are retained. Each
//     segment has 1,999 empty bodies in two runs.
//   - publish: The stream is at its limit of 128 MB, and the queue has no consumers. JetStream flushes always.
//   - read: The ten readers take a tenth each. JetStream has ordered consumers.
//   - beside: Another queue gets a message every 10 ms. Its latency alone is compared with that during ten weida read
//     of five million cold messages, the install of a new replica, and the removal of the files after a purge. A second
//     cluster does the same without the other queue.
//   - replica: A node starts without its replica. On a second cluster it is killed halfway, and the bodies that it
//     lacks are counted before and after. JetStream does not flush here. It needs 57 GB of disk.
//   - disk: A stream with bytes: 1Gi gets four times that. The nodes' files are measured every 100 ms.
//
// publish and read give the medians of --runs, in which the brokers take turns on new clusters. RabbitMQ's streams do
// not flush, so they are compared with a written stream, both over AMQP 0-9-1.
package history

import (
	"context"
	"errors"
	"slices"

	"weida/bench/internal/cluster"
	"weida/bench/internal/drivers"
	"weida/bench/internal/load"
	"weida/bench/internal/report"
	"weida/bench/internal/runner"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/fuzz/testbed"
	"weida/fuzz/testbed/rabbitmq"
)

// Bench holds the flags of the command.
type Bench struct {
	what, rivals []string
	scale        float64
	transfer     report.SizeFlag
	volume       runner.VolumeFlags // only for beside
}

var historyOrder = []string{"size", "segments", "publish", "read", "beside", "replica", "disk"}

// Declare implements runner.Benchmark.
func (o *Bench) Declare(f *runner.Flags) {
	f.Describe("history", "Streams, beside those of JetStream and RabbitMQ")
	f.Cmd.Long = `Measures a stream with three replicas, and bodies of 128 to 384 bytes.

  size      the live heap and a restart, with 2 and with 20 million messages
  segments  opening a log of 5,000 segments
  publish   a million messages into a full stream, and into a plain queue
  read      two million messages, by one reader and by ten
  beside    another queue's latency beside ten cold readers, an install and a purge
  replica   a new replica of 10 GiB, and one that is killed halfway
  disk      the disk use of a stream that keeps 1 GiB`
	f.SomeOf(&o.what, "what", historyOrder, "the cases")
	f.StringSliceVar(&o.rivals, "rival", nil, "nats, rabbitmq or both")
	f.Factor(&o.scale, "scale", 1, "factor for the numbers of messages, bytes and segments")
	f.Var(&o.transfer, "transfer", "transferBytesPerSecond of the nodes, such as 1GiB, in place of their default")
	f.Runs(3, "runs of publish, read and beside, and restarts in size and segments")
	o.volume.Declare(f, 0)
	f.Gate("")
	f.Want("what", "only beside with --volume-requests",
		func() bool { return o.volume.Requests == 0 || slices.Equal(o.what, []string{"beside"}) })
	f.Want("rival", "some of nats, rabbitmq", func() bool {
		return runner.AllKnown(o.rivals, []string{"nats", drivers.RabbitName})
	})
	f.Check(func() (err error) {
		if slices.Contains(o.rivals, drivers.RabbitName) {
			_, err = rabbitmq.Find()
		}
		return err
	})
}

// Measure implements runner.Benchmark.
func (o *Bench) Measure(ctx context.Context, r *runner.Run) error {
	if slices.Contains(o.rivals, "nats") {
		if err := r.BuildNATS(ctx); err != nil {
			return err
		}
	}
	what, err := runner.Choose("what", o.what, historyOrder...)
	r.Failure = r.Each(ctx, what, runner.Scenarios{ // the cases before a failure are still reported
		"size": o.size, "segments": o.segments, "publish": o.publish, "read": o.read, "beside": o.beside,
		"replica": o.replica, "disk": o.disk,
	})
	return err
}

func (o *Bench) scaled(n int) int { return max(int(float64(n)*o.scale), load.StreamReaders) }

// streamSpec describes a cluster with a stream that keeps limit bytes, or all for 0, and with a plain queue.
func (o *Bench) streamSpec(limit int64) cluster.Spec {
	return cluster.Spec{
		Queues: 2, Replicas: load.Nodes, Stream: &control.HistoryLimits{Bytes: uint64(limit)},
		Configure: cluster.Setting("transferBytesPerSecond", int64(o.transfer)),
	}
}

// weidaStream is the first queue as a load.Stream.
type weidaStream struct {
	client   *client.Client
	producer *client.Producer
	sent     int
}

// withStream calls f with a new connection and producer.
func withStream(ctx context.Context, n *cluster.Cluster, f func(*weidaStream) error) error {
	c, err := n.Dial(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	p, err := c.Producer(ctx, cluster.QueueName(0), client.ProducerOptions{Want: cluster.WantOf(load.Nodes), ID: "bench"})
	if err != nil {
		return err
	}
	return errors.Join(f(&weidaStream{client: c, producer: p}), p.Close(ctx))
}

func fillStream(ctx context.Context, n *cluster.Cluster, messages int) error {
	return withStream(ctx, n, func(s *weidaStream) error { return load.Fill(ctx, s, messages) })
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
		done(testbed.CheckResult(r, cluster.WantOf(load.Nodes)))
	})
}

// Read implements load.Stream.
func (s *weidaStream) Read(ctx context.Context, offset, count int) error {
	from := wire.Start{Kind: wire.StartOffset, Value: uint64(offset)}
	reader, err := s.client.Read(ctx, cluster.QueueName(0), client.ReadOptions{From: from})
	if err != nil {
		return err
	}
	defer reader.Close()
	for i := 0; i < count && err == nil; i++ {
		_, err = reader.Next(ctx) // a gap is an error
	}
	return err
}
