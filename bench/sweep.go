package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"
)

// sweepOptions are the flags of `bench sweep`.
type sweepOptions struct {
	runOptions
	parts    []string
	queues   []int
	sizes    []string
	inFlight string
	consume  bool

	durabilities   []string
	rivals         []string
	http           bool
	runs           int
	warm, duration time.Duration
	profile        string

	from, save, plot string // paths
	gate             bool
}

func sweepCommand() *cobra.Command {
	var o sweepOptions
	c := &cobra.Command{
		Use:   "sweep",
		Short: "Replicated throughput against the number of queues and the body size, beside a rival",
		Long: `Runs three node processes and one client process. Every queue has three replicas and one producer, which asks
for replicated:2:flushed, or for replicated:2:written if the queue's durability is written. Bodies are incompressible.
The brokers take turns, and only one runs at a time.

The default plan has four parts:

  queues    1, 16, 128 and 1000 queues; 256 B; 256 messages in flight over all queues
  consume   the same, and each queue has a consumer that settles
  sizes     one queue; 16 KiB, 70 KB and 1 MiB; 32 in flight
  window    one queue; 1 KB to 1 MiB; the producer's default window (JetStream skips such points)

--queues, --sizes, --in-flight and --consume describe other points instead.`,
		Example: `  bench sweep --durability flushed,written --rival nats --plot sweep.svg --save sweep.json
  bench sweep --from sweep.json --plot sweep.svg
  bench sweep --http --plan queues,sizes
  bench sweep --plan sizes,window --runs 1
  bench sweep --queues 16,1000 --sizes 256,4KB --rival ./older-bench --profile profiles`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error { return runSweep(c, o) },
	}
	f := c.Flags()
	f.StringSliceVar(&o.parts, "plan", planParts, "parts of the default plan")
	f.IntSliceVar(&o.queues, "queues", []int{1}, "numbers of queues")
	f.StringSliceVar(&o.sizes, "sizes", []string{"256"}, "body sizes, such as 256,16KiB,70KB,1MiB")
	f.StringVar(&o.inFlight, "in-flight", "auto", "unanswered messages over all queues: a number, window (each "+
		"producer's default), or auto (256, and 32 from 16 KiB on)")
	f.BoolVar(&o.consume, "consume", false, "give each queue a consumer that settles")
	f.StringSliceVar(&o.durabilities, "durability", []string{"flushed"},
		"durabilities of weida's queues: flushed, written (as "+writtenName+") or both")
	f.StringSliceVar(&o.rivals, "rival", nil, "brokers to run in turns with weida: "+strings.Join(natsRivals, ", ")+
		", nats for both, or the path of another build of bench")
	f.BoolVar(&o.http, "http", false, "also publish over HTTP with TLS, one message a request, as "+httpName)
	f.IntVar(&o.runs, "runs", 3, "passes per point and broker; the report gives their medians")
	f.DurationVar(&o.duration, "duration", 2*time.Second, "measured time of a pass")
	f.DurationVar(&o.warm, "warm-up", 500*time.Millisecond,
		"load before the measured time; every 80 queues add as much again")
	f.StringVar(&o.profile, "profile", "", "write CPU profiles of weida's nodes and client in the last run to `DIR`")
	f.StringVar(&o.plot, "plot", "", "also draw the report as SVG in `FILE`")
	f.StringVar(&o.save, "save", "", "also write the report as JSON to `FILE`")
	f.StringVar(&o.from, "from", "", "measure nothing, and read the report from the JSON in `FILE`")
	f.BoolVar(&o.gate, "gate", false, "exit with status 1 if a target is missed; only the default plan has targets")
	o.addFlags(c)
	return c
}

// plan validates the options and returns the points to measure. changed reports whether a flag was given.
func (o sweepOptions) plan(changed func(flag string) bool) ([]workload, error) {
	custom := slices.ContainsFunc([]string{"queues", "sizes", "in-flight", "consume"}, changed)
	switch {
	case o.runs < 1:
		return nil, fmt.Errorf("--runs %d: want at least 1", o.runs)
	case o.duration <= 0:
		return nil, fmt.Errorf("--duration %v: want a positive time", o.duration)
	case o.warm < 0:
		return nil, fmt.Errorf("--warm-up %v: must not be negative", o.warm)
	case custom && changed("plan"):
		return nil, errors.New("--plan cannot be combined with --queues, --sizes, --in-flight or --consume")
	case custom:
		return customPlan(o.queues, o.sizes, o.inFlight, o.consume)
	}
	return namedPlan(o.parts)
}

func runSweep(c *cobra.Command, o sweepOptions) error {
	for _, path := range []string{o.plot, o.save} {
		if err := checkWritable(path); err != nil {
			return err
		}
	}
	if o.from == "" {
		return measureSweep(c, o)
	}
	if i := slices.IndexFunc(measuringFlags, c.Flags().Changed); i >= 0 {
		return fmt.Errorf("--from measures nothing, so --%s has no effect", measuringFlags[i])
	}
	r, err := readSweep(o.from)
	if err != nil {
		return fmt.Errorf("--from: %w", err)
	}
	return o.write(c.OutOrStdout(), r)
}

// measuringFlags are the flags that describe a measurement.
var measuringFlags = strings.Fields(
	"plan queues sizes in-flight consume durability rival http runs duration warm-up profile")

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

// readSweep reads a report that a sweep wrote as JSON.
func readSweep(path string) (*report, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	var r report
	if err := json.Unmarshal(text, &r); err != nil {
		return nil, fmt.Errorf("%s is not a report in JSON: %w", path, err)
	}
	if r.Sweep == nil || len(r.Sweep.Points) == 0 {
		return nil, fmt.Errorf("%s holds no points of a sweep", path)
	}
	return &r, nil
}

// write checks the targets, writes the requested files and prints the report.
func (o sweepOptions) write(out io.Writer, r *report) error {
	r.checkSweep()
	var errs []error
	if o.save != "" {
		var text bytes.Buffer
		errs = append(errs, r.writeJSON(&text), os.WriteFile(o.save, text.Bytes(), 0o644))
	}
	if o.plot != "" {
		errs = append(errs, os.WriteFile(o.plot, r.plot(), 0o644))
	}
	if o.gate && len(r.Gates) == 0 {
		errs = append(errs, errors.New("--gate: no point has a target; use the default plan and --rival nats"))
	}
	return errors.Join(append(errs, r.finish(out, o.output, o.gate))...)
}

func measureSweep(c *cobra.Command, o sweepOptions) error {
	plan, err := o.plan(c.Flags().Changed)
	if err != nil {
		return err
	}
	brokers, err := sweepBrokers(o.durabilities, o.rivals, o.http)
	if err != nil {
		return err
	}
	if o.profile != "" {
		if o.profile, err = filepath.Abs(o.profile); err == nil {
			err = os.MkdirAll(o.profile, 0o750)
		}
		if err != nil {
			return fmt.Errorf("--profile: %w", err)
		}
	}
	var failure error // a sweep that fails still reports the points that it has measured
	r, err := measure("sweep", o.dir, o.runs, 100, func(r *report, dir string) error {
		if err := buildNATS(c.Context(), c.ErrOrStderr(), dir, brokers); err != nil {
			return err
		}
		s := &sweepRun{o: o, dir: dir, passes: make(map[passKey][]sweepPass)}
		failure = s.run(schedule(plan, brokers, o.runs), c.ErrOrStderr())
		if r.Sweep = s.summary(plan, brokers); len(r.Sweep.Points) == 0 {
			return failure
		}
		return nil
	})
	if err != nil {
		return err
	}
	return errors.Join(failure, o.write(c.OutOrStdout(), r))
}
