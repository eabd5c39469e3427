package main

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"weida/broker/wire"
	"weida/cmd/weida/internal/bench"
	"weida/internal/lists"
	"weida/internal/text/input"
	"weida/workload/load"
)

// benchFlags has the flags of bench that are read after the parsing.
type benchFlags struct {
	queues, groups, sizes, rivals []string
	consume, want, maxBytes, plot string
}

func newBench() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "bench",
		Short: "measure the cluster's throughput and latency, and name its limit",
		Long: "Publishes to queues of its own, for each number of queues and each body size. Each answer allows the next\n" +
			"message, which goes to the next queue. With --rate, it sends on a schedule instead, and a latency counts\n" +
			"from the time at which its message was due. It removes its queues at the end, and after Ctrl-C.\n\n" +
			"The key needs the permissions publish, consume and admin on weida-bench-*. To name the limit of a point,\n" +
			"it must also see the status.\n\n" +
			"--groups spreads the queues over so many pools, and compares those. 0 gives each queue a group of its own.\n" +
			"Pools need the role admin.\n\n" +
			"--rival runs the same load on RabbitMQ's quorum queues or on JetStream's work-queue streams. If its URL\n" +
			"has a user and no password, $" + bench.PasswordVariable + " is that.",
		Example: "  weida bench\n" +
			"  weida bench --queues 1,100,1000 --sizes 256,16KiB --consume=both --plot rates.svg\n" +
			"  weida bench --queues 1000 --groups 0,1,4,16\n" +
			"  weida bench --queues 100 --rate 5000 --duration 1m -o json\n" +
			"  weida bench --rival amqp://bench@rabbit1,amqp://bench@rabbit2 --rival nats://nats1",
	}
	var o bench.Options
	var text benchFlags
	f := cmd.Flags()
	f.StringSliceVar(&text.queues, "queues", []string{"1", "16", "128"}, "`NUMBERS` of queues")
	f.StringSliceVar(&text.groups, "groups", []string{"0"}, "`NUMBERS` of pools that share the queues; 0 for none")
	f.StringSliceVar(&text.sizes, "sizes", []string{"256"}, "`SIZES` of the bodies, up to 8MiB")
	f.StringVar(&text.consume, "consume", "false", "give each queue a consumer, and count settled messages: true, false "+
		"or both")
	f.Lookup("consume").NoOptDefVal = "true"
	f.StringVar(&text.want, "want", "", "required `EVIDENCE`; the default is that a majority has flushed; "+
		"without a flush, the queues are written ones")
	f.IntVar(&o.Replicas, "replicas", 0, "give each queue `N` replicas; the default is 3, or 1 on fewer nodes")
	f.IntVar(&o.InFlight, "in-flight", 0, "keep `N` messages unanswered; the default is 256, and 32 from 16KiB on")
	f.Float64Var(&o.Rate, "rate", 0, "send `R` messages a second, whether or not they are answered")
	f.DurationVar(&o.Duration, "duration", 3*time.Second, "measure each pass for this `TIME`")
	f.DurationVar(&o.Warm, "warm-up", 500*time.Millisecond, "load for this `TIME` before, and as long again for every 80 "+
		"queues")
	f.IntVar(&o.Runs, "runs", 1, "make `N` passes for each point, and report the one with the median rate")
	f.StringVar(&text.maxBytes, "max-bytes", "4GiB", "keep at most this `SIZE` on each node; a pass may then end early")
	f.StringArrayVar(&text.rivals, "rival", nil, "also measure the broker at this `URL`, or at these with commas between "+
		"them; may be repeated")
	f.StringVar(&text.plot, "plot", "", "also draw the rates as SVG in this `FILE`")
	f.BoolVar(&o.Disposable, "disposable", false, "the brokers exist only for this run")
	f.StringSliceVar(&o.Listeners, "disposable-amqp", nil, "`URLS` of the nodes' AMQP listeners, which then get the load")
	_ = errors.Join(f.MarkHidden("disposable"), f.MarkHidden("disposable-amqp")) // the flags exist
	clean := cleanFlag(cmd)
	return runWithOutput(cmd, func(args []string, asJSON bool) error {
		if len(args) > 0 { // they are not repeated, because one may be a URL with a password
			return errors.New("weida bench takes only flags; nothing was done; put commas between the values of a list, " +
				"and write --consume=both with its sign; see `weida bench --help`")
		}
		if *clean {
			return cleanRuns(cmd, bench.Tool)
		}
		if err := cmp.Or(text.read(&o), checkBenchFlags(cmd, o), checkPlotFile(text.plot)); err != nil {
			return fmt.Errorf("%w; nothing was done", err)
		}
		ctx, stop := untilHangup(cmd.Context())
		defer stop()
		report, err := bench.Run(ctx, remoteOf(cmd), o)
		if report == nil {
			return err
		}
		err = errors.Join(err, report.RivalFailure(), printResult(report, nil, asJSON, func(r *bench.Report) error {
			_, err := fmt.Print(r.Text())
			return err
		}))
		if text.plot != "" {
			err = errors.Join(err, os.WriteFile(text.plot, report.SVG(), 0o644))
		}
		return err
	})
}

// read sets the options that need more than pflag's parsing.
func (f *benchFlags) read(o *bench.Options) (err error) {
	for _, text := range f.groups {
		n, err := input.ParseUint(strings.TrimSpace(text))
		if err != nil || n > bench.GroupsMax {
			return fmt.Errorf("--groups has %q; it takes numbers from 0 to %d, with commas between them", text,
				bench.GroupsMax)
		}
		o.Groups = lists.AppendNew(o.Groups, int(n))
	}
	for _, text := range f.queues {
		n, err := input.ParseUint(strings.TrimSpace(text))
		if err != nil || n < 1 || n > uint64(o.QueuesMax()) {
			return fmt.Errorf("--queues has %q; it takes numbers from 1 to %d, with commas between them", text, o.QueuesMax())
		}
		o.Queues = lists.AppendNew(o.Queues, int(n))
	}
	slices.Sort(o.Queues)
	for _, text := range f.sizes {
		size, err := readSizeFlag("sizes", text, 1, load.BodyMax)
		if err != nil {
			return err
		}
		o.Sizes = lists.AppendNew(o.Sizes, size)
	}
	for _, text := range f.rivals {
		rival, err := bench.ParseRival(text)
		if err != nil {
			return err
		}
		o.Rivals = append(o.Rivals, rival)
	}
	o.Consume = map[string][]bool{"false": {false}, "true": {true}, "both": {false, true}}[f.consume]
	if f.want != "" {
		if o.Want, err = wire.ParseWant(f.want); err != nil {
			return fmt.Errorf("--want: %w", err)
		}
	}
	o.MaxBytes, err = readSizeFlag[int64]("max-bytes", f.maxBytes, 1<<20, 1<<50)
	return err
}

func checkBenchFlags(cmd *cobra.Command, o bench.Options) error {
	given := cmd.Flags().Changed
	switch {
	case len(o.Queues) == 0 || len(o.Sizes) == 0 || len(o.Groups) == 0:
		return errors.New("--queues, --groups and --sizes need at least one value each")
	case o.Consume == nil:
		return errors.New("--consume has to be true, false or both")
	case given("replicas") && (o.Replicas < 1 || o.Replicas == 2 || o.Replicas > 7):
		return errors.New("--replicas has to be 1, or from 3 to 7")
	case given("in-flight") && (o.InFlight < 1 || o.InFlight > load.InFlightMax):
		return fmt.Errorf("--in-flight has to be from 1 to %d", load.InFlightMax)
	case given("rate") && !(o.Rate >= 1 && o.Rate <= 1e7):
		return errors.New("--rate has to be from 1 to 10000000")
	case given("rate") && given("in-flight"):
		return errors.New("--rate sends without waiting for answers, so it takes no --in-flight")
	case o.Duration < 100*time.Millisecond || o.Warm < 0:
		return errors.New("--duration has to be at least 100ms, and --warm-up at least 0")
	case o.Listeners != nil && !o.Disposable:
		return errors.New("--disposable-amqp needs --disposable")
	case o.Runs < 1:
		return errors.New("--runs has to be at least 1")
	}
	return nil
}

// checkPlotFile fails before the measurement if the plot could not be written afterwards. It changes no file.
func checkPlotFile(path string) error {
	if path == "" {
		return nil
	}
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if errors.Is(err, fs.ErrNotExist) {
		f, err = os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
		if err == nil {
			return errors.Join(f.Close(), os.Remove(path))
		}
	}
	if err != nil {
		return fmt.Errorf("--plot: %w", err)
	}
	return f.Close()
}
