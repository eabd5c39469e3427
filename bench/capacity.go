package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"weida/bench/internal/load"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/internal/testbed/usage"
)

// capacityBench is one of the commands that measure what a node needs for many queues, messages, keys or connections.
type capacityBench struct {
	capacityCommand
	// Each command has some of these flags.
	queues, replicas, messages, priorities, keys, connections int
	depths                                                    []int
	plaintext                                                 bool
	rest                                                      time.Duration
}

type capacityCommand struct {
	name, short string
	targets     string // ends the help of --gate
	flags       func(o *capacityBench, r *run, c *cobra.Command)
	check       func(o *capacityBench, r *run) error
	run         func(ctx context.Context, r *run, o *capacityBench) error
}

// The sizes that the targets assume.
const (
	scaleQueues       = 1000
	scaleMessages     = 10_000_000
	depthDeep         = 10_000_000
	delayedMessages   = 1_000_000
	targetKeys        = 1_000_000
	targetConnections = 5000
)

var capacityCommands = []capacityCommand{{
	name: "scale", short: "Many queues and many messages: creation time, memory, idle CPU, restart after kill -9",
	targets: "sizes have targets", run: measureScale,
	flags: func(o *capacityBench, r *run, c *cobra.Command) {
		f := c.Flags()
		f.IntVar(&o.queues, "queues", scaleQueues, "number of idle queues to create; 0 skips this part")
		f.IntVar(&o.replicas, "replicas", 1, "replicas per queue, and number of nodes: 1 or 3")
		f.DurationVar(&o.rest, "rest", 20*time.Second, "how long the queues idle before and during the measurement")
		f.IntVar(&o.messages, "messages", scaleMessages, "backlog of 256-byte messages in one queue; 0 skips this part")
		f.IntVar(&o.priorities, "priorities", 1, "priorities that the backlog mixes at random; above 1 it is also drained")
		r.Samples = 3
	},
	check: func(o *capacityBench, _ *run) error {
		return cmp.Or(
			refuseIf(o.queues < 0 || o.messages < 0 || o.rest <= 0,
				"--queues and --messages must not be negative, and --rest must be positive"),
			refuseIf(o.priorities < 1 || o.priorities > wire.RaisedPriorityMax+1,
				fmt.Sprintf("--priorities must be from 1 to %d", wire.RaisedPriorityMax+1)),
			checkReplicas(o.replicas))
	},
}, {
	name: "depth", short: "Messages of mixed sizes pass through a shallow and a deep queue",
	targets: "depths have targets", run: measureDepth,
	flags: func(o *capacityBench, r *run, c *cobra.Command) {
		f := c.Flags()
		f.IntSliceVar(&o.depths, "depths", []int{500_000, depthDeep}, "numbers of waiting messages; each gets its own node")
		f.IntVar(&o.messages, "messages", 1_000_000, "number of messages that are published and consumed in a pass")
		f.IntVar(&r.Samples, "runs", 3, "passes at each depth")
	},
	check: func(o *capacityBench, r *run) error {
		return refuseIf(len(o.depths) == 0 || slices.Min(o.depths) < 1 || min(o.messages, r.Samples) < 1,
			"--depths, --messages and --runs must be positive")
	},
}, {
	name: "delayed", short: "Many delayed messages: memory and CPU while they wait, also after kill -9",
	targets: "size has targets", run: measureDelayed,
	flags: func(o *capacityBench, _ *run, c *cobra.Command) {
		c.Flags().IntVar(&o.messages, "messages", delayedMessages, "number of delayed 256-byte messages in one queue")
		c.Flags().DurationVar(&o.rest, "rest", 10*time.Second, "how long the node idles before and during each measurement")
	},
	check: func(o *capacityBench, _ *run) error {
		return refuseIf(o.messages <= 0 || o.rest <= 0, "--messages and --rest must be positive")
	},
}, {
	name: "keys", short: "Many idempotency keys: the memory of a node, and the rate with and without keys",
	targets: "size has a target", run: measureKeys,
	flags: func(o *capacityBench, _ *run, c *cobra.Command) {
		f := c.Flags()
		f.IntVar(&o.keys, "keys", targetKeys, "number of keys that one queue remembers")
		f.IntVar(&o.replicas, "replicas", 3, "replicas of the queue, and nodes")
		f.DurationVar(&o.rest, "rest", 10*time.Second, "how long the nodes idle before their memory is measured")
	},
	check: func(o *capacityBench, _ *run) error {
		return refuseIf(o.keys <= 0 || o.keys > control.DeduplicationKeysMax || o.rest <= 0 ||
			checkReplicas(o.replicas) != nil, "--keys must be from 1 to 10000000, --rest positive, and --replicas 1 or 3")
	},
}, {
	name: "connections", short: "Many idle AMQP connections: the memory of their node",
	targets: "size has a target", run: measureConnections,
	flags: func(o *capacityBench, _ *run, c *cobra.Command) {
		f := c.Flags()
		f.IntVar(&o.connections, "connections", targetConnections, "number of connections")
		f.BoolVar(&o.plaintext, "plaintext", false, "connect without TLS")
		f.DurationVar(&o.rest, "rest", 30*time.Second, "how long the connections idle before the memory is measured")
	},
	check: func(o *capacityBench, _ *run) error {
		return refuseIf(o.connections <= 0 || o.rest <= 0, "--connections and --rest must be positive")
	},
}}

func (o *capacityBench) command(r *run) *cobra.Command {
	c := &cobra.Command{Use: o.name, Short: o.short}
	o.flags(o, r, c)
	c.Flags().BoolVar(&r.gate, "gate", false, gateUsage+"; only the default "+o.targets)
	return c
}

func (o *capacityBench) prepare(r *run) error { return o.check(o, r) }

func (o *capacityBench) measure(ctx context.Context, r *run) error { return o.run(ctx, r, o) }

func refuseIf(invalid bool, why string) error {
	if invalid {
		return errors.New(why)
	}
	return nil
}

// trial is a measurement on one cluster. After a step has failed, the further ones do nothing.
type trial struct {
	ctx context.Context
	n   *cluster
	err error
}

// withTrial announces a trial, and runs its steps on a new cluster.
func (r *run) withTrial(ctx context.Context, name string, spec clusterSpec, steps func(*trial)) error {
	r.announce(name)
	return r.withCluster(ctx, spec, func(ctx context.Context, _ *run, n *cluster) error {
		t := &trial{ctx: ctx, n: n}
		steps(t)
		return t.err
	})
}

func (t *trial) do(step func() error) {
	if t.err == nil {
		t.err = step()
	}
}

func (t *trial) fill(list iter.Seq[client.Message]) {
	t.do(func() error { return t.n.fill(t.ctx, list) })
}

func (t *trial) pause(d time.Duration) { t.do(func() error { return load.Pause(t.ctx, d) }) }

func (t *trial) timed(step func() error) (seconds, cpu float64) {
	if t.err == nil {
		seconds, cpu, t.err = t.n.timed(step)
	}
	return seconds, cpu
}

func (t *trial) idleCores(d time.Duration) float64 {
	seconds, cpu := t.timed(func() error { return load.Pause(t.ctx, d) })
	return cpu / seconds
}

func (t *trial) memory() (c idleCost) {
	if t.err == nil {
		c.RSS, c.PeakRSS, t.err = t.n.memory()
	}
	return c
}

func (t *trial) written() (bytes int64) {
	if t.err == nil {
		bytes, t.err = usage.Written(t.n.Nodes[0].Pid())
	}
	return bytes
}

func (t *trial) restart() (seconds float64) {
	if t.err == nil {
		seconds, t.err = t.n.restart()
	}
	return seconds
}

// verify checks the leader of the first queue, and returns its commit index.
func (t *trial) verify(check func(replica) error) uint64 {
	var q replica
	if t.err == nil {
		q, t.err = t.n.leader(t.ctx, queueName(0))
	}
	t.do(func() error { return check(q) })
	return q.Committed
}
