package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"weida/bench/internal/load"
	"weida/bench/internal/traffic"
	"weida/internal/admin/status"
	"weida/internal/lists"
	"weida/internal/testbed"
)

// volumeBench is `bench volume`.
type volumeBench struct {
	volume         volumeFlags
	workloads      []string
	rivals         []string // rabbitName, or the path of a weida binary
	warm, duration time.Duration
	profile        string

	Steady []volumeRow `json:"steady,omitempty"`
}

// volumeRow holds one broker's figures for one workload. Requests and KiB are the writes of one node for one message.
type volumeRow struct {
	Workload      string `json:"workload"`
	Broker        string `json:"broker"`
	P50           sample `json:"p50_ms"`
	P99           sample `json:"p99_ms"`
	Requests      sample `json:"requests"`
	KiB           sample `json:"kib"`
	Busy          sample `json:"busy_percent"` // of the machine's processors
	NeighbourRate sample `json:"neighbour_per_second"`
	// P50Times and NeighbourTimes compare with the same run's figures without the other's traffic.
	P50Times       sample `json:"p50_times_alone"`
	NeighbourTimes sample `json:"neighbour_times_alone"`
	// Terms counts the new terms of all groups in all runs. It is nil for RabbitMQ.
	Terms *int64 `json:"new_terms,omitempty"`
}

// volumeRun is the measured time of one run.
type volumeRun struct {
	traffic.SteadyResult
	cost  cost
	terms int64
}

func steadyNames() []string {
	return lists.Map(traffic.SteadyWorkloads, func(w traffic.Steady) string { return w.Name })
}

// Declare implements runner.Benchmark.
func (o *volumeBench) Declare(f *flags) {
	f.describe("volume", "Latency and device writes under steady AMQP load, on imitated cloud volumes")
	f.cmd.Long = `Gives each of three nodes a volume with limits, and sends small messages at a constant rate to
random queues with workers. spread-200x500 has 200 queues and 500 messages a second. The workloads beside-* send the
messages of quiet beside other traffic, whose writes count too. Each run has a new cluster, and the brokers take turns.`
	f.cmd.Example = `  bench volume --volume-requests 500 --workloads spread-200x500 --rival rabbitmq,./older-weida`
	o.volume.declare(f, 3000)
	f.someOf(&o.workloads, "workloads", steadyNames(), "the workloads to run")
	f.StringSliceVar(&o.rivals, "rival", nil, "brokers to run in turns with weida: rabbitmq, or a weida binary")
	f.runs(3, "runs of each workload and broker; the report gives their medians")
	f.period(&o.duration, "duration", 2*time.Minute, "measured time of a run")
	f.delay(&o.warm, "warm-up", 10*time.Second, "load before the measured time")
	f.profiles(&o.profile, "write CPU profiles of weida's nodes in the last run to `DIR`")
	f.check(o.findRivals)
}

func (o *volumeBench) findRivals() (err error) {
	for i, rival := range o.rivals {
		if rival == rabbitName {
			continue
		}
		if o.rivals[i], err = filepath.Abs(rival); err == nil {
			_, err = exec.LookPath(o.rivals[i])
		}
		if err != nil {
			return fmt.Errorf("--rival %s: want rabbitmq, or the path of a weida binary: %w", rival, err)
		}
	}
	return nil
}

// Measure implements runner.Benchmark.
func (o *volumeBench) Measure(ctx context.Context, r *run) error {
	brokers := append([]string{weidaName}, o.rivals...)
	for _, w := range traffic.SteadyWorkloads {
		if !slices.Contains(o.workloads, w.Name) {
			continue
		}
		runs, err := inTurns(r.Samples, brokers, func(broker string) (one volumeRun, err error) {
			err = o.volume.with(r.dir, func(dir string, count func() deviceCounts) (err error) {
				one, err = o.runOn(ctx, dir, count, broker, w)
				return err
			})
			if err == nil {
				r.announce(fmt.Sprintf("%s: %s p50 %v, p99 %v", broker, w.Name, one.P50, one.P99))
			}
			return one, within(broker, err)
		})
		if err != nil {
			return err
		}
		for b, broker := range brokers {
			o.Steady = append(o.Steady, summarizeVolume(w.Name, broker, runs[b]))
		}
	}
	return nil
}

// runOn starts a broker in dir, and runs a workload on it.
func (o *volumeBench) runOn(ctx context.Context, dir string, count func() deviceCounts, broker string,
	w traffic.Steady,
) (into volumeRun, err error) {
	var profiles errgroup.Group
	measure := func(urls []string, terms func() (int64, error), profiled []*testbed.Node) (err error) {
		m := meter{device: count}
		into.SteadyResult, err = w.Run(ctx, urls, o.warm, o.duration, func() error {
			for i, x := range profiled {
				path := filepath.Join(o.profile, w.Name+"."+nodeName(i))
				profiles.Go(func() error { return profileNode(ctx, x.Admin, path, o.duration) })
			}
			profiled = nil
			n, err := terms()
			into.terms = n - into.terms // the first call has stored the sum at the start
			return errors.Join(err, m.read())
		})
		into.cost = m.used
		return errors.Join(err, profiles.Wait())
	}
	if broker == rabbitName {
		err = withRabbitMQ(ctx, rabbitName, dir, "", func(c rabbitNodes) error {
			return measure(c.urls, func() (int64, error) { return 0, nil }, nil)
		})
		return into, err
	}
	spec := clusterSpec{queues: 1, replicas: load.Nodes, amqp: true}
	if broker != weidaName {
		spec.bin = broker
	}
	n, err := startCluster(ctx, dir, spec)
	if err != nil {
		return into, err
	}
	var profiled []*testbed.Node
	if o.profile != "" && broker == weidaName {
		profiled = n.Nodes
	}
	err = measure(n.urls, func() (int64, error) { return n.raftTerms(ctx) }, profiled)
	return into, errors.Join(err, n.end())
}

// raftTerms adds the terms of the first node's replicas. Each change of leader raises the sum. Unlike sumOfTerms, it
// needs no leader, and leaves out temporary queues.
func (n *cluster) raftTerms(ctx context.Context) (sum int64, err error) {
	facts, err := n.admins[0].LocalGroups(ctx)
	if err != nil {
		return 0, err
	}
	for _, g := range facts.Groups {
		if g.Role != status.RoleOwner {
			sum += int64(g.Term)
		}
	}
	return sum, nil
}

func summarizeVolume(workload, broker string, runs []volumeRun) volumeRow {
	perMessage := func(r volumeRun, n int64) float64 { return float64(n) / load.Nodes / float64(r.Messages) }
	row := volumeRow{
		Workload: workload, Broker: filepath.Base(broker),
		P50:           summarizeBy(runs, func(r volumeRun) float64 { return micros(r.P50) / 1e3 }),
		P99:           summarizeBy(runs, func(r volumeRun) float64 { return micros(r.P99) / 1e3 }),
		Requests:      summarizeBy(runs, func(r volumeRun) float64 { return perMessage(r, r.cost.device.requests) }),
		KiB:           summarizeBy(runs, func(r volumeRun) float64 { return perMessage(r, r.cost.device.bytes) / 1024 }),
		Busy:          summarizeBy(runs, func(r volumeRun) float64 { return 100 * r.cost.busyShare() }),
		NeighbourRate: summarizeBy(runs, func(r volumeRun) float64 { return r.NeighbourRate }),
	}
	if !slices.ContainsFunc(runs, func(r volumeRun) bool { return r.NeighbourAlone == 0 }) {
		row.P50Times = summarizeBy(runs, func(r volumeRun) float64 { return float64(r.P50) / float64(r.P50Alone) })
		row.NeighbourTimes = summarizeBy(runs, func(r volumeRun) float64 { return r.NeighbourRate / r.NeighbourAlone })
	}
	if broker != rabbitName {
		row.Terms = new(int64)
		for _, r := range runs {
			*row.Terms += r.terms
		}
	}
	return row
}

// WriteText implements report.Printer.
func (o *volumeBench) WriteText(w io.Writer) {
	fmt.Fprintln(w, "\nworkload\tbroker\tp50 ms\tp99 ms\tmin-max\trequests\tKiB\tCPU %\tnew terms\tneighbour")
	for _, row := range o.Steady {
		terms, neighbour := "-", "-"
		if row.P50Times.Median > 0 {
			neighbour = fmt.Sprintf("%.1f a second, %.2f of its rate alone; the p50 is %.1f times that alone",
				row.NeighbourRate.Median, row.NeighbourTimes.Median, row.P50Times.Median)
		}
		if row.Terms != nil {
			terms = fmt.Sprint(*row.Terms)
		}
		fmt.Fprintf(w, "%s\t%s\t%.1f\t%.1f\t%.0f-%.0f\t%.2f\t%.1f\t%.0f\t%s\t%s\n", row.Workload, row.Broker,
			row.P50.Median, row.P99.Median, row.P99.Min, row.P99.Max, row.Requests.Median, row.KiB.Median, row.Busy.Median,
			terms, neighbour)
	}
	fmt.Fprintln(w, "\nrequests, KiB: what one node writes to its device for one message.")
}
