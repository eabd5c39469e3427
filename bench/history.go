package main

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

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
	nats         sweepBroker // has a program if JetStream is a rival
}

var historyCases = map[string]func(*historyBench, context.Context, *run) error{
	"size": (*historyBench).size, "segments": (*historyBench).segments, "publish": (*historyBench).publish,
	"read": (*historyBench).read, "beside": (*historyBench).beside, "replica": (*historyBench).replica,
	"disk": (*historyBench).disk,
}

var historyOrder = []string{"size", "segments", "publish", "read", "beside", "replica", "disk"}

func (o *historyBench) command(r *run) *cobra.Command {
	c := &cobra.Command{
		Use: "history", Short: "Streams, beside those of JetStream and RabbitMQ",
		Long: `Measures a stream with three replicas, and bodies of 128 to 384 bytes.

  size      the live heap and a restart, with 2 and with 20 million messages
  segments  opening a log of 5,000 segments
  publish   a million messages into a full stream, and into a plain queue
  read      two million messages, by one reader and by ten
  beside    another queue's latency beside ten cold readers, an install and a purge
  replica   a new replica of 10 GiB, and one that is killed halfway
  disk      the disk use of a stream that keeps 1 GiB`,
	}
	f := c.Flags()
	f.StringSliceVar(&o.what, "what", historyOrder, "the cases")
	f.StringSliceVar(&o.rivals, "rival", nil, "nats, rabbitmq or both")
	f.Float64Var(&o.scale, "scale", 1, "factor for the numbers of messages, bytes and segments")
	f.Var(&o.transfer, "transfer", "transferBytesPerSecond of the nodes, such as 1GiB, in place of their default")
	f.IntVar(&r.Samples, "runs", 3, "runs of publish, read and beside, and restarts in size and segments")
	o.volume.add(c, 0)
	f.BoolVar(&r.gate, "gate", false, gateUsage)
	return c
}

func (o *historyBench) prepare(r *run) (err error) {
	if o.scale <= 0 || r.Samples < 1 {
		return errors.New("--scale and --runs must be positive")
	}
	if o.volume.requests > 0 && !slices.Equal(o.what, []string{"beside"}) {
		return errors.New("--volume-requests needs --what beside")
	}
	if err := o.volume.check(r.changed); err != nil {
		return err
	}
	r.Volume = o.volume.String()
	if o.what, err = choose("what", o.what, historyOrder...); err == nil && len(o.rivals) > 0 {
		_, err = choose("rival", o.rivals, "nats", rabbitName)
	}
	if err == nil && slices.Contains(o.rivals, rabbitName) {
		_, err = rabbitmq.Find()
	}
	return err
}

func (o *historyBench) measure(ctx context.Context, r *run) error {
	if slices.Contains(o.rivals, "nats") {
		o.nats.kind = natsAlways
		if err := buildNATS(ctx, r, []*sweepBroker{&o.nats}); err != nil {
			return err
		}
	}
	for _, what := range o.what {
		r.announce(what)
		if err := historyCases[what](o, ctx, r); err != nil {
			r.failure = fmt.Errorf("%s: %w", what, err) // the earlier cases are still reported
			break
		}
	}
	return nil
}

func (o *historyBench) scaled(n int) int { return max(int(float64(n)*o.scale), load.StreamReaders) }

// streamSpec describes a cluster with a stream that keeps limit bytes, or all for 0, and with a plain queue.
func (o *historyBench) streamSpec(limit int64) clusterSpec {
	return clusterSpec{
		queues: 2, replicas: load.Nodes, stream: &control.HistoryLimits{Bytes: uint64(limit)},
		configure: setting("transferBytesPerSecond", int64(o.transfer)),
	}
}

// onJetStream runs one of the drivers in bench/nats/history.go.
func (o *historyBench) onJetStream(r *run, kind string, messages int) (figures []float64, _ error) {
	err := inDir(r.dir, kind, func(dir string) (err error) {
		var p *process
		if p, figures, err = startChild[[]float64](o.nats.program, dir, kind, messages); err != nil {
			return err
		}
		return p.stop()
	})
	return figures, err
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
