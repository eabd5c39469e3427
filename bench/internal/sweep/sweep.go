package sweep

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

	"weida/bench/internal/cluster"
	"weida/bench/internal/drivers"
	"weida/bench/internal/report"
	"weida/bench/internal/runner"
)

// Bench holds the flags of the command, and its results.
type Bench struct {
	parts  []string
	custom customPlan
	choice brokerChoice
	volume runner.VolumeFlags

	runs           int
	warm, duration time.Duration
	rivalLimit     time.Duration
	profile        string

	from, save, plot string // paths

	points  []Workload
	brokers []*sweepBroker
	report  *report.Report

	report.RightAligned
	Sweep *Result `json:"sweep,omitempty"`
}

const defaultRivalLimit = 10 * time.Minute

// run measures or reads a report, and prints it.
func (o *Bench) run(c *cobra.Command, r *runner.Run) (err error) {
	if err := errors.Join(checkWritable(o.plot), checkWritable(o.save)); err != nil {
		return err
	}
	if o.from == "" {
		err = r.Execute(c.Context(), o)
	} else {
		err = o.read(r)
	}
	if err != nil {
		return err
	}
	o.Sweep.check(&r.Report)
	return errors.Join(o.writeFiles(r), r.Finish(c.OutOrStdout(), o))
}

// Declare implements runner.Benchmark.
func (o *Bench) Declare(f *runner.Flags) {
	f.Describe("sweep", "Replicated throughput against the number of queues and the body size, beside a rival")
	o.report = &f.Run.Report
	f.Cmd.RunE = func(c *cobra.Command, _ []string) error { return o.run(c, f.Run) }
	f.Cmd.Long = `Runs three node processes and one client process. Every queue has three replicas and one producer,
which asks for replicated:2:flushed, or for replicated:2:written if the queue's durability is written.
The brokers take turns, and only one runs at a time.

The default plan has four parts, with incompressible bodies:

  queues    1, 16, 128, 1000, 10000 and 100000 queues; 256 B; 256 messages in flight over all queues
  consume   the same up to 10000 queues, and each queue has a consumer that settles
  sizes     one queue; 16 KiB, 70 KB and 1 MiB; 32 in flight
  window    one queue; 1 KB to 1 MiB; the producer's default window (other brokers skip such points)

--plan json selects the points of sizes with JSON bodies. --queues, --sizes, --bodies, --in-flight and --consume
describe other points instead.`
	f.Cmd.Example = `  bench sweep --durability flushed,written --rival nats,rabbitmq --plot sweep.svg --save sweep.json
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
		"durabilities of weida's queues: flushed, written (as "+drivers.WrittenName+") or both")
	f.StringSliceVar(&o.choice.compressions, "compression", []string{"none"},
		"compressions of weida's queues: some of none, s2 (as weida-s2) and zstd (as weida-zstd)")
	f.StringSliceVar(&o.choice.rivals, "rival", nil, "brokers to run in turns with weida: "+
		strings.Join(foreignRivals, ", ")+", nats for the first two, or the path of another build of weida or bench")
	f.Period(&o.rivalLimit, "rival-limit", defaultRivalLimit,
		"time in which JetStream or RabbitMQ must have its queues; otherwise it skips that many queues and more")
	f.BoolVar(&o.choice.http, "http", false,
		"also publish over HTTP with TLS, one message a request, as "+drivers.HTTPName)
	f.BoolVar(&o.choice.redo, "redo", false, "also run weida with the setting redo, as "+drivers.RedoName)
	f.BoolVar(&o.choice.amqp, "amqp", false,
		"also drive weida over AMQP with the client of "+drivers.RabbitName+", as "+drivers.AMQPName)
	f.Number(&o.choice.batch, "http-batch", 0, 0,
		"also publish over HTTP with TLS, `N` messages a request, as "+drivers.HTTPName+
			drivers.BatchSuffix+"; each queue needs N in flight")
	o.volume.Declare(f, 0)
	f.Number(&o.runs, "runs", 3, 1, "passes per point and broker; the report gives their medians")
	f.Period(&o.duration, "duration", 2*time.Second, "measured time of a pass")
	f.Delay(&o.warm, "warm-up", 500*time.Millisecond,
		"load before the measured time; up to 10000, every 80 queues add as much again")
	f.Profiles(&o.profile, "write CPU profiles of weida's nodes and client in the last run to `DIR`")
	f.StringVar(&o.plot, "plot", "", "also draw the report as SVG in `FILE`")
	f.StringVar(&o.save, "save", "", "also write the report as JSON to `FILE`")
	f.StringVar(&o.from, "from", "", "measure nothing, and read the report from the JSON in `FILE`")
	f.Gate("; only the points of --plan have targets")
	f.Check(func() error { return o.prepare(f.Run) })
}

// plan validates the options and returns the points to measure. changed reports whether a flag was given.
func (o *Bench) plan(changed func(flag string) bool) ([]Workload, error) {
	custom := slices.ContainsFunc([]string{"queues", "sizes", "bodies", "in-flight", "consume"}, changed)
	switch {
	case custom && changed("plan"):
		return nil, errors.New("--plan cannot be combined with --queues, --sizes, --bodies, --in-flight or --consume")
	case custom:
		return o.custom.points()
	}
	return namedPlan(o.parts)
}

func (o *Bench) prepare(r *runner.Run) (err error) {
	r.Samples, r.ProbeWrites = o.runs, 100
	if o.points, err = o.plan(r.Flags.Changed); err != nil {
		return err
	}
	if o.brokers, err = o.choice.brokers(); err != nil {
		return err
	}
	return cmp.Or(checkBatch(o.points, o.choice.batch), o.checkOtherBenches())
}

// checkOtherBenches refuses volumes and JSON bodies for another build of bench. An older one would leave the volumes
// unused, and send incompressible bytes.
func (o *Bench) checkOtherBenches() error {
	needsThisBuild := o.volume.Requests > 0 || slices.ContainsFunc(o.points, func(w Workload) bool { return w.JSON })
	for _, b := range o.brokers {
		if needsThisBuild && !b.isForeign() && b.program != runner.Self {
			return fmt.Errorf("--rival %s: for volumes or JSON bodies, name a build of weida instead of bench", b.name)
		}
	}
	return nil
}

// Measure runs the sweep. A sweep that fails still reports the points that it has measured.
func (o *Bench) Measure(ctx context.Context, r *runner.Run) error {
	for _, b := range o.brokers {
		if b.isNATS() {
			if err := r.BuildNATS(ctx); err != nil {
				return err
			}
			b.program = r.NATS
		}
	}
	s := &sweepRun{o: *o, dir: r.Dir, passes: make(map[passKey][]cluster.Pass)}
	r.Failure = s.run(schedule(o.points, o.brokers, o.runs), r.Progress)
	o.Sweep = s.summary(o.points, o.brokers)
	if len(o.Sweep.Points) == 0 {
		return r.Failure
	}
	return nil
}

// measuringFlags are the flags that describe a measurement.
var measuringFlags = strings.Fields(
	"plan queues sizes bodies in-flight consume durability compression rival http http-batch amqp redo runs " +
		"rival-limit duration warm-up profile volume-requests volume-mib volume-latency volume-fs volume-mount")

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
func (o *Bench) read(r *runner.Run) error {
	if i := slices.IndexFunc(measuringFlags, r.Flags.Changed); i >= 0 {
		return fmt.Errorf("--from measures nothing, so --%s has no effect", measuringFlags[i])
	}
	text, err := os.ReadFile(o.from)
	if err != nil {
		return fmt.Errorf("--from: %w", err)
	}
	if err := cmp.Or(json.Unmarshal(text, &r.Report), json.Unmarshal(text, o)); err != nil {
		return fmt.Errorf("--from: %s is not a report in JSON: %w", o.from, err)
	}
	if r.Bench != "sweep" || o.Sweep == nil || len(o.Sweep.Points) == 0 {
		return fmt.Errorf("--from: %s holds no points of a sweep", o.from)
	}
	return nil
}

// writeFiles writes the files of --save and --plot. It also fails if --gate has nothing to check.
func (o *Bench) writeFiles(r *runner.Run) error {
	var errs []error
	if o.save != "" {
		var text bytes.Buffer
		errs = append(errs, r.WriteJSON(&text, o), os.WriteFile(o.save, text.Bytes(), 0o644))
	}
	if o.plot != "" {
		errs = append(errs, os.WriteFile(o.plot, o.Sweep.Plot(&r.Report), 0o644))
	}
	if r.Gate && len(r.Gates) == 0 {
		errs = append(errs, errors.New("--gate: no point has a target; use the default plan and --rival nats"))
	}
	return errors.Join(errs...)
}
