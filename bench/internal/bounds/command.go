package bounds

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"weida/bench/internal/cluster"
	"weida/bench/internal/report"
	"weida/bench/internal/runner"
)

// Bench is `bench bounds`.
type Bench struct {
	only  string
	scale float64

	Bounds []boundRow `json:"bounds,omitempty"`
}

const boundsBudget = 512 << 20

// boundRow is one input at one size.
type boundRow struct {
	Input   string  `json:"input"`
	Size    int     `json:"size"`
	Seconds float64 `json:"seconds"`
	Refusal string  `json:"refusal,omitempty"`
	PeakRSS int64   `json:"peak_rss_bytes"` // since the node's start, which is before the input's first size

	// The small publisher's times from a publish to its confirm.
	Median float64 `json:"median_ms"`
	Max    float64 `json:"max_ms"`
}

// Declare implements runner.Benchmark.
func (o *Bench) Declare(f *runner.Flags) {
	f.Describe("bounds", "A small publisher's latency while another AMQP client sends large inputs")
	f.StringVar(&o.only, "only", "", "measure only the inputs whose names contain this text")
	f.Factor(&o.scale, "scale", 1, "factor for all sizes")
	f.Want("only", "a part of an input's name", func() bool { return len(o.inputs()) > 0 })
}

func (o *Bench) inputs() []Input {
	other := func(x Input) bool { return !strings.Contains(x.Name, o.only) }
	return slices.DeleteFunc(slices.Clone(Inputs), other)
}

// Measure implements runner.Benchmark.
func (o *Bench) Measure(ctx context.Context, r *runner.Run) error {
	spec := cluster.Spec{Queues: 1, Replicas: 1, AMQP: true, Configure: cluster.Setting("memory", boundsBudget)}
	for _, input := range o.inputs() {
		r.Announce(input.Name)
		err := cluster.WithTrial(ctx, r, spec, func(t *cluster.Trial) {
			for _, size := range input.Sizes {
				size = max(int(float64(size)*o.scale), 1)
				result := cluster.Get(t, func() (Result, error) {
					return input.Send(ctx, t.Cluster.URLs[0], cluster.QueueName(0), size)
				})
				if t.Err != nil {
					return
				}
				small := report.SummarizeBy(result.Small, func(d time.Duration) float64 { return report.Micros(d) / 1000 })
				o.Bounds = append(o.Bounds,
					boundRow{input.Name, size, result.Took.Seconds(), result.Refusal, t.Memory().PeakRSS, small.Median, small.Max})
			}
		})
		if err != nil {
			return fmt.Errorf("%s: %w", input.Name, err)
		}
	}
	return nil
}

// WriteText implements report.Printer.
func (o *Bench) WriteText(w io.Writer) {
	fmt.Fprintln(w, "\ninput\tN\tseconds\tpeak RSS\tsmall publisher: median ms\tmax ms\trefusal")
	for _, b := range o.Bounds {
		fmt.Fprintf(w, "%s\t%d\t%.2f\t%s\t%.1f\t%.0f\t%.90s\n", b.Input, b.Size, b.Seconds, report.MiB(b.PeakRSS), b.Median,
			b.Max,
			b.Refusal)
	}
}
