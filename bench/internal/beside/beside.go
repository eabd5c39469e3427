// Package beside is `bench beside`, which measures one queue's latency while another queue has a fault.
//
// The background traffic is the same in all phases. Latency is measured until the confirm, and until the delivery.
// --own-disk does not exclude other programs' use of the CPU.
//
// damaged flips two bits a second. failing uses a new queue in each phase. searched has bodies of 256 bytes. With three
// replicas, the fault is on the leader of the measured queue.
//
// failing and stalled use ext4 on an emulated device that recognises the blocks of one queue by their contents. Other
// blocks and flushes of other files proceed, but a syncfs waits for the stalled file. A device that stalls completely
// stops all of its queues, and their leaders move to other nodes.
//
// Ratio is the p99 of a fault phase divided by the p99 of the two phases around it. Noise is the larger p99 of those
// two phases divided by the smaller. A ratio within the noise shows no effect.
//
// large measures the body alone before and after the run.
package beside

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"weida/bench/internal/cluster"
	"weida/bench/internal/report"
	"weida/bench/internal/runner"
	"weida/broker/client"
	"weida/broker/wire"
	"weida/fuzz/powercut"
	"weida/fuzz/testbed/latency"
)

// Bench holds the flags of the command, and its results.
type Bench struct {
	what     string
	replicas int
	want     string
	bytes    int
	rate     float64
	pairs    int
	queues   int
	messages int
	phase    time.Duration
	body     report.SizeFlag
	ownDisk  bool

	wanted wire.Want

	report.RightAligned
	Beside *Result `json:"beside,omitempty"`
}

// warmUp precedes the first phase.
const warmUp = 2 * time.Second

// besideKinds are the faults that the other queue can have.
var besideKinds = []string{"nothing", "damaged", "failing", "stalled", "large", "polled", "searched"}

// ratioMax is the target per fault: the largest allowed ratio of p99 in fault phases to p99 in healthy phases.
var ratioMax = map[string]float64{
	"damaged": 1.3, "failing": 1.3, "stalled": 1.3, "large": 3, "polled": 2, "searched": 2,
}

// Declare implements runner.Benchmark.
func (o *Bench) Declare(f *runner.Flags) {
	f.Describe("beside", "One queue's latency while another queue on the same node has a fault")
	f.Cmd.Long = `Publishes to one queue and consumes from it at a fixed rate. Latency runs from the time when a
message was due. Another queue on the node alternates between healthy phases and fault phases, and the report compares
the two.

  nothing   no fault; shows the noise of the measurement
  damaged   bits flip in its files, while the node scrubs continuously and the whole queue is read
  failing   write-back of its file fails with an I/O error (needs root, FUSE and loop devices)
  stalled   writes to its file hang, and so does its flush (needs the same)
  large     one body of --body bytes is published and read back; its speed is compared with its speed alone
  polled    --queues queues are listed every 5 s through RabbitMQ's management API
  searched  a search reads all of its --messages messages`
	f.StringVar(&o.what, "what", "nothing", "the fault of the other queue: "+strings.Join(besideKinds, ", "))
	f.Replicas(&o.replicas, 1, "replicas per queue, and number of node processes: 1 or 3")
	f.StringVar(&o.want, "want", "", "requested evidence (default stored:flushed, or replicated:2:flushed)")
	f.IntVar(&o.bytes, "bytes", 1024, "body size on the measured queue")
	f.Factor(&o.rate, "rate", 250, "messages per second on the measured queue")
	f.Number(&o.pairs, "pairs", 6, 1, "number of fault phases")
	f.Period(&o.phase, "phase", 8*time.Second, "length of each phase; large and searched take as long as they need")
	f.Number(&o.queues, "queues", 10_000, 2, "with polled: number of queues")
	f.Number(&o.messages, "messages", 1_000_000, 2, "with searched: number of messages")
	o.body = 1 << 30
	f.Var(&o.body, "body", "size of the large body")
	f.BoolVar(&o.ownDisk, "own-disk", false, "give each node an emulated disk in memory, to exclude other "+
		"programs' writes (implied by failing and stalled; needs root, FUSE and loop devices)")
	f.Gate("")
	f.Want("what", "one of "+strings.Join(besideKinds, ", "), func() bool { return slices.Contains(besideKinds, o.what) })
	f.Want("bytes", fmt.Sprint(latency.BytesMin, " to ", wire.InlineMax),
		func() bool { return o.bytes >= latency.BytesMin && o.bytes <= wire.InlineMax })
	f.Want("body", "more than "+report.SizeName(wire.InlineMax), func() bool { return o.body > wire.InlineMax })
	f.Check(func() (err error) {
		f.Run.Samples, o.want = o.pairs, cmp.Or(o.want, cluster.WantOf(o.replicas).String())
		o.wanted, err = wire.ParseWant(o.want)
		return err
	})
}

// Measure implements runner.Benchmark.
func (o *Bench) Measure(ctx context.Context, r *runner.Run) (err error) {
	b := &besideRun{o: o, run: r}
	spec := cluster.Spec{Queues: 2, Replicas: o.replicas}
	switch o.what {
	case "failing":
		spec.Queues = 1 + o.pairs // a queue whose flush failed stays read-only
	case "polled":
		spec.Queues, spec.Configure = o.queues, cluster.Setting("rabbitmqAPI", true)
	case "searched":
		spec.Configure = cluster.Setting("adminMessages", true)
	case "damaged":
		spec.Configure = cluster.Setting("scrub", cluster.ScrubSettings{Every: time.Second})
	}
	if o.ownDisk || o.what == "failing" || o.what == "stalled" {
		if b.disks, err = runner.NewEmulatedDisks(o.replicas, powercut.Options{Size: 4 << 30}); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, b.disks.Close()) }()
		spec.Data = func(node int, name string) string { return filepath.Join(b.disks.List[node].Mount(), name) }
	}
	return cluster.WithTrial(ctx, r, spec, b.measure)
}

// besideRun is one run of `bench beside`: a cluster, the measured queue, and other queues that have faults.
type besideRun struct {
	o          *Bench
	run        *runner.Run
	disks      runner.EmulatedDisks // empty if the nodes have none
	nodes      *cluster.Cluster
	probe      *latency.Probe   // on the measured queue
	other      *client.Client   // for the queues with faults
	background sync.WaitGroup   // the traffic of those queues
	phases     []latency.Window // healthy phases and fault phases alternate; the first and the last are healthy
}

func (b *besideRun) measure(t *cluster.Trial) {
	b.nodes = t.Cluster
	b.other = t.Dial(0)
	measured := t.Dial(0)
	ctx, cancel := context.WithCancel(t.Ctx)
	defer b.background.Wait()
	defer cancel()
	f := newFault(b)
	t.Do(func() error { return f.start(ctx) })
	const id = "measured"
	options := latency.Options{
		Queue: cluster.QueueName(0), Rate: b.o.rate, Bytes: b.o.bytes, Redelivery: true,
		Producer: client.ProducerOptions{Want: b.o.wanted, ID: id, Patience: time.Minute},
		Consumer: client.ConsumerOptions{Subscription: id, Patience: time.Minute},
	}
	var before, after map[string]uint64
	b.probe = t.Probe(measured, options, func() {
		t.Pause(warmUp)
		before = t.Terms()
		b.runPhases(t, f)
		after = t.Terms()
	})
	result := cluster.Get(t, b.summary)
	if t.Err != nil {
		return
	}
	if l, ok := f.(*large); ok {
		t.Err = l.runAlone(ctx)
		result.Large = l.summary(result.Confirmed.Well)
	}
	result.Elections = int64(after[""] - before[""] + after[options.Queue] - before[options.Queue])
	result.PeakRSS = t.Memory().PeakRSS
	b.o.Beside = result
	b.o.Check(&b.run.Report)
}

func (b *besideRun) runPhases(t *cluster.Trial, f fault) {
	for pair := 0; pair < b.o.pairs && t.Err == nil; pair++ {
		b.run.Announce(fmt.Sprintf("pair %d of %d: healthy", pair+1, b.o.pairs))
		b.phases = append(b.phases, t.Pause(b.o.phase))
		b.run.Announce(fmt.Sprintf("pair %d of %d: %s", pair+1, b.o.pairs, b.o.what))
		b.phases = append(b.phases, t.Window(func() error { return runner.Within(b.o.what, f.apply(t.Ctx, pair)) }))
		t.Do(func() error { return runner.Within("after "+b.o.what, f.awaitRecovery(t.Ctx)) })
	}
	b.phases = append(b.phases, t.Pause(b.o.phase))
}
