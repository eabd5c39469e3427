package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"

	"golang.org/x/sync/errgroup"
)

// subBench is `bench sub`.
type subBench struct {
	consumers []int
	messages  int

	Consume []subRow `json:"consume,omitempty"`
}

// subRow is the rate at which a number of consumers empty one queue.
type subRow struct {
	Consumers int    `json:"consumers"`
	Rate      sample `json:"rate"`      // messages a second, delivered and settled
	Broker    sample `json:"broker_us"` // CPU time per message
}

// Declare implements runner.Benchmark.
func (o *subBench) Declare(f *flags) {
	f.describe("sub", "Consumers that compete for the backlog of one queue: messages delivered and settled per second")
	f.counts(&o.consumers, "consumers", []int{1, 8, 64}, "numbers of consumers, each with a connection")
	f.count(&o.messages, "messages", 100_000, 1, "number of 256-byte messages in the queue at the start of a pass")
	f.run.Samples = 3
}

// Measure implements runner.Benchmark.
func (o *subBench) Measure(ctx context.Context, r *run) error {
	return r.withTrial(ctx, clusterSpec{queues: 1, replicas: 1}, func(t *trial) {
		for _, consumers := range o.consumers {
			r.announce(plural(consumers, "consumer"))
			var rates, costs []float64
			for range r.Samples {
				t.fill(queueName(0), smallMessages(o.messages))
				seconds, cpu := t.timed(func() error { return emptyQueue(ctx, t.n, consumers, o.messages) })
				rates = append(rates, float64(o.messages)/seconds)
				costs = append(costs, 1e6*cpu/float64(o.messages))
			}
			o.Consume = append(o.Consume, subRow{consumers, summarize(rates), summarize(costs)})
		}
	})
}

// emptyQueue runs the consumers until they have accepted the given number of messages, and the node has confirmed that.
func emptyQueue(ctx context.Context, n *cluster, consumers, messages int) error {
	all, ctx := errgroup.WithContext(ctx)
	taking, stop := context.WithCancel(ctx)
	defer stop()
	var settled atomic.Int64
	count := func() {
		if settled.Add(1) == int64(messages) {
			stop()
		}
	}
	u := consumption{queue: queueName(0), check: bodyOf(smallBody), settled: count}
	for range consumers {
		all.Go(func() error { return n.consume(ctx, taking, u) })
	}
	err := all.Wait()
	if got := settled.Load(); got != int64(messages) {
		err = errors.Join(fmt.Errorf("%d of %d messages were settled", got, messages), err)
	}
	return err
}

// WriteText implements report.Printer.
func (o *subBench) WriteText(w io.Writer) {
	fmt.Fprintf(w, "\n%10s %9s %9s %9s %10s\n", "consumers", "msgs/s", "min", "max", "broker µs")
	for _, x := range o.Consume {
		fmt.Fprintf(w, "%10d %9.0f %9.0f %9.0f %10.1f\n", x.Consumers, x.Rate.Median, x.Rate.Min, x.Rate.Max,
			x.Broker.Median)
	}
}
