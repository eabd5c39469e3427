package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"weida/broker/client"
	"weida/internal/testbed/usage"
)

// depthBench is `bench depth`.
type depthBench struct {
	depths   []int
	messages int
}

// The sizes of the bodies, and the depth that the limits assume.
const (
	depthBodyMin, depthBodyMax = 60, 450
	depthDeep                  = 10_000_000
)

// depthCost is what it takes to pass messages through a queue of one depth.
type depthCost struct {
	Depth    int    `json:"depth"`
	Messages int    `json:"messages"`
	Seconds  sample `json:"seconds"`
	Written  int64  `json:"written_bytes"` // by the node in a pass, on average
	PeakRSS  int64  `json:"peak_rss"`
}

func (o *depthBench) command(r *run) *cobra.Command {
	c := &cobra.Command{Use: "depth", Short: "Messages of mixed sizes pass through a shallow and a deep queue"}
	f := c.Flags()
	f.IntSliceVar(&o.depths, "depths", []int{500_000, depthDeep}, "numbers of waiting messages; each gets its own node")
	f.IntVar(&o.messages, "messages", 1_000_000, "number of messages that are published and consumed in a pass")
	f.IntVar(&r.Samples, "runs", 3, "passes at each depth")
	f.BoolVar(&r.gate, "gate", false, gateUsage+"; only the default depths have targets")
	return c
}

func (o *depthBench) prepare(r *run) error {
	if len(o.depths) == 0 || slices.Min(o.depths) < 1 || min(o.messages, r.Samples) < 1 {
		return errors.New("--depths, --messages and --runs must be positive")
	}
	return nil
}

func (o *depthBench) measure(ctx context.Context, r *run) error { return o.measureWith(ctx, r, nil) }

// measureWith starts and fills the node of the next depth. When all run, it measures them.
func (o *depthBench) measureWith(ctx context.Context, r *run, nodes []*cluster) error {
	if len(nodes) == len(o.depths) {
		return o.takeTurns(ctx, r, nodes)
	}
	depth := o.depths[len(nodes)]
	r.announce("filling a queue with " + plural(depth, "message"))
	// The scrubber of a node that waits for its turn would disturb the other.
	spec := clusterSpec{queues: 1, replicas: 1, configure: setting("scrub", scrubSettings{BytesPerSecond: -1})}
	return r.withCluster(ctx, spec, func(ctx context.Context, r *run, n *cluster) error {
		if err := n.fill(ctx, mixedMessages(depth, depthBodyMin, depthBodyMax)); err != nil {
			return err
		}
		return o.measureWith(ctx, r, append(nodes, n))
	})
}

func (o *depthBench) takeTurns(ctx context.Context, r *run, nodes []*cluster) (err error) {
	seconds, before := make([][]float64, len(nodes)), make([]int64, len(nodes))
	for i, n := range nodes {
		if before[i], err = usage.Written(n.Nodes[0].Pid()); err != nil {
			return err
		}
	}
	for run := range r.Samples {
		for i, n := range nodes {
			r.announce(fmt.Sprintf("run %d at a depth of %d", run+1, o.depths[i]))
			took, _, err := n.timed(func() error { return o.pass(ctx, n) })
			if err != nil {
				return err
			}
			seconds[i] = append(seconds[i], took)
		}
	}
	for i, n := range nodes {
		written, err := usage.Written(n.Nodes[0].Pid())
		_, peak, failed := n.memory()
		if err := errors.Join(err, failed); err != nil {
			return err
		}
		r.Depths = append(r.Depths, depthCost{
			Depth: o.depths[i], Messages: o.messages, Seconds: summarize(seconds[i]),
			Written: (written - before[i]) / int64(r.Samples), PeakRSS: peak,
		})
	}
	if shallow, deep := r.Depths[0], r.Depths[len(nodes)-1]; deep.Depth == depthDeep {
		r.atMost("time at depth against a shallow queue", deep.Seconds.Median/shallow.Seconds.Median, 1.3)
		r.atMost("bytes written at depth against a shallow queue", float64(deep.Written)/float64(shallow.Written), 1.3)
		r.below("MiB of RSS at depth", float64(deep.PeakRSS)/(1<<20), 256)
	}
	return nil
}

// pass publishes messages while it consumes as many.
func (o *depthBench) pass(ctx context.Context, n *cluster) error {
	c, err := n.Dial(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	both, ctx := errgroup.WithContext(ctx)
	both.Go(func() error { return n.fill(ctx, mixedMessages(o.messages, depthBodyMin, depthBodyMax)) })
	both.Go(func() error {
		options := client.ConsumerOptions{Limit: uint64(o.messages), Credit: 2048}
		return consumeAll(ctx, ctx, c, queueName(0), options, anySize, func() {})
	})
	return both.Wait()
}

func (r *report) depthLines(w io.Writer) {
	for i, d := range r.Depths {
		if i == 0 {
			fmt.Fprintf(w, "\n%s of %d to %d B pass through a queue\n", plural(d.Messages, "message"), depthBodyMin,
				depthBodyMax)
		}
		fmt.Fprintf(w, "  at a depth of %d: %.1f s (%.1f to %.1f), %s written, peak RSS %s\n", d.Depth, d.Seconds.Median,
			d.Seconds.Min, d.Seconds.Max, mib(d.Written), mib(d.PeakRSS))
	}
}
