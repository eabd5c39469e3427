package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"weida/bench/internal/load"
	"weida/broker/admin"
	"weida/broker/client"
)

// scaleOptions are the flags of `bench scale`.
type scaleOptions struct {
	runOptions
	queues, replicas, messages int
	rest                       time.Duration
	gate                       bool
}

// The sizes that the targets assume.
const (
	scaleQueues   = 1000
	scaleMessages = 10_000_000
	backlogBytes  = 256
)

// manyQueues is the cost of creating many queues and of keeping them idle.
type manyQueues struct {
	Queues   int     `json:"queues"`
	Replicas int     `json:"replicas"`
	Seconds  float64 `json:"seconds"`     // until all serve
	Work     float64 `json:"cpu_seconds"` // of all nodes during the creation
	Idle     float64 `json:"idle_cores"`  // of all nodes together
	RSSOne   int64   `json:"rss_one"`     // bytes with one queue, on the largest node
	RSSMany  int64   `json:"rss_many"`
}

// backlog is the cost of many ready messages in one queue.
type backlog struct {
	Messages int    `json:"messages"`
	PeakRSS  int64  `json:"peak_rss"` // bytes, while it was filled and in the restarts
	Restart  sample `json:"restart_seconds"`
}

func scaleCommand() *cobra.Command {
	var o scaleOptions
	c := &cobra.Command{
		Use:   "scale",
		Short: "Many queues and many messages: creation time, memory, idle CPU, restart after kill -9",
		Args:  cobra.NoArgs,
		RunE:  func(c *cobra.Command, _ []string) error { return runScale(c, o) },
	}
	f := c.Flags()
	f.IntVar(&o.queues, "queues", scaleQueues, "number of idle queues to create; 0 skips this part")
	f.IntVar(&o.replicas, "replicas", 1, "replicas per queue, and number of nodes: 1 or 3")
	f.DurationVar(&o.rest, "rest", 20*time.Second, "how long the queues idle before and during the measurement")
	f.IntVar(&o.messages, "messages", scaleMessages, "backlog of 256-byte messages in one queue; 0 skips this part")
	f.BoolVar(&o.gate, "gate", false, "exit with status 1 if a target is missed; only the default sizes have targets")
	o.addFlags(c)
	return c
}

func runScale(c *cobra.Command, o scaleOptions) error {
	switch {
	case o.replicas != 1 && o.replicas != 3:
		return fmt.Errorf("--replicas %d: 1 or 3", o.replicas)
	case o.queues < 0 || o.messages < 0 || o.rest <= 0:
		return errors.New("--queues and --messages must not be negative, and --rest must be positive")
	}
	r, err := measure("scale", o.dir, 3, 200, func(r *report, dir string) (err error) {
		if o.queues > 0 {
			fmt.Fprintf(c.ErrOrStderr(), "bench: %s\n", plural(o.queues, "queue"))
			r.Queues, err = benchQueues(c.Context(), filepath.Join(dir, "queues"), o)
		}
		if o.messages > 0 && err == nil {
			fmt.Fprintf(c.ErrOrStderr(), "bench: %s\n", plural(o.messages, "message"))
			r.Backlog, err = benchBacklog(c.Context(), filepath.Join(dir, "backlog"), o.messages, r.Samples)
		}
		return err
	})
	if err != nil {
		return err
	}
	r.checkScale()
	return r.finish(c.OutOrStdout(), o.output, o.gate)
}

func benchQueues(ctx context.Context, dir string, o scaleOptions) (_ *manyQueues, err error) {
	n, err := startCluster(dir, 1, o.replicas)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, n.end()) }()
	m := &manyQueues{Queues: o.queues, Replicas: o.replicas}
	if m.RSSOne, err = n.maxSize(residentSize); err != nil {
		return nil, err
	}
	if m.Seconds, m.Work, err = n.spent(func() error { return n.createQueues(o.queues, o.replicas) }); err != nil {
		return nil, err
	}
	if err := load.Pause(ctx, o.rest); err != nil {
		return nil, err
	}
	seconds, work, err := n.spent(func() error { return load.Pause(ctx, o.rest) })
	if err != nil {
		return nil, err
	}
	m.Idle = work / seconds
	m.RSSMany, err = n.maxSize(residentSize)
	return m, err
}

func benchBacklog(ctx context.Context, dir string, messages, restarts int) (_ *backlog, err error) {
	n, err := startCluster(dir, 1, 1)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, n.end()) }()
	if err := fillQueue(ctx, n.dial, messages); err != nil {
		return nil, err
	}
	b := &backlog{Messages: messages}
	for times := []float64(nil); ; {
		peak, err := n.maxSize(peakSize)
		if err := errors.Join(err, n.kill()); err != nil {
			return nil, err
		}
		if b.PeakRSS = max(b.PeakRSS, peak); len(times) == restarts {
			b.Restart = summarize(times)
			return b, nil
		}
		began := time.Now()
		p, _, err := startChild[nodeInfo](dir, "broker", 0, 0)
		if err != nil {
			return nil, err
		}
		n.procs[0] = p
		reply, err := p.call(nodeRequest{Op: opListGroups})
		if err != nil {
			return nil, err
		}
		times = append(times, time.Since(began).Seconds())
		whole := func(g admin.Group) bool { return g.Live != nil && g.Live.Ready == uint64(messages) }
		if !slices.ContainsFunc(reply.Groups, whole) {
			return nil, fmt.Errorf("after a restart no queue has %d messages ready: %+v", messages, reply.Groups)
		}
	}
}

// fillQueue publishes to the first queue and waits until every message is confirmed as flushed.
func fillQueue(ctx context.Context, o client.Options, messages int) error {
	return fillVaried(ctx, o, messages, func(int, *client.Message) {})
}

// fillVaried is fillQueue with a function that may change each message.
func fillVaried(ctx context.Context, o client.Options, messages int, vary func(i int, m *client.Message)) error {
	c, err := client.Dial(ctx, o)
	if err != nil {
		return err
	}
	defer c.Close()
	p, err := c.Producer(ctx, queueName(0), client.ProducerOptions{Want: wantOf(1)})
	if err != nil {
		return err
	}
	var failed atomic.Pointer[client.Result]
	done := func(r client.Result) {
		if r.Outcome != client.OK {
			failed.CompareAndSwap(nil, new(r))
		}
	}
	m := client.Message{Bytes: new(load.Bodies).Next(backlogBytes)}
	for i := 0; i < messages && err == nil && failed.Load() == nil; i++ {
		vary(i, &m)
		err = p.Send(ctx, m, done)
	}
	err = errors.Join(err, p.Close(ctx))
	if r := failed.Load(); r != nil {
		return fmt.Errorf("message %d: %s: %w", r.Seq, r.Outcome, r.Err)
	}
	return err
}

func (r *report) scaleLines(w io.Writer) {
	if m := r.Queues; m != nil {
		fmt.Fprintf(w, "\n%s of %s\n  created in %.2f s, using %.2f s of CPU\n", plural(m.Queues, "queue"),
			plural(m.Replicas, "replica"), m.Seconds, m.Work)
		fmt.Fprintf(w, "  idle: %.2f %% of a core for all nodes; RSS of a node %s, with one queue %s\n", 100*m.Idle,
			mib(m.RSSMany), mib(m.RSSOne))
	}
	if b := r.Backlog; b != nil {
		fmt.Fprintf(w, "\n%s of %d B ready in one queue\n  peak RSS %s; restart after kill -9: %.2f s (%.2f to %.2f)\n",
			plural(b.Messages, "message"), backlogBytes, mib(b.PeakRSS), b.Restart.Median, b.Restart.Min, b.Restart.Max)
	}
}

func (r *report) checkScale() {
	switch m := r.Queues; {
	case m == nil || m.Queues != scaleQueues:
	case m.Replicas == 1:
		r.below("MiB more RSS than with one queue", float64(m.RSSMany-m.RSSOne)/(1<<20), 32)
		r.below("% of a core, idle", 100*m.Idle, 1)
	default:
		r.below("seconds to create the queues", m.Seconds, 5)
		r.below("MiB of RSS of a node", float64(m.RSSMany)/(1<<20), 64)
		r.below("% of a core, idle", 100*m.Idle, 2)
	}
	if b := r.Backlog; b != nil && b.Messages == scaleMessages {
		r.below("MiB of RSS with the backlog", float64(b.PeakRSS)/(1<<20), 256)
		r.below("seconds to restart with the backlog", b.Restart.Median, 10)
	}
}
