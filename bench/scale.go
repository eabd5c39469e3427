package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"weida/bench/internal/load"
	"weida/broker/wire"
)

// scaleBench is `bench scale`.
type scaleBench struct {
	queues, replicas, messages, priorities int
	rest                                   time.Duration
}

// The sizes that the targets assume.
const (
	scaleQueues   = 1000
	scaleMessages = 10_000_000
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
	PeakRSS  int64  `json:"peak_rss"` // bytes, while it was filled, restarted and drained
	Restart  sample `json:"restart_seconds"`

	// Only a backlog with priorities is drained.
	Priorities  int     `json:"priorities,omitempty"`
	DrainRate   float64 `json:"drain_rate,omitempty"` // messages per second
	HalfRestart float64 `json:"half_drained_restart_seconds,omitempty"`
}

func (o *scaleBench) command(r *run) *cobra.Command {
	c := &cobra.Command{
		Use:   "scale",
		Short: "Many queues and many messages: creation time, memory, idle CPU, restart after kill -9",
	}
	f := c.Flags()
	f.IntVar(&o.queues, "queues", scaleQueues, "number of idle queues to create; 0 skips this part")
	f.IntVar(&o.replicas, "replicas", 1, "replicas per queue, and number of nodes: 1 or 3")
	f.DurationVar(&o.rest, "rest", 20*time.Second, "how long the queues idle before and during the measurement")
	f.IntVar(&o.messages, "messages", scaleMessages, "backlog of 256-byte messages in one queue; 0 skips this part")
	f.IntVar(&o.priorities, "priorities", 1, "priorities that the backlog mixes at random; above 1 it is also drained")
	f.BoolVar(&r.gate, "gate", false, gateUsage+"; only the default sizes have targets")
	return c
}

func (o *scaleBench) prepare(r *run) error {
	r.Samples = 3
	if o.queues < 0 || o.messages < 0 || o.rest <= 0 {
		return errors.New("--queues and --messages must not be negative, and --rest must be positive")
	}
	if o.priorities < 1 || o.priorities > wire.RaisedPriorityMax+1 {
		return fmt.Errorf("--priorities must be from 1 to %d", wire.RaisedPriorityMax+1)
	}
	return checkReplicas(o.replicas)
}

func (o *scaleBench) measure(ctx context.Context, r *run) (err error) {
	if o.queues > 0 {
		r.announce(plural(o.queues, "queue"))
		err = r.withCluster(ctx, clusterSpec{queues: 1, replicas: o.replicas}, o.measureQueues)
	}
	if o.messages > 0 && err == nil {
		r.announce(plural(o.messages, "message"))
		err = r.withCluster(ctx, clusterSpec{queues: 1, replicas: 1}, o.measureBacklog)
	}
	r.checkScale()
	return err
}

func (o *scaleBench) measureQueues(ctx context.Context, r *run, n *cluster) (err error) {
	m := &manyQueues{Queues: o.queues, Replicas: o.replicas}
	r.Queues = m
	if m.RSSOne, _, err = n.memory(); err != nil {
		return err
	}
	if m.Seconds, m.Work, err = n.timed(func() error { return n.createQueues(ctx, o.queues) }); err != nil {
		return err
	}
	if err := load.Pause(ctx, o.rest); err != nil {
		return err
	}
	if m.Idle, err = n.idleCores(ctx, o.rest); err != nil {
		return err
	}
	m.RSSMany, _, err = n.memory()
	return err
}

func (o *scaleBench) measureBacklog(ctx context.Context, r *run, n *cluster) error {
	b, messages := &backlog{Messages: o.messages}, smallMessages(o.messages)
	if o.priorities > 1 {
		b.Priorities, messages = o.priorities, withPriorities(messages, o.priorities)
	}
	if err := n.fill(ctx, messages); err != nil {
		return err
	}
	times := make([]float64, r.Samples)
	for i := range times {
		var err error
		if times[i], err = n.restartWith(ctx, b, o.messages); err != nil {
			return err
		}
	}
	if b.Restart = summarize(times); b.Priorities > 0 {
		if err := n.drainByPriority(ctx, b); err != nil {
			return err
		}
	}
	r.Backlog = b
	return nil
}

// restartWith restarts the node, checks the number of ready messages, and returns the seconds of the restart.
func (n *cluster) restartWith(ctx context.Context, b *backlog, ready int) (float64, error) {
	if err := n.notePeak(b); err != nil {
		return 0, err
	}
	seconds, err := n.restart()
	if err != nil {
		return 0, err
	}
	q, err := n.leader(ctx, queueName(0))
	if err != nil {
		return 0, err
	}
	if q.Live.Ready != uint64(ready) {
		return 0, fmt.Errorf("after a restart the queue has %d messages ready, want %d", q.Live.Ready, ready)
	}
	return seconds, n.notePeak(b)
}

// notePeak raises b.PeakRSS to the peak of the running node.
func (n *cluster) notePeak(b *backlog) error {
	_, peak, err := n.memory()
	b.PeakRSS = max(b.PeakRSS, peak)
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
			plural(b.Messages, "message"), smallBody, mib(b.PeakRSS), b.Restart.Median, b.Restart.Min, b.Restart.Max)
	}
	if b := r.Backlog; b != nil && b.Priorities > 0 {
		fmt.Fprintf(w, "  %d priorities: drained in order at %.0f messages a second; restart when half drained: %.2f s\n",
			b.Priorities, b.DrainRate, b.HalfRestart)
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
		if b.Priorities > 0 {
			r.below("seconds to restart with half of the backlog", b.HalfRestart, 10)
		}
	}
}
