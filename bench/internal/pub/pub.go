package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"weida/broker/wire"
)

// pubBench is `bench pub`. It runs the passes of a sweep on weida's driver, once for each level of evidence, and adds
// probes of the disk and of QUIC.
type pubBench struct {
	sizes pubSizes

	queues      []int
	replicas    int
	bytes       []int
	want        []string
	inFlight    int
	connections int
	rate        float64
	profile     string
	quick       bool

	RightAligned
	Publish []pubCell `json:"publish,omitempty"`
	Profile *profile  `json:"profile,omitempty"`
}

// newPub returns the benchmark with its sizes for a run without --quick.
func newPub(sizes pubSizes) *pubBench { return &pubBench{sizes: sizes} }

// pubSizes are the workload sizes of `bench pub`.
type pubSizes struct {
	queues, bytes []int
	passes        int
	ramp, measure time.Duration // of one closed pass
	open          time.Duration // of the open loop
	piece         time.Duration // of one pass of a QUIC probe
	probeWrites   int           // before and after the run
	roundWrites   int           // in each round
}

var (
	pubFull = pubSizes{
		queues: []int{1, 16, 128}, bytes: []int{256, 16 << 10}, passes: 5, ramp: 300 * time.Millisecond,
		measure: 2 * time.Second, open: 5 * time.Second, piece: time.Second, probeWrites: 1000, roundWrites: 500,
	}
	pubQuick = pubSizes{
		queues: []int{1, 16}, bytes: []int{256, 16 << 10}, passes: 1, ramp: 100 * time.Millisecond,
		measure: 300 * time.Millisecond, open: 300 * time.Millisecond, piece: 200 * time.Millisecond,
		probeWrites: 100, roundWrites: 50,
	}
	pubWants = []string{"accepted", "stored:written", "stored:flushed"}
	// replicatedWants are for queues with several replicas, whose commit is flushed on a majority.
	replicatedWants = []string{"replicated:2:flushed", "replicated:3:flushed"}
)

// streamsPerConnection is the default number of queues per connection. A node allows 64 streams on a connection.
const streamsPerConnection = 64

// Declare implements runner.Benchmark.
func (o *pubBench) Declare(f *flags) {
	f.describe("pub",
		"The broker: messages confirmed per second and their latency, compared with the raw disk and QUIC alone")
	f.IntSliceVar(&o.queues, "queues", nil, "numbers of queues (default 1,16,128)")
	f.replicas(&o.replicas, 1, "replicas per queue, and number of node processes: 1 or 3; with 3, the "+
		"defaults are 1,16,128,1000 queues, 256 bytes and "+strings.Join(replicatedWants, ","))
	f.IntSliceVar(&o.bytes, "bytes", nil, "body sizes (default 256,16384)")
	f.StringSliceVar(&o.want, "want", pubWants, "levels of evidence")
	f.count(&o.inFlight, "in-flight", inFlight, 1, "unanswered messages of the closed loop, over all queues")
	f.count(&o.connections, "connections", 0, 0, "client connections (default one for each 64 queues)")
	f.Float64Var(&o.rate, "rate", 0, "messages per second of the open loop, over all queues "+
		"(default half the closed loop's)")
	f.StringVar(&o.profile, "profile", "",
		"add a pass that writes CPU profiles to `FILE` (first node), FILE.node2, … and FILE.client")
	f.BoolVar(&o.quick, "quick", false, "short passes and fewer rows: checks that the benchmark works")
	f.gate("; not with --quick")
	f.want("rate", "at least 0", func() bool { return o.rate >= 0 })
	f.check(func() error { return o.prepare(f.run) })
}

func (o *pubBench) validate() error {
	known := pubWants
	if o.replicas > 1 {
		known = slices.Concat(pubWants, replicatedWants)
	}
	if !allKnown(o.want, known) {
		return fmt.Errorf("--want %v: want some of %v", o.want, known)
	}
	for _, n := range o.queues {
		if n < 1 || n > 1000 {
			return fmt.Errorf("--queues %d: between 1 and 1000", n)
		}
		if o.connections > 0 && (n+o.connections-1)/o.connections > streamsPerConnection {
			return fmt.Errorf("--connections %d: a connection can serve only %d of the %d queues", o.connections,
				streamsPerConnection, n)
		}
	}
	for _, n := range o.bytes {
		if n < 1 || n > wire.InlineMax {
			return fmt.Errorf("--bytes %d: between 1 and %d, the largest inline body", n, wire.InlineMax)
		}
	}
	return nil
}

func (o *pubBench) prepare(r *run) error {
	other := o.quick || len(o.queues)+len(o.bytes) > 0 || len(o.want) != len(pubWants) || o.inFlight != inFlight
	if r.gate && o.replicas == 1 && other {
		return errors.New("--gate cannot be combined with --quick, --queues, --bytes, --want or --in-flight: " +
			"the targets apply to the default sizes")
	}
	if o.replicas > 1 {
		o.sizes.queues = []int{1, 16, 128, 1000}
	}
	if o.quick {
		o.sizes = pubQuick
	}
	if o.replicas > 1 {
		o.sizes.bytes = []int{smallBody}
		if !r.flags.Changed("want") {
			o.want = replicatedWants
		}
	}
	if len(o.queues) == 0 {
		o.queues = o.sizes.queues
	}
	if len(o.bytes) == 0 {
		o.bytes = o.sizes.bytes
	}
	r.Samples, r.probeWrites = o.sizes.passes, o.sizes.probeWrites
	return o.validate()
}

// Measure implements runner.Benchmark.
func (o *pubBench) Measure(ctx context.Context, r *run) error {
	for _, bytes := range o.bytes {
		for _, queues := range o.queues {
			name := fmt.Sprintf("%s, %d B", plural(queues, "queue"), bytes)
			r.announce(name)
			if err := o.measureCell(ctx, r, queues, bytes); err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
		}
	}
	if !o.quick {
		o.checkPub(&r.report)
	}
	return nil
}
