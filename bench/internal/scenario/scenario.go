// Package scenario has every benchmark but the sweep, as the rows of one table.
//
// A row has its method, its flags and a function that makes one run on new nodes. That function reports numbers by
// name, and the report has the median of each over the runs. To add a benchmark, add a row here and a small run to
// bench/bench_test.go.
package scenario

import (
	"context"
	"fmt"
	"time"

	"weida/bench/internal/cluster"
	"weida/bench/internal/report"
	"weida/bench/internal/runner"
	"weida/bench/internal/traffic"
	"weida/broker/control"
	"weida/internal/lists"
)

// scenario is one command.
type scenario struct {
	name, short, method string
	runs                int // the default of --runs
	flags               func(*options, *runner.Flags)
	measure             func(context.Context, *run) error
}

// options has the flags of all scenarios. Each declares some of them.
type options struct {
	queueCounts                []int
	count, busy                int
	idle, rest, warm, duration time.Duration
	parts                      []string // the faults or the workloads to run
	scale                      float64
	pooled                     bool
	brokers                    []cluster.Broker
	volume                     runner.VolumeFlags
}

var table = []scenario{{
	name: "scale", short: "Many empty queues: the rate of their creation, and their memory, disk and idle CPU",
	method: `Creates queues of three replicas as apply --wait does, 64 at a time. Each tenth of them has its own rate.`,
	runs:   1, measure: measureScale,
	flags: func(o *options, f *runner.Flags) {
		f.Numbers(&o.queueCounts, "queues", []int{1000}, "numbers of queues")
		o.declarePool(f)
		f.Period(&o.rest, "rest", 20*time.Second, "how long the queues idle before and during the measurement")
	},
}, {
	name: "coldstart", short: "Many queues: a start of all nodes after kill -9, and the death and return of one",
	method: `Creates the queues as scale does. Three events follow, before which the page cache is not dropped:

  start    All nodes are killed and started. It ends when weida status --wait finds the cluster healthy.
  death    The leader of the newest queue is killed. It ends when every group has a majority in sync.
  return   That node is started again. It ends as the start does.

A queue serves when a new client has a confirmed message in the newest queue. After the start, up to 100 queues get a
first message, one after the other. The same follows the death, for other queues that the dead node has led. The nodes'
CPU time and peak RSS include their answers to the benchmark's polls.`,
	runs: 1, measure: measureColdStart,
	flags: func(o *options, f *runner.Flags) {
		f.Numbers(&o.queueCounts, "queues", []int{1000, 10_000}, "numbers of queues")
		o.declarePool(f)
		f.Delay(&o.idle, "idle", 0, "how long the queues are idle before the start; a node needs that time to record "+
			"their summaries, without which it opens all of them")
		f.Delay(&o.rest, "rest", 0, "after the start, idle this long, and then as long while the CPU is measured; "+
			"the first minutes include the checkpoints of the elections and the first scrub")
		f.Number(&o.busy, "busy", 0, 0, "at the end, replace `N` queues by those of weida bench, and report its rate")
	},
}, {
	name: "failover", short: "The longest pause of a producer after its leader is killed, cut off, paused or stalled",
	method: `One Go client has a producer with an id for each queue. Together they send up to 1000 messages a second.
A fault then hits the leader of the first queue, to which the client connected first. Every producer sends a message at
once. The pause ends when the last of these is confirmed. Any other outcome fails the run.

The faults of the network drop packets silently. All traffic then crosses a relay in this process.`,
	runs: 3, measure: measureFailover,
	flags: func(o *options, f *runner.Flags) {
		f.Numbers(&o.queueCounts, "queues", []int{1}, "numbers of queues")
		o.declarePool(f)
		f.Number(&o.busy, "consumers", 0, 0, "give `N` queues a consumer, and only the first one a producer")
		f.SomeOf(&o.parts, "faults", failoverFaults, "kill, partition (from all), split (from the other nodes), "+
			"outbound or inbound (one direction of that), pause, or stall (of the disk; needs root)")
		f.Delay(&o.warm, "warm-up", 2*time.Second, "how long the producers publish before the fault")
	},
}, {
	name: "catchup", short: "A follower that has missed many messages",
	method: `Kills a follower's node, publishes messages of 100 to 900 bytes, and starts the node again. The time counts
from that start until the replica holds what the leader has committed.`,
	runs: 3, measure: measureCatchUp,
	flags: func(o *options, f *runner.Flags) {
		f.Number(&o.count, "messages", 1_000_000, 1, "number of messages that the follower misses")
	},
}, {
	name: "delayed", short: "Many delayed messages: memory and CPU while they wait, also after kill -9",
	method: `One queue with one replica gets messages of 256 bytes, whose delays are scattered between one and two days.
Scrubbing is off, because it reads delayed messages too. The run fails unless each is still delayed after a restart.`,
	runs: 1, measure: measureDelayed,
	flags: func(o *options, f *runner.Flags) {
		f.Number(&o.count, "messages", 1_000_000, 1, "number of delayed messages")
		f.Period(&o.rest, "rest", 10*time.Second, "how long the node idles before and during each measurement")
	},
}, {
	name: "neighbours", short: "The latency of a quiet queue in a pool, beside a loud one",
	method: `Two quiet queues get a message every 10 ms. One is in the pool of the loud queue, and one has a group of its
own. The loud queue gets small messages as fast as it answers (flood), refuses them (full), or gets one body of 100 MB
after the other (large).`,
	runs: 3, measure: measureNeighbours,
	flags: func(o *options, f *runner.Flags) {
		f.SomeOf(&o.parts, "neighbours", neighbours, "the loud queues")
		f.Period(&o.duration, "duration", 5*time.Second, "measured time for each")
		f.Factor(&o.scale, "scale", 1, "multiplies the size of the large body")
	},
}, {
	name: "resting", short: "The log of a pool in which a backlog rests while other messages pass",
	method: `1 GiB rests in one queue, and 10 GiB pass through 16 others that have consumers. Bodies have 32 KiB.`,
	runs:   1, measure: measureResting,
	flags: func(o *options, f *runner.Flags) { f.Factor(&o.scale, "scale", 1, "multiplies both amounts") },
}, {
	name: "backlog", short: "A backlog over the queues of a pool: the memory of a node, and a start after kill -9",
	method: `Messages of 256 bytes go to the queues in turn, so that no two of a queue are neighbours in the log.`,
	runs:   1, measure: measureBacklog,
	flags: func(o *options, f *runner.Flags) {
		f.Numbers(&o.queueCounts, "queues", []int{10_000}, "numbers of queues")
		f.Number(&o.count, "messages", 10_000_000, 1, "number of messages")
		f.Period(&o.rest, "rest", 20*time.Second, "how long the nodes idle before their memory is measured again")
	},
}, {
	name: "keys", short: "Many idempotency keys: the memory of a node",
	method: `Messages of 256 bytes go to one queue of three replicas, first without keys and then with keys of 36
characters. The queue is purged after every 100000, so the keys remain without their messages. All nodes are then killed
and started, and every key is repeated. The run fails unless each is answered as a repeat.`,
	runs: 1, measure: measureKeys,
	flags: func(o *options, f *runner.Flags) {
		f.Number(&o.count, "keys", 1_000_000, 1, "number of keys that the queue remembers")
		f.Want("keys", "at most 10000000", func() bool { return o.count <= control.DeduplicationKeysMax })
		f.Period(&o.rest, "rest", 10*time.Second, "how long the nodes idle before their memory is measured")
	},
}, {
	name: "connections", short: "Many idle AMQP connections over TLS: the memory of their node",
	method: `amqp091-go opens 32 connections at a time. Each opens a channel, publishes 256 bytes and waits for the
confirm. It then only exchanges heartbeats, every 10 s. The run fails unless every connection is still open at the end.
The node and this process each need a file descriptor for every connection.`,
	runs: 1, measure: measureConnections,
	flags: func(o *options, f *runner.Flags) {
		f.Number(&o.count, "connections", 5000, 1, "number of connections")
		f.Period(&o.rest, "rest", 30*time.Second, "how long the connections idle before the memory is measured")
	},
}, {
	name: "traffic", short: "The AMQP traffic of ordinary applications",
	method: `Each broker has three nodes with its default settings. Bodies have 60 to 450 bytes unless a line differs.

  confirm-each, publishers-500   1 or 500 publishers each wait for a confirm before the next message.
  bodies-100KB                   16 such publishers send 75 to 125 KB.
  prefetch-1, workers-50         1 or 50 workers with a prefetch count of 1 acknowledge each message of a backlog.
  backlog                        Three workers with a prefetch count of 300 take 200000 messages of 200 to 1800 bytes.
  steady                         The time from a publish to its delivery, at 1000 messages a second.
  rpc, rpc-new-queue             One caller waits for each reply, in one temporary queue or a new one for each call.`,
	runs: 3, measure: measureTraffic,
	flags: func(o *options, f *runner.Flags) {
		names := lists.Map(traffic.Workloads, func(w traffic.Workload) string { return w.Name })
		f.SomeOf(&o.parts, "workloads", names, "the workloads to run")
		f.Factor(&o.scale, "scale", 1, "multiplies the duration, the messages and the clients of each workload")
		o.declareAMQPBrokers(f, 0)
	},
}, {
	name: "volume", short: "Latency and device writes under steady AMQP load, on imitated cloud volumes",
	method: `Messages of 60 to 450 bytes go at a constant rate to random queues, whose workers acknowledge them.
spread-200x500 has 200 queues and 500 messages a second. A latency counts from when a message was due until its
delivery. The requests and the KiB are what one node writes to its device for one message.`,
	runs: 3, measure: measureVolume,
	flags: func(o *options, f *runner.Flags) {
		names := lists.Map(traffic.SteadyWorkloads, func(w traffic.Steady) string { return w.Name })
		f.SomeOf(&o.parts, "workloads", names, "the workloads to run")
		f.Period(&o.duration, "duration", 2*time.Minute, "measured time of a run")
		f.Delay(&o.warm, "warm-up", 10*time.Second, "load before the measured time")
		o.declareAMQPBrokers(f, 3000)
	},
}}

func (o *options) declarePool(f *runner.Flags) {
	f.BoolVar(&o.pooled, "pool", false, "put all queues into one pool")
}

// All returns a benchmark for each scenario.
func All() []runner.Benchmark {
	return lists.Map(table, func(s scenario) runner.Benchmark { return &command{scenario: s} })
}

// command is a scenario with the values of its flags.
type command struct {
	scenario
	options options
}

// Declare implements runner.Benchmark.
func (c *command) Declare(f *runner.Flags) {
	f.Describe(c.name, c.short, c.method)
	f.Runs(c.runs, "runs, each on new nodes; the report gives their medians")
	c.flags(&c.options, f)
}

// Measure implements runner.Benchmark. Each run measures each value of --queues, if the scenario has that flag.
func (c *command) Measure(ctx context.Context, r *runner.Run) error {
	var runs []*run
	for _, queues := range c.options.queueCounts {
		runs = append(runs, &run{Run: r, options: c.options, queues: queues, label: report.Plural(queues, "queue") + ": "})
	}
	if runs == nil {
		runs = []*run{{Run: r, options: c.options}}
	}
	for range r.Samples {
		for _, one := range runs {
			r.Announce(one.label + "starting")
			if err := c.measure(ctx, one); err != nil {
				return err
			}
		}
	}
	return nil
}

// run is one run of a scenario.
type run struct {
	*runner.Run
	options
	queues int    // one of queueCounts
	label  string // begins the names of its figures
}

// trial is a run's measurement on one cluster of weida.
type trial struct {
	*cluster.Trial
	run *run
}

func (r *run) withTrial(ctx context.Context, spec cluster.Spec, steps func(trial)) error {
	return cluster.WithTrial(ctx, r.Run, spec, func(t *cluster.Trial) { steps(trial{t, r}) })
}

// figure reports a number. It also announces it, because a run can take an hour.
func (r *run) figure(what string, value float64, unit string) {
	r.Add(r.label+what, value, unit)
	r.Announce(fmt.Sprintf("%s%s: %.2f %s", r.label, what, value, unit))
}

// figure reports a number, unless a step has failed and left it at zero.
func (t trial) figure(what string, value float64, unit string) {
	if t.Err == nil {
		t.run.figure(what, value, unit)
	}
}

// memory reports the largest RSS among the nodes, and the largest peak since a node's start.
func (t trial) memory(when string) {
	used := t.Usage()
	t.figure(when+": RSS", report.MiB(used.RSS), "MiB")
	t.figure(when+": peak RSS", report.MiB(used.PeakRSS), "MiB")
}

// idleCPU waits for --rest, and reports the CPU time of all nodes meanwhile.
func (t trial) idleCPU(when string) {
	t.figure(when+": idle CPU", 100*t.IdleCores(t.run.rest), "% of a core")
}
