package beside

import (
	"context"
	"fmt"
	"io"
	"time"

	"weida/bench/internal/cluster"
	"weida/bench/internal/load"
	"weida/bench/internal/report"
	"weida/fuzz/testbed/latency"
)

// large publishes one large body, reads it back and removes it.
type large struct {
	noFault
	alone  []latency.Window // when a body was published without other traffic
	beside []latency.Window // when a body was published beside the measured queue
}

// removalPerMiB is the time that the nodes are given to remove the file of a settled body.
const removalPerMiB = 4 * time.Millisecond

// start measures one body alone, before the measured queue has any traffic.
func (t *large) start(ctx context.Context) error { return t.runAlone(ctx) }

func (t *large) runAlone(ctx context.Context) error {
	t.run.Announce("the large body alone")
	return t.roundTrip(ctx, &t.alone)
}

func (t *large) apply(ctx context.Context, _ int) error { return t.roundTrip(ctx, &t.beside) }

// roundTrip publishes, reads and removes a body. It adds the period of the publish to a list.
func (t *large) roundTrip(ctx context.Context, publishes *[]latency.Window) error {
	size, began := int64(t.o.body), time.Now()
	if err := cluster.PublishBody(ctx, t.other, cluster.QueueName(1), size, t.o.replicas); err != nil {
		return err
	}
	*publishes = append(*publishes, latency.Window{From: began, To: time.Now()})
	if err := cluster.Take(cluster.QueueName(1), 1, size).Run(ctx, ctx, t.other); err != nil {
		return err
	}
	// The nodes remove the body's files next. That belongs to this phase, because it would inflate the healthy baseline.
	return load.Pause(ctx, time.Second+time.Duration(size>>20)*removalPerMiB)
}

// largeBody compares the publish of a large body beside the measured queue with its publish alone.
type largeBody struct {
	Bytes  int64         `json:"bytes"`
	Alone  report.Sample `json:"alone_mb_per_second"`
	Beside report.Sample `json:"beside_mb_per_second"`
	Share  float64       `json:"share"` // Beside divided by Alone
	// Confirmed is the latency of the measured queue while a body was being published, and Ratio is its p99 divided by
	// the p99 of the healthy phases. Both are zero if no message was due in that time.
	Confirmed phaseLatency `json:"confirmed"`
	Ratio     float64      `json:"ratio"`
}

func (t *large) summary(healthy phaseLatency) *largeBody {
	l := &largeBody{Bytes: int64(t.o.body)}
	speed := func(w latency.Window) float64 { return report.MegabytesPerSecond(l.Bytes, w.To.Sub(w.From)) }
	l.Alone, l.Beside = report.SummarizeBy(t.alone, speed), report.SummarizeBy(t.beside, speed)
	l.Share = l.Beside.Median / l.Alone.Median
	l.Confirmed = inMicros(latency.Summarize(t.probe.Within(t.beside...).Confirmed))
	l.Ratio = l.Confirmed.P99 / healthy.P99
	return l
}

func (o *Bench) largeLines(w io.Writer) {
	if o.Beside.Large == nil {
		return
	}
	l := o.Beside.Large
	fmt.Fprintf(w, "\npublishing a body of %s\n", report.SizeName(l.Bytes))
	fmt.Fprintf(w, "  alone %.1f MB/s (%.1f to %.1f); beside small messages %.1f MB/s (%.1f to %.1f): %.2f times\n",
		l.Alone.Median, l.Alone.Min, l.Alone.Max, l.Beside.Median, l.Beside.Min, l.Beside.Max, l.Share)
	fmt.Fprintf(w, "  p99 of the small messages meanwhile %.0f µs; undisturbed %.0f µs: %.2f times\n", l.Confirmed.P99,
		o.Beside.Confirmed.Well.P99, l.Ratio)
}
