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
	dir, output string
	consumers   []int
	messages    int
}

// subRow is how fast so many consumers empty one queue.
type subRow struct {
	Consumers int    `json:"consumers"`
	Rate      sample `json:"rate"`      // messages a second, delivered and settled
	Broker    sample `json:"broker_us"` // processor time for each
}

// subSettling is how many settles one consumer has under way.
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
	f.StringVar(&o.dir, "dir", ".", "directory on the disk to measure; the run's files lie in bench-data-* below")
	f.StringVarP(&o.output, "output", "o", "text", "text or json")
	f.IntSliceVar(&o.consumers, "consumers", []int{1, 8, 64}, "numbers of consumers, each with a connection")
	f.IntVar(&o.messages, "messages", 100_000, "of 256 bytes, in the queue when a pass begins")
	return c
}

func runSub(c *cobra.Command, o subOptions) error {
	switch {
	case o.output != "text" && o.output != "json":
		return fmt.Errorf("--output %s: want text or json", o.output)
	case o.messages < 1 || len(o.consumers) == 0 || slices.Min(o.consumers) < 1:
		return errors.New("--messages and --consumers are at least 1")
	}
	r, err := measure("sub", o.dir, 3, 200, func(r *report, dir string) (err error) {
		n, err := startNodes(filepath.Join(dir, "node"), 1, 1)
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, n.end()) }()
		for _, consumers := range o.consumers {
			fmt.Fprintf(c.ErrOrStderr(), "bench: %s\n", plural(consumers, "consumer"))
			var rates, costs []float64
			for range r.Samples {
				if err := fillQueue(c.Context(), n.o, o.messages); err != nil {
					return err
				}
				seconds, work, err := n.spent(func() error { return emptyQueue(c.Context(), n.o, consumers, o.messages) })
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

// emptyQueue returns when so many settles are confirmed.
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

// acceptAll is one consumer of the first queue, until ctx ends. done is told how each settle ended.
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
