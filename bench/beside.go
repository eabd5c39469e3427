package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"weida/broker/wire"
)

// besideOptions are the flags of `bench beside`.
type besideOptions struct {
	runOptions
	what     string
	replicas int
	want     string
	bytes    int
	rate     float64
	pairs    int
	phase    time.Duration
	body     sizeFlag
	ownDisk  bool
	gate     bool

	wanted wire.Want
	warm   time.Duration // before the first phase
	probes int           // writes of the raw disk, before and after
}

// besideKinds are the faults that the other queue can have.
var besideKinds = []string{"nothing", "damaged", "failing", "stalled", "large"}

// ratioMax is the target per fault: the largest allowed ratio of p99 in fault phases to p99 in healthy phases.
var ratioMax = map[string]float64{"damaged": 1.3, "failing": 1.3, "stalled": 1.3, "large": 3}

func besideCommand() *cobra.Command {
	o := besideOptions{body: 1 << 30, warm: 2 * time.Second, probes: 200}
	c := &cobra.Command{
		Use:   "beside",
		Short: "One queue's latency while another queue on the same node has a fault",
		Long: `Publishes to one queue and consumes from it at a fixed rate. Latency runs from the time when a message was
due. Another queue on the node alternates between healthy phases and fault phases, and the report compares the two.

  nothing   no fault; shows the noise of the measurement
  damaged   bits flip in its files, while the node scrubs continuously and the whole queue is read
  failing   write-back of its file fails with an I/O error (needs root, FUSE and loop devices)
  stalled   writes to its file hang, and so does its flush (needs the same)
  large     one body of --body bytes is published and read back; its speed is compared with its speed alone`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if err := o.complete(); err != nil {
				return err
			}
			return runBeside(c, o)
		},
	}
	f := c.Flags()
	f.StringVar(&o.what, "what", "nothing", "the fault of the other queue: "+strings.Join(besideKinds, ", "))
	f.IntVar(&o.replicas, "replicas", 1, "replicas per queue, and number of node processes: 1 or 3")
	f.StringVar(&o.want, "want", "", "requested evidence (default stored:flushed, or replicated:2:flushed)")
	f.IntVar(&o.bytes, "bytes", 1024, "body size on the measured queue")
	f.Float64Var(&o.rate, "rate", 250, "messages per second on the measured queue")
	f.IntVar(&o.pairs, "pairs", 6, "number of fault phases")
	f.DurationVar(&o.phase, "phase", 8*time.Second, "length of each phase; a large phase lasts as long as it needs")
	f.Var(&o.body, "body", "size of the large body")
	f.BoolVar(&o.ownDisk, "own-disk", false, "give each node an emulated disk, in memory if possible, to exclude other "+
		"programs' writes (implied by failing and stalled; needs root, FUSE and loop devices)")
	f.BoolVar(&o.gate, "gate", false, "exit with status 1 if a target is missed")
	o.addFlags(c)
	return c
}

// complete validates the options and fills in the defaults that depend on other options.
func (o *besideOptions) complete() (err error) {
	o.ownDisk = o.ownDisk || o.what == "failing" || o.what == "stalled"
	if o.want == "" {
		o.want = "stored:flushed"
		if o.replicas > 1 {
			o.want = "replicated:2:flushed"
		}
	}
	if o.wanted, err = wire.ParseWant(o.want); err != nil {
		return err
	}
	switch {
	case !slices.Contains(besideKinds, o.what):
		return fmt.Errorf("--what %s: want one of %s", o.what, strings.Join(besideKinds, ", "))
	case o.replicas != 1 && o.replicas != 3:
		return fmt.Errorf("--replicas %d: 1 or 3", o.replicas)
	case o.bytes < measuredBodyMin || o.bytes > wire.InlineMax:
		return fmt.Errorf("--bytes %d: between %d and %d", o.bytes, measuredBodyMin, wire.InlineMax)
	case o.rate <= 0 || o.pairs < 1 || o.phase <= 0 || o.body <= wire.InlineMax:
		return errors.New("--rate, --pairs and --phase must be positive, and --body must exceed the largest inline body")
	}
	return nil
}

func runBeside(c *cobra.Command, o besideOptions) error {
	r, err := measure("beside", o.dir, o.pairs, o.probes, func(r *report, dir string) (err error) {
		b := &besideRun{o: o, live: c.ErrOrStderr()}
		if err := b.start(c.Context(), dir); err != nil {
			return errors.Join(err, b.end())
		}
		err = b.run(c.Context())
		if err == nil {
			r.Beside, err = b.summary()
		}
		return errors.Join(err, b.end())
	})
	if err != nil {
		return err
	}
	r.checkBeside()
	return r.finish(c.OutOrStdout(), o.output, o.gate)
}
