package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"weida/bench/internal/load"
	"weida/broker/admin"
	"weida/broker/client"
)

// delayedOptions are the flags of `bench delayed`.
type delayedOptions struct {
	runOptions
	messages int
	rest     time.Duration
	gate     bool
}

// delayedMessages is the size that the targets assume.
const delayedMessages = 1_000_000

// delayedCost is the cost of a queue whose messages all wait for their delay.
type delayedCost struct {
	Messages  int      `json:"messages"`
	Empty     idleCost `json:"empty"`
	Filled    idleCost `json:"filled"`
	Restarted idleCost `json:"restarted"`
	Restart   float64  `json:"restart_seconds"`
}

// idleCost is what a node uses while it has no client. Sizes are in bytes.
type idleCost struct {
	RSS     int64   `json:"rss"`
	PeakRSS int64   `json:"peak_rss"` // since the process started
	Cores   float64 `json:"idle_cores"`
	Entries uint64  `json:"entries"` // appended to the queue's log meanwhile
}

func delayedCommand() *cobra.Command {
	var o delayedOptions
	c := &cobra.Command{
		Use:   "delayed",
		Short: "Many delayed messages: memory and CPU while they wait, also after kill -9",
		Args:  cobra.NoArgs,
		RunE:  func(c *cobra.Command, _ []string) error { return runDelayed(c, o) },
	}
	f := c.Flags()
	f.IntVar(&o.messages, "messages", delayedMessages, "number of delayed 256-byte messages in one queue")
	f.DurationVar(&o.rest, "rest", 10*time.Second, "how long the node idles before and during each measurement")
	f.BoolVar(&o.gate, "gate", false, "exit with status 1 if a target is missed; only the default size has targets")
	o.addFlags(c)
	return c
}

func runDelayed(c *cobra.Command, o delayedOptions) error {
	if o.messages <= 0 || o.rest <= 0 {
		return errors.New("--messages and --rest must be positive")
	}
	r, err := measure("delayed", o.dir, 1, 200, func(r *report, dir string) (err error) {
		fmt.Fprintf(c.ErrOrStderr(), "bench: %s\n", plural(o.messages, "delayed message"))
		r.Delayed, err = benchDelayed(c.Context(), filepath.Join(dir, "delayed"), o)
		return err
	})
	if err != nil {
		return err
	}
	if d := r.Delayed; d.Messages == delayedMessages {
		r.below("MiB of RSS while they wait", float64(max(d.Filled.RSS, d.Restarted.RSS))/(1<<20), 128)
		r.below("% of a core more than an empty node", 100*(max(d.Filled.Cores, d.Restarted.Cores)-d.Empty.Cores), 1)
		r.below("entries while they wait", float64(d.Filled.Entries+d.Restarted.Entries), 1)
	}
	return r.finish(c.OutOrStdout(), o.output, o.gate)
}

func benchDelayed(ctx context.Context, dir string, o delayedOptions) (_ *delayedCost, err error) {
	// The scrubber reads all stored messages from time to time, whether they are delayed or not.
	const child = "unscrubbed"
	n, err := startClusterWith(child, dir, 1, 1, nil)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, n.end()) }()
	d := &delayedCost{Messages: o.messages}
	if d.Empty, err = measureIdle(ctx, n, 0, o.rest); err != nil {
		return nil, err
	}
	// The delays are scattered over a day, so that no two neighbours share a deadline.
	scatter := func(i int, m *client.Message) {
		m.Delay = 24*time.Hour + time.Duration(i)*53_398_117%86_400_000*time.Millisecond
	}
	if err := fillVaried(ctx, n.dial, o.messages, scatter); err != nil {
		return nil, err
	}
	if d.Filled, err = measureIdle(ctx, n, o.messages, o.rest); err != nil {
		return nil, err
	}
	if err := n.kill(); err != nil {
		return nil, err
	}
	began := time.Now()
	p, _, err := startChild[nodeInfo](dir, child, 0, 0)
	if err != nil {
		return nil, err
	}
	n.procs[0], d.Restart = p, time.Since(began).Seconds()
	d.Restarted, err = measureIdle(ctx, n, o.messages, o.rest)
	return d, err
}

// measureIdle lets the node rest, and then measures it for as long again. It checks the count of delayed
// messages.
func measureIdle(ctx context.Context, n *cluster, delayed int, rest time.Duration) (c idleCost, err error) {
	committed := func() (uint64, error) {
		reply, err := n.procs[0].call(nodeRequest{Op: opListGroups})
		if err != nil {
			return 0, err
		}
		i := slices.IndexFunc(reply.Groups, func(g admin.Group) bool {
			return g.Queue == queueName(0) && g.Live != nil && g.Live.Delayed == uint64(delayed)
		})
		if i < 0 {
			return 0, fmt.Errorf("no queue has %d delayed messages: %+v", delayed, reply.Groups)
		}
		return reply.Groups[i].Committed, nil
	}
	if err := load.Pause(ctx, rest); err != nil {
		return c, err
	}
	before, err := committed()
	if err != nil {
		return c, err
	}
	seconds, work, err := n.spent(func() error { return load.Pause(ctx, rest) })
	if err != nil {
		return c, err
	}
	after, err := committed()
	if err != nil {
		return c, err
	}
	c.Cores, c.Entries = work/seconds, after-before
	if c.RSS, err = n.maxSize(residentSize); err != nil {
		return c, err
	}
	c.PeakRSS, err = n.maxSize(peakSize)
	return c, err
}

func (r *report) delayedLines(w io.Writer) {
	d := r.Delayed
	if d == nil {
		return
	}
	fmt.Fprintf(w, "\n%s of %d B in one queue; restart after kill -9: %.2f s\n", plural(d.Messages, "delayed message"),
		backlogBytes, d.Restart)
	line := func(name string, c idleCost) {
		fmt.Fprintf(w, "  %-10s RSS %s (peak %s); idle: %.2f %% of a core, %d entries\n", name+":", mib(c.RSS),
			mib(c.PeakRSS), 100*c.Cores, c.Entries)
	}
	line("empty", d.Empty)
	line("filled", d.Filled)
	line("restarted", d.Restarted)
}
