package pub

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"weida/bench/internal/cluster"
	"weida/bench/internal/drivers"
	"weida/bench/internal/report"
	"weida/bench/internal/runner"
	"weida/broker/wire"
)

// Bench is `bench pub`. It runs the passes of a sweep on weida's driver, once for each level of evidence, and adds
// probes of the disk and of QUIC.
type Bench struct {
	sizes Sizes

	queues      []int
	replicas    int
	bytes       []int
	want        []string
	inFlight    int
	connections int
	rate        float64
	profile     string
	quick       bool

	report.RightAligned
	Publish []Cell   `json:"publish,omitempty"`
	Profile *profile `json:"profile,omitempty"`
}

// New returns the benchmark with its sizes for a run without --quick.
func New(sizes Sizes) *Bench { return &Bench{sizes: sizes} }

// Sizes are the workload sizes of `bench pub`.
type Sizes struct {
	Queues, Bytes []int
	Passes        int
	Ramp, Measure time.Duration // of one closed pass
	Open          time.Duration // of the open loop
	Piece         time.Duration // of one pass of a QUIC probe
	ProbeWrites   int           // before and after the run
	RoundWrites   int           // in each round
}

var (
	Full = Sizes{
		Queues: []int{1, 16, 128}, Bytes: []int{256, 16 << 10}, Passes: 5, Ramp: 300 * time.Millisecond,
		Measure: 2 * time.Second, Open: 5 * time.Second, Piece: time.Second, ProbeWrites: 1000, RoundWrites: 500,
	}
	pubQuick = Sizes{
		Queues: []int{1, 16}, Bytes: []int{256, 16 << 10}, Passes: 1, Ramp: 100 * time.Millisecond,
		Measure: 300 * time.Millisecond, Open: 300 * time.Millisecond, Piece: 200 * time.Millisecond,
		ProbeWrites: 100, RoundWrites: 50,
	}
	Wants = []string{"accepted", "stored:written", "stored:flushed"}
	// replicatedWants are for queues with several replicas, whose commit is flushed on a majority.
	replicatedWants = []string{"replicated:2:flushed", "replicated:3:flushed"}
)

// streamsPerConnection is the default number of queues per connection. A node allows 64 streams on a connection.
const streamsPerConnection = 64

// Declare implements runner.Benchmark.
func (o *Bench) Declare(f *runner.Flags) {
	f.Describe("pub",
		"The broker: messages confirmed per second and their latency, compared with the raw disk and QUIC alone")
	f.IntSliceVar(&o.queues, "queues", nil, "numbers of queues (default 1,16,128)")
	f.Replicas(&o.replicas, 1, "replicas per queue, and number of node processes: 1 or 3; with 3, the "+
		"defaults are 1,16,128,1000 queues, 256 bytes and "+strings.Join(replicatedWants, ","))
	f.IntSliceVar(&o.bytes, "bytes", nil, "body sizes (default 256,16384)")
	f.StringSliceVar(&o.want, "want", Wants, "levels of evidence")
	f.Number(&o.inFlight, "in-flight", drivers.InFlight, 1, "unanswered messages of the closed loop, over all queues")
	f.Number(&o.connections, "connections", 0, 0, "client connections (default one for each 64 queues)")
	f.Float64Var(&o.rate, "rate", 0, "messages per second of the open loop, over all queues "+
		"(default half the closed loop's)")
	f.StringVar(&o.profile, "profile", "",
		"add a pass that writes CPU profiles to `FILE` (first node), FILE.node2, … and FILE.client")
	f.BoolVar(&o.quick, "quick", false, "short passes and fewer rows: checks that the benchmark works")
	f.Gate("; not with --quick")
	f.Want("rate", "at least 0", func() bool { return o.rate >= 0 })
	f.Check(func() error { return o.prepare(f.Run) })
}

func (o *Bench) validate() error {
	known := Wants
	if o.replicas > 1 {
		known = slices.Concat(Wants, replicatedWants)
	}
	if !runner.AllKnown(o.want, known) {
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

func (o *Bench) prepare(r *runner.Run) error {
	other := o.quick || len(o.queues)+len(o.bytes) > 0 || len(o.want) != len(Wants) || o.inFlight != drivers.InFlight
	if r.Gate && o.replicas == 1 && other {
		return errors.New("--gate cannot be combined with --quick, --queues, --bytes, --want or --in-flight: " +
			"the targets apply to the default sizes")
	}
	if o.replicas > 1 {
		o.sizes.Queues = []int{1, 16, 128, 1000}
	}
	if o.quick {
		o.sizes = pubQuick
	}
	if o.replicas > 1 {
		o.sizes.Bytes = []int{cluster.SmallBody}
		if !r.Flags.Changed("want") {
			o.want = replicatedWants
		}
	}
	if len(o.queues) == 0 {
		o.queues = o.sizes.Queues
	}
	if len(o.bytes) == 0 {
		o.bytes = o.sizes.Bytes
	}
	r.Samples, r.ProbeWrites = o.sizes.Passes, o.sizes.ProbeWrites
	return o.validate()
}

// Measure implements runner.Benchmark.
func (o *Bench) Measure(ctx context.Context, r *runner.Run) error {
	for _, bytes := range o.bytes {
		for _, queues := range o.queues {
			name := fmt.Sprintf("%s, %d B", report.Plural(queues, "queue"), bytes)
			r.Announce(name)
			if err := o.measureCell(ctx, r, queues, bytes); err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
		}
	}
	if !o.quick {
		o.Check(&r.Report)
	}
	return nil
}
