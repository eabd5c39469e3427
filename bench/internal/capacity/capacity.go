package main

import (
	"context"
	"fmt"
	"io"
	"time"

	"weida/broker/control"
	"weida/broker/wire"
	"weida/internal/lists"
)

// capacityBench is one of the commands that measure what a node needs for many queues, messages, keys or connections.
type capacityBench struct {
	capacityCommand
	// Each command has some of these flags.
	queues, replicas, messages, priorities, keys, connections int
	depths                                                    []int
	plaintext                                                 bool
	rest                                                      time.Duration

	Queues      *manyQueues      `json:"queues,omitempty"`
	Backlog     *backlog         `json:"backlog,omitempty"`
	Depths      []depthCost      `json:"depths,omitempty"`
	Delayed     *delayedCost     `json:"delayed,omitempty"`
	Keys        *keysCost        `json:"keys,omitempty"`
	Connections *connectionsCost `json:"connections,omitempty"`
}

type capacityCommand struct {
	name, short string
	targets     string // ends the help of --gate
	flags       func(o *capacityBench, f *flags)
	run         func(*capacityBench, context.Context, *run) error
	text        func(*capacityBench, io.Writer)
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
	targets: "sizes have targets", run: (*capacityBench).measureScale, text: (*capacityBench).scaleLines,
	flags: func(o *capacityBench, f *flags) {
		f.count(&o.queues, "queues", scaleQueues, 0, "number of idle queues to create; 0 skips this part")
		f.replicas(&o.replicas, 1, "replicas per queue, and number of nodes: 1 or 3")
		f.period(&o.rest, "rest", 20*time.Second, "how long the queues idle before and during the measurement")
		f.count(&o.messages, "messages", scaleMessages, 0, "backlog of 256-byte messages in one queue; 0 skips this part")
		f.count(&o.priorities, "priorities", 1, 1, "priorities that the backlog mixes at random; above 1 it is also drained")
		f.want("priorities", fmt.Sprint("at most ", wire.RaisedPriorityMax+1),
			func() bool { return o.priorities <= wire.RaisedPriorityMax+1 })
		f.run.Samples = 3
	},
}, {
	name: "depth", short: "Messages of mixed sizes pass through a shallow and a deep queue",
	targets: "depths have targets", run: (*capacityBench).measureDepth, text: (*capacityBench).depthLines,
	flags: func(o *capacityBench, f *flags) {
		f.counts(&o.depths, "depths", []int{500_000, depthDeep}, "numbers of waiting messages; each gets its own node")
		f.count(&o.messages, "messages", 1_000_000, 1, "number of messages that are published and consumed in a pass")
		f.runs(3, "passes at each depth")
	},
}, {
	name: "delayed", short: "Many delayed messages: memory and CPU while they wait, also after kill -9",
	targets: "size has targets", run: (*capacityBench).measureDelayed, text: (*capacityBench).delayedLines,
	flags: func(o *capacityBench, f *flags) {
		f.count(&o.messages, "messages", delayedMessages, 1, "number of delayed 256-byte messages in one queue")
		f.period(&o.rest, "rest", 10*time.Second, "how long the node idles before and during each measurement")
	},
}, {
	name: "keys", short: "Many idempotency keys: the memory of a node, and the rate with and without keys",
	targets: "size has a target", run: (*capacityBench).measureKeys, text: (*capacityBench).keysLines,
	flags: func(o *capacityBench, f *flags) {
		f.count(&o.keys, "keys", targetKeys, 1, "number of keys that one queue remembers")
		f.want("keys", "at most 10000000", func() bool { return o.keys <= control.DeduplicationKeysMax })
		f.replicas(&o.replicas, 3, "replicas of the queue, and nodes")
		f.period(&o.rest, "rest", 10*time.Second, "how long the nodes idle before their memory is measured")
	},
}, {
	name: "connections", short: "Many idle AMQP connections: the memory of their node",
	targets: "size has a target", run: (*capacityBench).measureConnections, text: (*capacityBench).connectionsLines,
	flags: func(o *capacityBench, f *flags) {
		f.count(&o.connections, "connections", targetConnections, 1, "number of connections")
		f.BoolVar(&o.plaintext, "plaintext", false, "connect without TLS")
		f.period(&o.rest, "rest", 30*time.Second, "how long the connections idle before the memory is measured")
	},
}}

// newCapacity returns the command with a name.
func newCapacity(name string) *capacityBench {
	return &capacityBench{capacityCommand: lists.First(capacityCommands, func(c capacityCommand) bool { return c.name == name })}
}

// Declare implements runner.Benchmark.
func (o *capacityBench) Declare(f *flags) {
	f.describe(o.name, o.short)
	o.flags(o, f)
	f.gate("; only the default " + o.targets)
}

// Measure implements runner.Benchmark.
func (o *capacityBench) Measure(ctx context.Context, r *run) error { return o.run(o, ctx, r) }

// WriteText implements report.Printer.
func (o *capacityBench) WriteText(w io.Writer) { o.text(o, w) }
