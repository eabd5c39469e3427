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

	amqp091 "github.com/rabbitmq/amqp091-go"
	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"weida/bench/internal/load"
)

// boundsBench is `bench bounds`.
type boundsBench struct {
	only  string
	scale float64
}

const (
	boundsBudget = 512 << 20
	// smallEvery is the small publisher's pause between a confirm and its next message.
	smallEvery = 2 * time.Millisecond
)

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

func (o *boundsBench) inputs() []largeInput {
	other := func(x largeInput) bool { return !strings.Contains(x.name, o.only) }
	return slices.DeleteFunc(slices.Clone(largeInputs), other)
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
		r.announce(input.name)
		err := r.withCluster(ctx, spec, func(ctx context.Context, r *run, n *cluster) error {
			urls, err := n.amqpURLs(ctx)
			if err != nil {
				return err
			}
			for _, size := range input.sizes {
				row, err := n.sendBesideSmall(ctx, urls[0], input, max(int(float64(size)*o.scale), 1))
				if err != nil {
					return err
				}
				r.Bounds = append(r.Bounds, row)
			}
			return nil
		})
		if err != nil {
			return fmt.Errorf("%s: %w", input.name, err)
		}
	}
	return nil
}

// sendBesideSmall measures one input. An exception of the node is its result, and any other error fails the run.
func (n *cluster) sendBesideSmall(ctx context.Context, url string, input largeInput, size int) (boundRow, error) {
	row := boundRow{Input: input.name, Size: size}
	large, small := newSender(url, fmt.Sprint("n", size)), newSender(url, queueName(0))
	defer large.close()
	defer small.close()
	send := input.prepare(large, size)
	small.publish("", small.name, 1, amqp091.Publishing{}) // opens its producer
	if err := errors.Join(large.failure(), small.failure()); err != nil {
		return row, err
	}
	sending, sent := context.WithCancel(ctx)
	var times []float64
	var beside errgroup.Group
	beside.Go(func() error {
		for more := true; more; more = load.Pause(sending, smallEvery) == nil {
			began := time.Now()
			small.publish("", small.name, 1, amqp091.Publishing{})
			times = append(times, micros(time.Since(began))/1000)
		}
		return small.failure()
	})
	began := time.Now()
	send()
	row.Seconds = time.Since(began).Seconds()
	sent()
	err := beside.Wait()
	if refusal, ok := errors.AsType[*amqp091.Error](large.failure()); ok && refusal.Server {
		row.Refusal = refusal.Reason
	} else if errors.Is(large.failure(), errNack) {
		row.Refusal = errNack.Error()
	} else {
		err = errors.Join(err, large.failure())
	}
	all := summarize(times)
	_, peak, failure := n.memory()
	row.Median, row.Max, row.PeakRSS = all.Median, all.Max, peak
	return row, errors.Join(err, failure)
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
