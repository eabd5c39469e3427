package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"weida/bench/internal/bounds"
)

// boundsBench is `bench bounds`.
type boundsBench struct {
	only  string
	scale float64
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

func (o *boundsBench) command(*run) *cobra.Command {
	c := &cobra.Command{Use: "bounds", Short: "A small publisher's latency while another AMQP client sends large inputs"}
	c.Flags().StringVar(&o.only, "only", "", "measure only the inputs whose names contain this text")
	c.Flags().Float64Var(&o.scale, "scale", 1, "factor for all sizes")
	return c
}

func (o *boundsBench) inputs() []bounds.Input {
	other := func(x bounds.Input) bool { return !strings.Contains(x.Name, o.only) }
	return slices.DeleteFunc(slices.Clone(bounds.Inputs), other)
}

func (o *boundsBench) prepare(*run) error {
	if o.scale <= 0 || len(o.inputs()) == 0 {
		return errors.New("--scale must be positive, and --only must be a part of an input's name")
	}
	return nil
}

func (o *boundsBench) measure(ctx context.Context, r *run) error {
	spec := clusterSpec{queues: 1, replicas: 1, amqp: true, configure: setting("memory", boundsBudget)}
	for _, input := range o.inputs() {
		r.announce(input.Name)
		err := r.withCluster(ctx, spec, func(ctx context.Context, r *run, n *cluster) error {
			urls, err := n.amqpURLs(ctx)
			if err != nil {
				return err
			}
			for _, size := range input.Sizes {
				row, err := n.sendBesideSmall(ctx, urls[0], input, max(int(float64(size)*o.scale), 1))
				if err != nil {
					return err
				}
				r.Bounds = append(r.Bounds, row)
			}
			return nil
		})
		if err != nil {
			return fmt.Errorf("%s: %w", input.Name, err)
		}
	}
	return nil
}

func (n *cluster) sendBesideSmall(ctx context.Context, url string, input bounds.Input, size int) (boundRow, error) {
	result, err := input.Send(ctx, url, queueName(0), size)
	if err != nil {
		return boundRow{}, err
	}
	small := summarizeBy(result.Small, func(d time.Duration) float64 { return micros(d) / 1000 })
	_, peak, err := n.memory()
	return boundRow{input.Name, size, result.Took.Seconds(), result.Refusal, peak, small.Median, small.Max}, err
}

func (r *report) boundsTable(w io.Writer) error {
	if len(r.Bounds) == 0 {
		return nil
	}
	tw := tabwriter.NewWriter(w, 2, 0, 2, ' ', 0)
	fmt.Fprintln(tw, "\ninput\tN\tseconds\tpeak RSS\tsmall publisher: median ms\tmax ms\trefusal")
	for _, b := range r.Bounds {
		fmt.Fprintf(tw, "%s\t%d\t%.2f\t%s\t%.1f\t%.0f\t%.90s\n", b.Input, b.Size, b.Seconds, mib(b.PeakRSS), b.Median, b.Max,
			b.Refusal)
	}
	return tw.Flush()
}
