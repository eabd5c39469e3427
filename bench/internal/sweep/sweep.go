package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"
)

// sweepBench is `bench sweep`.
type sweepBench struct {
	parts  []string
	custom customPlan
	choice brokerChoice
	volume volumeFlags

	runs           int
	warm, duration time.Duration
	profile        string
	roundRobin     bool

	from, save, plot string // paths

	points  []workload
	brokers []*sweepBroker
	report  *report

	RightAligned
	Sweep *sweep `json:"sweep,omitempty"`
}

// run measures or reads a report, and prints it.
func (o *sweepBench) run(c *cobra.Command, r *run) (err error) {
	if err := errors.Join(checkWritable(o.plot), checkWritable(o.save)); err != nil {
		return err
	}
	if o.from == "" {
		err = r.execute(c.Context(), o)
	} else {
		err = o.read(r)
	}
	if err != nil {
		return err
	}
	o.Sweep.check(&r.report)
	return errors.Join(o.writeFiles(r), r.finish(c.OutOrStdout(), o))
}

// Declare implements runner.Benchmark.
func (o *sweepBench) Declare(f *flags) {
	f.describe("sweep", "Replicated throughput against the number of queues and the body size, beside a rival")
	o.report = &f.run.report
	f.cmd.RunE = func(c *cobra.Command, _ []string) error { return o.run(c, f.run) }
	f.cmd.Long = `Runs three node processes and one client process. Every queue has three replicas and one producer,
which asks for replicated:2:flushed, or for replicated:2:written if the queue's durability is written.
The brokers take turns, and only one runs at a time.

The default plan has four parts, with incompressible bodies:

  queues    1, 16, 128, 1000 and (weida alone) 10000 queues; 256 B; 256 messages in flight over all queues
  consume   the same, and each queue has a consumer that settles
  sizes     one queue; 16 KiB, 70 KB and 1 MiB; 32 in flight
  window    one queue; 1 KB to 1 MiB; the producer's default window (other brokers skip such points)

--plan json selects the points of sizes with JSON bodies. --queues, --sizes, --bodies, --in-flight and --consume
describe other points instead.`
	f.cmd.Example = `  bench sweep --durability flushed,written --rival nats,rabbitmq --plot sweep.svg --save sweep.json
  bench sweep --from sweep.json --plot sweep.svg
  bench sweep --plan json --compression none,s2,zstd --rival nats-always,nats-always-s2
  bench sweep --queues 1000 --consume=both
  bench sweep --http --plan queues,sizes --rival ./older-weida
  bench sweep --amqp --plan queues,consume --rival rabbitmq
  bench sweep --plan sizes --rival nats-always,nats-always-tls,rabbitmq,rabbitmq-tls
  bench sweep --plan sizes,window --runs 1
  bench sweep --queues 16,1000 --sizes 256,4KB --rival ./older-bench --profile profiles`
	f.StringSliceVar(&o.parts, "plan", defaultParts, "parts to measure; json is another")
	f.IntSliceVar(&o.custom.queues, "queues", []int{1}, "numbers of queues")
	f.StringSliceVar(&o.custom.sizes, "sizes", []string{"256"}, "body sizes, such as 256,16KiB,70KB,1MiB")
	f.StringVar(&o.custom.inFlight, "in-flight", "auto", "unanswered messages over all queues: a number, window (each "+
		"producer's default), or auto (256, and 32 from 16 KiB on)")
	f.StringVar(&o.custom.bodies, "bodies", "random", "random, which does not compress, or json")
	f.StringVar(&o.custom.consume, "consume", "false", "give each queue a consumer that settles: true, false or both")
	f.Lookup("consume").NoOptDefVal = "true"
	f.StringSliceVar(&o.choice.durabilities, "durability", []string{"flushed"},
		"durabilities of weida's queues: flushed, written (as "+writtenName+") or both")
	f.StringSliceVar(&o.choice.compressions, "compression", []string{"none"},
		"compressions of weida's queues: some of none, s2 (as weida-s2) and zstd (as weida-zstd)")
	f.StringSliceVar(&o.choice.rivals, "rival", nil, "brokers to run in turns with weida: "+
		strings.Join(foreignRivals, ", ")+", nats for the first two, or the path of another build of weida or bench")
	f.BoolVar(&o.choice.http, "http", false, "also publish over HTTP with TLS, one message a request, as "+httpName)
	f.BoolVar(&o.choice.amqp, "amqp", false, "also drive weida over AMQP with the client of "+rabbitName+", as "+amqpName)
	f.count(&o.choice.batch, "http-batch", 0, 0, "also publish over HTTP with TLS, `N` messages a request, as "+httpName+
		batchSuffix+"; each queue needs N in flight")
	f.BoolVar(&o.roundRobin, "round-robin", false, "send each message to the next queue, so that few share an entry")
	o.volume.declare(f, 0)
	f.count(&o.runs, "runs", 3, 1, "passes per point and broker; the report gives their medians")
	f.period(&o.duration, "duration", 2*time.Second, "measured time of a pass")
	f.delay(&o.warm, "warm-up", 500*time.Millisecond,
		"load before the measured time; every 80 queues add as much again")
	f.profiles(&o.profile, "write CPU profiles of weida's nodes and client in the last run to `DIR`")
	f.StringVar(&o.plot, "plot", "", "also draw the report as SVG in `FILE`")
	f.StringVar(&o.save, "save", "", "also write the report as JSON to `FILE`")
	f.StringVar(&o.from, "from", "", "measure nothing, and read the report from the JSON in `FILE`")
	f.gate("; only the points of --plan have targets")
	f.check(func() error { return o.prepare(f.run) })
}

// plan validates the options and returns the points to measure. changed reports whether a flag was given.
func (o *sweepBench) plan(changed func(flag string) bool) ([]workload, error) {
	custom := slices.ContainsFunc([]string{"queues", "sizes", "bodies", "in-flight", "consume"}, changed)
	switch {
	case custom && changed("plan"):
		return nil, errors.New("--plan cannot be combined with --queues, --sizes, --bodies, --in-flight or --consume")
	case custom:
		return o.custom.points()
	}
	return namedPlan(o.parts)
}

func (o *sweepBench) prepare(r *run) (err error) {
	r.Samples, r.probeWrites = o.runs, 100
	if o.points, err = o.plan(r.flags.Changed); err != nil {
		return err
	}
	if o.brokers, err = o.choice.brokers(); err != nil {
		return err
	}
	return cmp.Or(checkBatch(o.points, o.choice.batch), o.checkOtherBenches())
}

// checkOtherBenches refuses volumes and JSON bodies for another build of bench. An older one would leave the volumes
// unused, and send incompressible bytes.
func (o *sweepBench) checkOtherBenches() error {
	needsThisBuild := o.volume.requests > 0 || slices.ContainsFunc(o.points, func(w workload) bool { return w.JSON })
	for _, b := range o.brokers {
		if needsThisBuild && !b.isForeign() && b.program != self {
			return fmt.Errorf("--rival %s: for volumes or JSON bodies, name a build of weida instead of bench", b.name)
		}
	}
	return nil
}

// Measure runs the sweep. A sweep that fails still reports the points that it has measured.
func (o *sweepBench) Measure(ctx context.Context, r *run) error {
	for _, b := range o.brokers {
		if b.isNATS() {
			if err := r.buildNATS(ctx); err != nil {
				return err
			}
			b.program = r.nats
		}
	}
	s := &sweepRun{o: *o, dir: r.dir, passes: make(map[passKey][]pass)}
	r.failure = s.run(schedule(o.points, o.brokers, o.runs), r.progress)
	o.Sweep = s.summary(o.points, o.brokers)
	if len(o.Sweep.Points) == 0 {
		return r.failure
	}
	return nil
}

// measuringFlags are the flags that describe a measurement.
var measuringFlags = strings.Fields(
	"plan queues sizes bodies in-flight consume durability compression rival http http-batch amqp runs " +
		"duration warm-up profile volume-requests volume-mib volume-latency volume-fs volume-mount")

// checkWritable returns an error if the report could not be written to path, so that no measurement is lost.
func checkWritable(path string) error {
	if path == "" {
		return nil
	}
	if info, err := os.Stat(path); err == nil && info.IsDir() {
		return fmt.Errorf("cannot write %s: it is a directory", path)
	}
	if err := unix.Access(filepath.Dir(path), unix.W_OK); err != nil {
		return fmt.Errorf("cannot write %s: %w", path, err)
	}
	return nil
}

// read reads the report that an earlier sweep wrote as JSON.
func (o *sweepBench) read(r *run) error {
	if i := slices.IndexFunc(measuringFlags, r.flags.Changed); i >= 0 {
		return fmt.Errorf("--from measures nothing, so --%s has no effect", measuringFlags[i])
	}
	text, err := os.ReadFile(o.from)
	if err != nil {
		return fmt.Errorf("--from: %w", err)
	}
	if err := cmp.Or(json.Unmarshal(text, &r.report), json.Unmarshal(text, o)); err != nil {
		return fmt.Errorf("--from: %s is not a report in JSON: %w", o.from, err)
	}
	if r.Bench != "sweep" || o.Sweep == nil || len(o.Sweep.Points) == 0 {
		return fmt.Errorf("--from: %s holds no points of a sweep", o.from)
	}
	return nil
}

// writeFiles writes the files of --save and --plot. It also fails if --gate has nothing to check.
func (o *sweepBench) writeFiles(r *run) error {
	var errs []error
	if o.save != "" {
		var text bytes.Buffer
		errs = append(errs, r.writeJSON(&text, o), os.WriteFile(o.save, text.Bytes(), 0o644))
	}
	if o.plot != "" {
		errs = append(errs, os.WriteFile(o.plot, o.Sweep.plot(&r.report), 0o644))
	}
	if r.gate && len(r.Gates) == 0 {
		errs = append(errs, errors.New("--gate: no point has a target; use the default plan and --rival nats"))
	}
	return errors.Join(errs...)
}
