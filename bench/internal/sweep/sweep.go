// Package sweep is `bench sweep`, which compares the throughput of brokers with three replicas.
//
// Each pass has a new cluster and one run of `weida bench`. Only one cluster runs at a time, because an idle one would
// take CPU time from the others. Begin with schedule in run.go.
package sweep

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"golang.org/x/sys/unix"

	"weida/bench/internal/cluster"
	"weida/bench/internal/runner"
	"weida/internal/lists"
	"weida/internal/text/input"
	"weida/workload/load"
)

// Bench holds the flags of the command, and its results.
type Bench struct {
	queues                     []int
	sizes, rivals              []string
	consume                    string
	inFlight                   int
	written, redo, amqp, pool  bool
	plainMax                   int
	volume                     runner.VolumeFlags
	warm, duration, rivalLimit time.Duration
	from, save, plot           string // paths

	points  []Workload
	brokers []cluster.Broker
	result  Result
}

// queuesMax is the most queues that a cluster of weida holds.
const queuesMax = 100_000

const method = `Starts three nodes of a broker, and runs weida bench on them. It does that for each point, broker and
run, and the brokers take turns. Every queue has three replicas and one producer. weida's asks for replicated:2:flushed.

Above 10000 queues, a point has one pass of at least a minute. A rival that fails gets a second attempt. It leaves the
sweep at the number of queues that it does not create within --rival-limit, or at a failure with more than 1000.
A failure of weida ends the sweep, which still reports what it has measured.`

// Declare implements runner.Benchmark.
func (o *Bench) Declare(f *runner.Flags) {
	f.Describe("sweep", "Replicated throughput against the number of queues and the body size, beside rivals", method)
	f.Cmd.RunE = func(c *cobra.Command, _ []string) error { return o.run(c, f.Run) }
	f.Cmd.Example = `  bench sweep --queues 1,16,128,1000 --amqp --rival nats,rabbitmq --plot sweep.svg --save sweep.json
  bench sweep --from sweep.json --plot sweep.svg
  bench sweep --queues 1000 --sizes 256,4KB --consume=both --rival ./older-weida`
	f.Numbers(&o.queues, "queues", []int{1}, "numbers of queues")
	f.Want("queues", fmt.Sprint("at most ", queuesMax), func() bool { return slices.Max(o.queues) <= queuesMax })
	f.StringSliceVar(&o.sizes, "sizes", []string{"256"}, "sizes of the incompressible bodies, such as 256,16KiB,1MiB")
	f.Number(&o.inFlight, "in-flight", 0, 0, "unanswered messages over all queues; 0 is the default of weida bench")
	f.StringVar(&o.consume, "consume", "false", "give each queue a consumer that settles: true, false or both")
	f.Lookup("consume").NoOptDefVal = "true"
	f.BoolVar(&o.written, "written", false, "also run weida with written queues, as weida-written")
	f.BoolVar(&o.redo, "redo", false, "also run weida with the setting redo, as weida-redo")
	f.BoolVar(&o.amqp, "amqp", false, "also run weida with the client that RabbitMQ gets, as weida-amqp")
	f.BoolVar(&o.pool, "pool", false, "also run weida with all queues in one pool, as weida-pool; with --amqp, "+
		"weida-amqp-pool takes the place of weida-amqp, up to 10000 queues")
	f.Number(&o.plainMax, "plain-max", queuesMax, 0, "measure the brokers without a pool only up to `N` queues")
	f.StringSliceVar(&o.rivals, "rival", nil, "brokers to run in turns with weida: nats-always, nats-default or "+
		"rabbitmq, each also with -tls; nats for the first two; or the path of another weida binary")
	f.Period(&o.rivalLimit, "rival-limit", 10*time.Minute,
		"time in which JetStream or RabbitMQ must have its queues")
	o.volume.Declare(f, 0)
	f.Runs(3, "passes for each point and broker; the report gives their medians")
	f.Period(&o.duration, "duration", 2*time.Second, "measured time of a pass")
	f.Want("duration", "at least 100ms", func() bool { return o.duration >= 100*time.Millisecond })
	f.Delay(&o.warm, "warm-up", 500*time.Millisecond,
		"load before the measured time; up to 10000, every 80 queues add as much again")
	f.StringVar(&o.plot, "plot", "", "also draw the report as SVG in `FILE`")
	f.StringVar(&o.save, "save", "", "also write the report as JSON to `FILE`")
	f.StringVar(&o.from, "from", "", "measure nothing, and read the report from the JSON in `FILE`")
	f.Check(o.choosePoints)
	f.Check(o.chooseBrokers)
}

// choosePoints makes a point of each combination of a queue count and a body size, first without consumers.
func (o *Bench) choosePoints() error {
	consumers := map[string][]bool{"false": {false}, "true": {true}, "both": {false, true}}[o.consume]
	if consumers == nil {
		return fmt.Errorf("--consume=%s: want true, false or both", o.consume)
	}
	for _, consume := range consumers {
		for _, text := range o.sizes {
			size, err := input.ParseSize(text)
			if err != nil || size < 1 || size > load.BodyMax {
				return errors.Join(fmt.Errorf("--sizes %s: want 1 B to %s", text, input.SizeName(load.BodyMax)), err)
			}
			for _, queues := range slices.Sorted(slices.Values(o.queues)) {
				o.points = lists.AppendNew(o.points, Workload{Queues: queues, Bytes: int(size), Consume: consume})
			}
		}
	}
	return runner.FailIf(o.points == nil, "--sizes needs at least one value")
}

// rabbitConfig allows all channels that AMQP can number. It also raises the unconfirmed messages from which a channel
// is throttled to twice those in flight, as RabbitMQ's manual advises for queues with one publisher.
var rabbitConfig = fmt.Sprintf("channel_max = %d\nquorum_queue.commands_soft_limit = 512", math.MaxUint16)

func (o *Bench) chooseBrokers() (err error) {
	list := []cluster.Broker{{Name: "weida"}}
	if o.written {
		list = append(list, cluster.Broker{Name: "weida-written", Unflushed: true})
	}
	if o.redo {
		list = append(list, cluster.Broker{Name: "weida-redo", Redo: true})
	}
	if o.pool {
		list = append(list, cluster.Broker{Name: "weida-pool", Pooled: true})
	}
	if o.amqp && o.pool {
		list = append(list, cluster.Broker{Name: "weida-amqp-pool", AMQP: true, Pooled: true})
	} else if o.amqp {
		list = append(list, cluster.Broker{Name: "weida-amqp", AMQP: true})
	}
	o.brokers, err = cluster.WithRivals(list, o.rivals)
	for i := range o.brokers {
		o.brokers[i].Config = rabbitConfig
	}
	return err
}

// run measures or reads a report, and prints it.
func (o *Bench) run(c *cobra.Command, r *runner.Run) (err error) {
	if err := errors.Join(checkWritable(o.plot), checkWritable(o.save)); err != nil {
		return err
	}
	doc := document{&r.Report, &o.result}
	if o.from == "" {
		err = r.Execute(c.Context(), o)
	} else if err := o.read(c.Flags(), &doc); err != nil {
		return err
	}
	if len(o.result.Points) == 0 {
		return err
	}
	if o.save != "" {
		var text bytes.Buffer
		err = errors.Join(err, runner.WriteJSON(&text, doc), os.WriteFile(o.save, text.Bytes(), 0o644))
	}
	if o.plot != "" {
		err = errors.Join(err, os.WriteFile(o.plot, doc.svg(), 0o644))
	}
	return errors.Join(err, r.Print(c.OutOrStdout(), doc))
}

// checkWritable returns an error if the report could not be written to path, so that no measurement is lost.
func checkWritable(path string) error {
	if path == "" {
		return nil
	}
	if info, err := os.Stat(path); err == nil && info.IsDir() {
		return fmt.Errorf("cannot write %s: it is a directory", path)
	}
	return runner.Within("cannot write "+path, unix.Access(filepath.Dir(path), unix.W_OK))
}

// read reads the report that an earlier sweep wrote as JSON.
func (o *Bench) read(flags *pflag.FlagSet, into *document) (err error) {
	flags.Visit(func(f *pflag.Flag) {
		if !slices.Contains([]string{"from", "plot", "save", "output"}, f.Name) {
			err = fmt.Errorf("--from measures nothing, so --%s has no effect", f.Name)
		}
	})
	if err != nil {
		return err
	}
	text, err := os.ReadFile(o.from)
	if err != nil {
		return fmt.Errorf("--from: %w", err)
	}
	if err := json.Unmarshal(text, into); err != nil {
		return fmt.Errorf("--from: %s is not a report in JSON: %w", o.from, err)
	}
	return runner.FailIf(len(o.result.Points) == 0, "--from: %s holds no points of a sweep", o.from)
}
