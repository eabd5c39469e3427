package main

import (
	"context"
	"fmt"
	"io"
	"time"

	"weida/bench/internal/load"
)

// large publishes one large body, reads it back and removes it.
type large struct {
	b      *besideRun
	alone  []phase // when a body was published without other traffic
	beside []phase // when a body was published beside the measured queue
}

// removalPerMiB is the time that the nodes are given to remove the file of a settled body.
const removalPerMiB = 4 * time.Millisecond

// newLarge measures one body alone, before the measured queue has any traffic.
func newLarge(ctx context.Context, b *besideRun) (*large, error) {
	t := &large{b: b}
	return t, t.runAlone(ctx)
}

func (t *large) runAlone(ctx context.Context) error {
	fmt.Fprintln(t.b.live, "bench: the large body alone")
	p, err := t.roundTrip(ctx)
	t.alone = append(t.alone, p)
	return err
}

func (t *large) run(ctx context.Context, _ int, _ time.Duration) error {
	p, err := t.roundTrip(ctx)
	t.beside = append(t.beside, p)
	return err
}

// roundTrip publishes, reads and removes a body. It returns the period of the publish.
func (t *large) roundTrip(ctx context.Context) (phase, error) {
	size := int64(t.b.o.body)
	p := phase{from: time.Now()}
	if err := publishBody(ctx, t.b.other, queueName(1), size, t.b.o.replicas); err != nil {
		return p, err
	}
	p.to = time.Now()
	if err := consumeBody(ctx, t.b.other, queueName(1), size); err != nil {
		return p, err
	}
	// The nodes remove the body's files next. That belongs to this phase, because it would inflate the healthy baseline.
	return p, load.Pause(ctx, time.Second+time.Duration(size>>20)*removalPerMiB)
}

func (t *large) awaitRecovery(context.Context) error { return nil }
func (t *large) end() error                          { return nil }

// largeBody compares the publish of a large body beside the measured queue with its publish alone.
type largeBody struct {
	Bytes  int64   `json:"bytes"`
	Alone  sample  `json:"alone_mb_per_second"`
	Beside sample  `json:"beside_mb_per_second"`
	Share  float64 `json:"share"` // Beside divided by Alone
	// Confirmed is the latency of the measured queue while a body was being published, and Ratio is its p99 divided by
	// the p99 of the healthy phases. Both are zero if no message was due in that time.
	Confirmed phaseLatency `json:"confirmed"`
	Ratio     float64      `json:"ratio"`
}

func (t *large) summary(healthy phaseLatency) *largeBody {
	l := &largeBody{Bytes: int64(t.b.o.body)}
	speed := func(list []phase) sample {
		var rates []float64
		for _, p := range list {
			rates = append(rates, megabytesPerSecond(l.Bytes, p.to.Sub(p.from)))
		}
		return summarize(rates)
	}
	l.Alone, l.Beside = speed(t.alone), speed(t.beside)
	l.Share = l.Beside.Median / l.Alone.Median
	var latencies []time.Duration
	for _, p := range t.beside {
		confirmed, _ := t.b.measured.between(p.from, p.to)
		latencies = append(latencies, confirmed...)
	}
	if len(latencies) > 0 {
		l.Confirmed = tail(latencies)
		l.Ratio = l.Confirmed.P99 / healthy.P99
	}
	return l
}

func (r *report) largeLines(w io.Writer) {
	if r.Beside == nil || r.Beside.Large == nil {
		return
	}
	l := r.Beside.Large
	fmt.Fprintf(w, "\npublishing a body of %s\n", sizeName(l.Bytes))
	fmt.Fprintf(w, "  alone %.1f MB/s (%.1f to %.1f); beside small messages %.1f MB/s (%.1f to %.1f): %.2f times\n",
		l.Alone.Median, l.Alone.Min, l.Alone.Max, l.Beside.Median, l.Beside.Min, l.Beside.Max, l.Share)
	fmt.Fprintf(w, "  p99 of the small messages meanwhile %.0f µs; undisturbed %.0f µs: %.2f times\n", l.Confirmed.P99,
		r.Beside.Confirmed.Well.P99, l.Ratio)
}
