package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"weida/bench/internal/load"
	"weida/bench/internal/traffic"
	"weida/internal/lists"
)

// trafficBench is `bench traffic`.
type trafficBench struct {
	workloads       []string
	rival, rivalTLS bool
	scale           float64
	bin             string

	Traffic []trafficRow `json:"traffic,omitempty"`
}

// trafficRow is one figure of a workload.
type trafficRow struct {
	Name     string  `json:"name"`
	Latency  bool    `json:"latency"` // the figures are milliseconds, and otherwise rates per second
	Weida    sample  `json:"weida"`
	RabbitMQ *sample `json:"rabbitmq,omitempty"`
	// RabbitMQTLS has TLS between its nodes.
	RabbitMQTLS *sample `json:"rabbitmq_tls,omitempty"`
}

// ratio is above 1 if weida is better.
func (row trafficRow) ratio(rival *sample) float64 {
	if row.Latency {
		return rival.Median / row.Weida.Median
	}
	return row.Weida.Median / rival.Median
}

// trafficTargets are the least ratios to RabbitMQ without TLS. With TLS, the target of every row is 1.
var trafficTargets = map[string]float64{
	"confirm-each": 1.2, "prefetch-1": 1.2, "workers-50": 1.2, "get": 1.2, "rpc": 1.2, "backlog": 2,
	"bodies-100KB": 0.9, "bodies-8MB": 0.9,
	"workers-2000": 1, "rpc-new-queue": 1, "fanout-50-subscribe": 1, "broadcast-200-subscribe": 1,
}

// trafficMemoryMax is the target for the peak RSS of a node, in MiB.
const trafficMemoryMax = 512

// Declare implements runner.Benchmark.
func (o *trafficBench) Declare(f *flags) {
	f.describe("traffic", "The AMQP traffic of ordinary applications, beside RabbitMQ")
	f.someOf(&o.workloads, "workloads", workloadNames(), "the workloads to run")
	f.BoolVar(&o.rival, "rabbitmq", true, "also run each workload on RabbitMQ")
	f.BoolVar(&o.rivalTLS, rabbitTLS, true, "and on RabbitMQ with TLS between its nodes; follows --rabbitmq unless set")
	f.factor(&o.scale, "scale", 1, "multiplies the duration, the messages and the clients of each workload")
	f.StringVar(&o.bin, "weida", "", "a weida binary for the nodes, in place of this program")
	f.runs(3, "runs of each workload, in which the brokers alternate")
	f.gate("")
}

func workloadNames() []string {
	return lists.Map(traffic.Workloads, func(w traffic.Workload) string { return w.Name })
}

// Measure implements runner.Benchmark.
func (o *trafficBench) Measure(ctx context.Context, r *run) error {
	spec := clusterSpec{queues: 1, replicas: load.Nodes, amqp: true, bin: o.bin}
	return r.withTrial(ctx, spec, func(t *trial) {
		var rivals []string
		if o.rival {
			rivals = append(rivals, rabbitName)
		}
		if o.rivalTLS && (o.rival || r.flags.Changed(rabbitTLS)) {
			rivals = append(rivals, rabbitTLS)
		}
		t.err = o.measureBeside(ctx, r, []trafficBroker{{weidaName, t.n.urls}}, rivals)
		r.below("peak RSS of a node, in MiB", float64(t.memory().PeakRSS)/(1<<20), trafficMemoryMax)
	})
}

// trafficBroker is a running cluster.
type trafficBroker struct {
	name string
	urls []string
}

// measureBeside starts the rivals, and measures them in turns with the running brokers.
func (o *trafficBench) measureBeside(ctx context.Context, r *run, running []trafficBroker, rivals []string) error {
	if len(rivals) == 0 {
		return o.measureBrokers(ctx, r, running)
	}
	dir, err := os.MkdirTemp(r.dir, "rabbitmq-")
	if err != nil {
		return err
	}
	return withRabbitMQ(ctx, rivals[0], dir, "", func(c rabbitNodes) error {
		return o.measureBeside(ctx, r, append(running, trafficBroker{rivals[0], c.urls}), rivals[1:])
	})
}

func (o *trafficBench) measureBrokers(ctx context.Context, r *run, brokers []trafficBroker) error {
	for _, w := range traffic.Workloads {
		if !slices.Contains(o.workloads, w.Name) {
			continue
		}
		runs := make([][][]traffic.Figure, len(brokers))
		for i := range r.Samples * len(brokers) {
			b := i % len(brokers)
			if i > b && runs[b] == nil {
				continue
			}
			figures, err := w.Run(ctx, brokers[b].urls, o.scale)
			if b > 0 && errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil {
				r.announce(fmt.Sprintf("%s does not finish %s in time, and gets no figure", brokers[b].name, w.Name))
				runs[b] = nil
				continue
			}
			if err != nil {
				return fmt.Errorf("%s: %w", brokers[b].name, err)
			}
			r.announce(fmt.Sprintf("%s: %s %.1f", brokers[b].name, figures[0].Name, figures[0].Value))
			runs[b] = append(runs[b], figures)
			time.Sleep(time.Duration(min(o.scale, 1) * float64(time.Second))) // the broker removes the queues' files
		}
		o.addTraffic(&r.report, brokers, runs)
	}
	return nil
}

// addTraffic adds the rows of one workload. Its figures are listed by broker and by run.
func (o *trafficBench) addTraffic(r *report, brokers []trafficBroker, runs [][][]traffic.Figure) {
	for i, first := range runs[0][0] {
		value := func(figures []traffic.Figure) float64 { return figures[i].Value }
		row := trafficRow{Name: first.Name, Latency: first.Latency, Weida: summarizeBy(runs[0], value)}
		for b, broker := range brokers {
			if runs[b] == nil {
				continue
			}
			switch s := new(summarizeBy(runs[b], value)); broker.name {
			case rabbitName:
				row.RabbitMQ = s
				if want, ok := trafficTargets[row.Name]; ok {
					r.atLeast(row.Name+" against RabbitMQ", row.ratio(s), want)
				}
			case rabbitTLS:
				row.RabbitMQTLS = s
				r.atLeast(row.Name+" against RabbitMQ with TLS", row.ratio(s), 1)
			}
		}
		o.Traffic = append(o.Traffic, row)
	}
}

// WriteText implements report.Printer.
func (o *trafficBench) WriteText(w io.Writer) {
	fmt.Fprintln(w, "\nworkload\tweida\tRabbitMQ\tratio\twith TLS between nodes\tratio; above 1 weida is better")
	for _, row := range o.Traffic {
		text := func(s *sample) string {
			unit := "/s"
			if row.Latency {
				unit = " ms"
			}
			return fmt.Sprintf("%.1f%s (%.1f to %.1f)", s.Median, unit, s.Min, s.Max)
		}
		fmt.Fprintf(w, "%s\t%s", row.Name, text(&row.Weida))
		for _, rival := range []*sample{row.RabbitMQ, row.RabbitMQTLS} {
			if rival == nil {
				fmt.Fprint(w, "\t-\t-")
			} else {
				fmt.Fprintf(w, "\t%s\t%.2f", text(rival), row.ratio(rival))
			}
		}
		fmt.Fprintln(w)
	}
}
