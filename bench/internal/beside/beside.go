package main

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

	"weida/broker/client"
	"weida/broker/wire"
	"weida/fuzz/powercut"
	"weida/internal/testbed/latency"
)

// besideBench is `bench beside`.
type besideBench struct {
	what     string
	replicas int
	want     string
	bytes    int
	rate     float64
	pairs    int
	queues   int
	messages int
	phase    time.Duration
	body     sizeFlag
	ownDisk  bool

	wanted wire.Want

	RightAligned
	Beside *beside `json:"beside,omitempty"`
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
func (o *besideBench) Declare(f *flags) {
	f.describe("beside", "One queue's latency while another queue on the same node has a fault")
	f.cmd.Long = `Publishes to one queue and consumes from it at a fixed rate. Latency runs from the time when a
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
	f.replicas(&o.replicas, 1, "replicas per queue, and number of node processes: 1 or 3")
	f.StringVar(&o.want, "want", "", "requested evidence (default stored:flushed, or replicated:2:flushed)")
	f.IntVar(&o.bytes, "bytes", 1024, "body size on the measured queue")
	f.factor(&o.rate, "rate", 250, "messages per second on the measured queue")
	f.count(&o.pairs, "pairs", 6, 1, "number of fault phases")
	f.period(&o.phase, "phase", 8*time.Second, "length of each phase; large and searched take as long as they need")
	f.count(&o.queues, "queues", 10_000, 2, "with polled: number of queues")
	f.count(&o.messages, "messages", 1_000_000, 2, "with searched: number of messages")
	o.body = 1 << 30
	f.Var(&o.body, "body", "size of the large body")
	f.BoolVar(&o.ownDisk, "own-disk", false, "give each node an emulated disk in memory, to exclude other "+
		"programs' writes (implied by failing and stalled; needs root, FUSE and loop devices)")
	f.gate("")
	f.want("what", "one of "+strings.Join(besideKinds, ", "), func() bool { return slices.Contains(besideKinds, o.what) })
	f.want("bytes", fmt.Sprint(latency.BytesMin, " to ", wire.InlineMax),
		func() bool { return o.bytes >= latency.BytesMin && o.bytes <= wire.InlineMax })
	f.want("body", "more than "+sizeName(wire.InlineMax), func() bool { return o.body > wire.InlineMax })
	f.check(func() (err error) {
		f.run.Samples, o.want = o.pairs, cmp.Or(o.want, wantOf(o.replicas).String())
		o.wanted, err = wire.ParseWant(o.want)
		return err
	})
}

// Measure implements runner.Benchmark.
func (o *besideBench) Measure(ctx context.Context, r *run) (err error) {
	b := &besideRun{o: o, run: r}
	spec := clusterSpec{queues: 2, replicas: o.replicas}
	switch o.what {
	case "failing":
		spec.queues = 1 + o.pairs // a queue whose flush failed stays read-only
	case "polled":
		spec.queues, spec.configure = o.queues, setting("rabbitmqAPI", true)
	case "searched":
		spec.configure = setting("adminMessages", true)
	case "damaged":
		spec.configure = setting("scrub", scrubSettings{Every: time.Second})
	}
	if o.ownDisk || o.what == "failing" || o.what == "stalled" {
		if b.disks, err = newEmulatedDisks(o.replicas, powercut.Options{Size: 4 << 30}); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, b.disks.close()) }()
		spec.data = func(node int, name string) string { return filepath.Join(b.disks.list[node].Mount(), name) }
	}
	return r.withTrial(ctx, spec, b.measure)
}

// besideRun is one run of `bench beside`: a cluster, the measured queue, and other queues that have faults.
type besideRun struct {
	o          *besideBench
	run        *run
	disks      emulatedDisks // empty if the nodes have none
	nodes      *cluster
	probe      *latency.Probe   // on the measured queue
	other      *client.Client   // for the queues with faults
	background sync.WaitGroup   // the traffic of those queues
	phases     []latency.Window // healthy phases and fault phases alternate; the first and the last are healthy
}

func (b *besideRun) measure(t *trial) {
	b.nodes, b.other = t.n, t.dial(0)
	measured := t.dial(0)
	ctx, cancel := context.WithCancel(t.ctx)
	defer b.background.Wait()
	defer cancel()
	f := newFault(b)
	t.do(func() error { return f.start(ctx) })
	const id = "measured"
	options := latency.Options{
		Queue: queueName(0), Rate: b.o.rate, Bytes: b.o.bytes, Redelivery: true,
		Producer: client.ProducerOptions{Want: b.o.wanted, ID: id, Patience: time.Minute},
		Consumer: client.ConsumerOptions{Subscription: id, Patience: time.Minute},
	}
	var before, after map[string]uint64
	b.probe = t.probe(measured, options, func() {
		t.pause(warmUp)
		before = t.terms()
		b.runPhases(t, f)
		after = t.terms()
	})
	result := get(t, b.summary)
	if t.err != nil {
		return
	}
	if l, ok := f.(*large); ok {
		t.err = l.runAlone(ctx)
		result.Large = l.summary(result.Confirmed.Well)
	}
	result.Elections = int64(after[""] - before[""] + after[options.Queue] - before[options.Queue])
	result.PeakRSS = t.memory().PeakRSS
	b.o.Beside = result
	b.o.checkBeside(&b.run.report)
}

func (b *besideRun) runPhases(t *trial, f fault) {
	for pair := 0; pair < b.o.pairs && t.err == nil; pair++ {
		b.run.announce(fmt.Sprintf("pair %d of %d: healthy", pair+1, b.o.pairs))
		b.phases = append(b.phases, t.pause(b.o.phase))
		b.run.announce(fmt.Sprintf("pair %d of %d: %s", pair+1, b.o.pairs, b.o.what))
		b.phases = append(b.phases, t.window(func() error { return within(b.o.what, f.apply(t.ctx, pair)) }))
		t.do(func() error { return within("after "+b.o.what, f.awaitRecovery(t.ctx)) })
	}
	b.phases = append(b.phases, t.pause(b.o.phase))
}
