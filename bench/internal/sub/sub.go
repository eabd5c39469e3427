// Package sub is `bench sub`, which measures consumers that compete for one queue.
//
// Each case runs three times. A message counts when its settle is confirmed. The time includes connecting.
package sub

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"weida/bench/internal/cluster"
	"weida/bench/internal/report"
	"weida/bench/internal/runner"
)

// Bench holds the flags of the command, and its results.
type Bench struct {
	consumers []int
	messages  int

	Consume []Row `json:"consume,omitempty"`
}

// Row is the rate at which a number of consumers empty one queue.
type Row struct {
	Consumers int           `json:"consumers"`
	Rate      report.Sample `json:"rate"`      // messages a second, delivered and settled
	Broker    report.Sample `json:"broker_us"` // CPU time per message
}

// Declare implements runner.Benchmark.
func (o *Bench) Declare(f *runner.Flags) {
	f.Describe("sub", "Consumers that compete for the backlog of one queue: messages delivered and settled per second")
	f.Numbers(&o.consumers, "consumers", []int{1, 8, 64}, "numbers of consumers, each with a connection")
	f.Number(&o.messages, "messages", 100_000, 1, "number of 256-byte messages in the queue at the start of a pass")
	f.Run.Samples = 3
}

// Measure implements runner.Benchmark.
func (o *Bench) Measure(ctx context.Context, r *runner.Run) error {
	return cluster.WithTrial(ctx, r, cluster.Spec{Queues: 1, Replicas: 1}, func(t *cluster.Trial) {
		for _, consumers := range o.consumers {
			r.Announce(report.Plural(consumers, "consumer"))
			var rates, costs []float64
			for range r.Samples {
				t.Fill(cluster.QueueName(0), cluster.SmallMessages(o.messages))
				seconds, cpu := t.Timed(func() error { return emptyQueue(ctx, t.Cluster, consumers, o.messages) })
				rates = append(rates, float64(o.messages)/seconds)
				costs = append(costs, 1e6*cpu/float64(o.messages))
			}
			o.Consume = append(o.Consume, Row{consumers, report.Summarize(rates), report.Summarize(costs)})
		}
	})
}

// emptyQueue runs the consumers until they have accepted the given number of messages, and the node has confirmed that.
func emptyQueue(ctx context.Context, n *cluster.Cluster, consumers, messages int) error {
	all, ctx := errgroup.WithContext(ctx)
	taking, stop := context.WithCancel(ctx)
	defer stop()
	var settled atomic.Int64
	count := func() {
		if settled.Add(1) == int64(messages) {
			stop()
		}
	}
	u := cluster.Consumption{Queue: cluster.QueueName(0), Check: cluster.BodyOf(cluster.SmallBody), Settled: count}
	for range consumers {
		all.Go(func() error { return n.Consume(ctx, taking, u) })
	}
	err := all.Wait()
	if got := settled.Load(); got != int64(messages) {
		err = errors.Join(fmt.Errorf("%d of %d messages were settled", got, messages), err)
	}
	return err
}

// WriteText implements report.Printer.
func (o *Bench) WriteText(w io.Writer) {
	fmt.Fprintf(w, "\n%10s %9s %9s %9s %10s\n", "consumers", "msgs/s", "min", "max", "broker µs")
	for _, x := range o.Consume {
		fmt.Fprintf(w, "%10d %9.0f %9.0f %9.0f %10.1f\n", x.Consumers, x.Rate.Median, x.Rate.Min, x.Rate.Max,
			x.Broker.Median)
	}
}
