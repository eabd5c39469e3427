package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/spf13/cobra"

	"weida/broker/client"
)

// subOptions are the flags of `bench sub`.
type subOptions struct {
	runOptions
	consumers []int
	messages  int
}

// subRow is the rate at which a number of consumers empty one queue.
type subRow struct {
	Consumers int    `json:"consumers"`
	Rate      sample `json:"rate"`      // messages a second, delivered and settled
	Broker    sample `json:"broker_us"` // CPU time per message
}

// subSettling is the number of settles that one consumer has in flight.
const subSettling = 256

func subCommand() *cobra.Command {
	var o subOptions
	c := &cobra.Command{
		Use:   "sub",
		Short: "Consumers that compete for the backlog of one queue: messages delivered and settled per second",
		Args:  cobra.NoArgs,
		RunE:  func(c *cobra.Command, _ []string) error { return runSub(c, o) },
	}
	f := c.Flags()
	f.IntSliceVar(&o.consumers, "consumers", []int{1, 8, 64}, "numbers of consumers, each with a connection")
	f.IntVar(&o.messages, "messages", 100_000, "number of 256-byte messages in the queue at the start of a pass")
	o.addFlags(c)
	return c
}

func runSub(c *cobra.Command, o subOptions) error {
	if o.messages < 1 || len(o.consumers) == 0 || slices.Min(o.consumers) < 1 {
		return errors.New("--messages and --consumers must be at least 1")
	}
	r, err := measure("sub", o.dir, 3, 200, func(r *report, dir string) (err error) {
		n, err := startCluster(filepath.Join(dir, "node"), 1, 1)
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, n.end()) }()
		for _, consumers := range o.consumers {
			fmt.Fprintf(c.ErrOrStderr(), "bench: %s\n", plural(consumers, "consumer"))
			var rates, costs []float64
			for range r.Samples {
				if err := fillQueue(c.Context(), n.dial, o.messages); err != nil {
					return err
				}
				seconds, work, err := n.spent(func() error { return emptyQueue(c.Context(), n.dial, consumers, o.messages) })
				if err != nil {
					return err
				}
				rates, costs = append(rates, float64(o.messages)/seconds), append(costs, 1e6*work/float64(o.messages))
			}
			r.Consume = append(r.Consume, subRow{consumers, summarize(rates), summarize(costs)})
		}
		return nil
	})
	if err != nil {
		return err
	}
	return r.finish(c.OutOrStdout(), o.output, false)
}

// emptyQueue runs the consumers until the given number of settles is confirmed.
func emptyQueue(ctx context.Context, o client.Options, consumers, messages int) error {
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	var settled atomic.Int64
	done := func(err error) {
		if err != nil || settled.Add(1) == int64(messages) {
			end(err)
		}
	}
	var all sync.WaitGroup
	for range consumers {
		all.Go(func() { end(acceptAll(ctx, o, done)) })
	}
	all.Wait()
	if n := settled.Load(); n != int64(messages) {
		return fmt.Errorf("%d of %d messages were settled: %w", n, messages, context.Cause(ctx))
	}
	return nil
}

// acceptAll consumes the first queue until ctx ends. It calls done with the result of each settle.
func acceptAll(ctx context.Context, o client.Options, done func(error)) error {
	c, err := client.Dial(ctx, o)
	if err != nil {
		return err
	}
	defer c.Close()
	k, err := c.Consumer(ctx, queueName(0), client.ConsumerOptions{})
	if err != nil {
		return err
	}
	defer k.Close()
	taken := make(chan *client.Delivery)
	var settlers sync.WaitGroup
	defer settlers.Wait()
	defer close(taken)
	for range subSettling {
		settlers.Go(func() {
			for d := range taken {
				done(d.Accept(ctx))
			}
		})
	}
	for d, err := range k.Deliveries(ctx) {
		if err != nil {
			return err
		}
		taken <- d
	}
	return nil
}

func (r *report) subLines(w io.Writer) {
	if len(r.Consume) > 0 {
		fmt.Fprintf(w, "\n%10s %9s %9s %9s %10s\n", "consumers", "msgs/s", "min", "max", "broker µs")
	}
	for _, x := range r.Consume {
		fmt.Fprintf(w, "%10d %9.0f %9.0f %9.0f %10.1f\n", x.Consumers, x.Rate.Median, x.Rate.Min, x.Rate.Max,
			x.Broker.Median)
	}
}
