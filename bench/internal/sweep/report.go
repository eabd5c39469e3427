package sweep

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"

	"weida/bench/internal/cluster"
	"weida/bench/internal/report"
	"weida/internal/text/input"
)

// document is what the command prints and saves.
type document struct {
	*report.Report
	Sweep *Result `json:"sweep"`
}

// Result is the result of `bench sweep`.
type Result struct {
	Seconds  float64           `json:"pass_seconds"`
	Versions map[string]string `json:"rival_versions,omitempty"`
	Points   []Point           `json:"points"`
	Repeated []string          `json:"repeated,omitempty"` // failures of a rival, after which its pass ran again
	Limits   []limit           `json:"limits,omitempty"`
}

// limit is the number of queues at which a rival has left the sweep.
type limit struct {
	Broker string `json:"broker"`
	Queues int    `json:"queues"`
	Why    string `json:"why"`
}

// Workload is the load at one point of a sweep.
type Workload struct {
	Queues  int  `json:"queues"`
	Bytes   int  `json:"bytes"`
	Consume bool `json:"consume"`
}

func (w Workload) String() string {
	s := report.Plural(w.Queues, "queue") + ", " + input.SizeName(int64(w.Bytes))
	if w.Consume {
		s += ", consumers"
	}
	return s
}

// Point holds each broker's figures for one workload. weida's come first.
type Point struct {
	Workload
	InFlight int   `json:"in_flight"` // over all queues
	Rows     []Row `json:"brokers"`
}

// Row holds one broker's figures at one point. Each is the median of its passes. cluster.Cost explains the costs.
type Row struct {
	Broker   string        `json:"broker"`
	Rate     report.Sample `json:"per_second"`
	Drift    float64       `json:"drift"` // the rate of a pass's second half divided by that of its first
	P50      float64       `json:"p50_ms"`
	P99      float64       `json:"p99_ms"`
	Nodes    float64       `json:"nodes_us"`
	RSS      float64       `json:"rss_mib"`
	Requests float64       `json:"requests"`
	KiB      float64       `json:"kib"`
	Limit    string        `json:"limit,omitempty"` // what `weida bench` has named in the last pass
}

// summarize adds the points for which the first broker, or a variant of it, has a pass.
func (o *Bench) summarize(passes map[step][]cluster.Pass) {
	o.result.Seconds = o.duration.Seconds()
	o.result.Versions = make(map[string]string)
	for _, w := range o.points {
		point := Point{Workload: w}
		for _, b := range o.brokers {
			list := passes[step{b, w}]
			if list == nil {
				continue
			}
			point.InFlight = list[0].InFlight
			point.Rows = append(point.Rows, rowOf(b.Name, list))
			if b.Product != cluster.Weida {
				o.result.Versions[b.Name] = list[0].Version
			}
		}
		if slices.ContainsFunc(point.Rows, func(r Row) bool { return strings.HasPrefix(r.Broker, o.brokers[0].Name) }) {
			o.result.Points = append(o.result.Points, point)
		}
	}
}

func rowOf(broker string, passes []cluster.Pass) Row {
	median := func(figure func(cluster.Pass) float64) float64 { return report.SummarizeBy(passes, figure).Median }
	return Row{
		Broker:   broker,
		Rate:     report.SummarizeBy(passes, func(p cluster.Pass) float64 { return p.PerSecond }),
		Drift:    median(func(p cluster.Pass) float64 { return p.Drift }),
		P50:      median(func(p cluster.Pass) float64 { return p.P50Ms }),
		P99:      median(func(p cluster.Pass) float64 { return p.P99Ms }),
		Nodes:    median(func(p cluster.Pass) float64 { return p.Cost.NodesMicros }),
		RSS:      median(func(p cluster.Pass) float64 { return report.MiB(p.Cost.RSS) }),
		Requests: median(func(p cluster.Pass) float64 { return p.Cost.Requests }),
		KiB:      median(func(p cluster.Pass) float64 { return p.Cost.KiB }),
		Limit:    passes[len(passes)-1].Limit.Text,
	}
}

// driftMax is the ratio between the rates of a pass's halves above which the report marks a rate.
const driftMax = 1.2

const legend = `
*: the halves of a pass differ by more than a fifth; raise --warm-up or --duration.
weida ×: weida's rate divided by the row's. nodes µs: the CPU time of all nodes for one message.
RSS: of the largest node, at the end of a pass. requests, KiB: what one node writes to its device for one message.
Without volumes, these two are a third of what all programs write.
`

// WriteText writes the report for people.
func (d document) WriteText(w io.Writer) error {
	s := d.Sweep
	if err := d.Report.WriteText(w); err != nil {
		return err
	}
	fmt.Fprintf(w, "three replicas; medians of %s of %g s\n", report.Plural(d.Samples, "run"), s.Seconds)
	for _, name := range slices.Sorted(maps.Keys(s.Versions)) {
		fmt.Fprintf(w, "%s: %s\n", name, s.Versions[name])
	}
	table := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
	fmt.Fprintln(table, "\nload\tbroker\tmsgs/s\tmin-max\tweida ×\tMB/s\tp50 ms\tp99 ms\tnodes µs\tRSS MiB\trequests\t"+
		"KiB\tlimit")
	for _, p := range s.Points {
		for _, r := range p.Rows {
			star := ""
			if max(r.Drift, 1/r.Drift) > driftMax {
				star = "*"
			}
			rate := r.Rate.Median
			fmt.Fprintf(table, "%v\t%s\t%.0f%s\t%.0f-%.0f\t%.2f\t%.1f\t%.1f\t%.1f\t%.1f\t%.0f\t%.2f\t%.1f\t%s\n",
				p.Workload, r.Broker, rate, star, r.Rate.Min, r.Rate.Max, p.Rows[0].Rate.Median/rate,
				rate*float64(p.Bytes)/1e6, r.P50, r.P99, r.Nodes, r.RSS, r.Requests, r.KiB, r.Limit)
		}
	}
	fmt.Fprint(table, legend)
	for _, failure := range s.Repeated {
		fmt.Fprintf(table, "Repeated after a failure: %s\n", failure)
	}
	for _, l := range s.Limits {
		fmt.Fprintf(table, "%s has not reached %s: %.500s\n", l.Broker, report.Plural(l.Queues, "queue"), l.Why)
	}
	return table.Flush()
}
