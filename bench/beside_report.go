package main

import (
	"fmt"
	"io"
	"math"
	"slices"
	"time"
)

// beside is the latency of one queue while another queue is healthy and while it has a fault.
type beside struct {
	What     string  `json:"what"`
	Replicas int     `json:"replicas"`
	Want     string  `json:"want"`
	Bytes    int     `json:"bytes"`
	Rate     float64 `json:"rate"` // messages a second

	Phases    []phaseRow `json:"phases"`
	Confirmed comparison `json:"confirmed"`
	Delivered comparison `json:"delivered"`
	Large     *largeBody `json:"large,omitempty"`

	PeakRSS   int64 `json:"peak_rss"`  // bytes, on the largest node
	Elections int64 `json:"elections"` // in the control group and the measured queue
}

// phaseRow holds the results of one phase.
type phaseRow struct {
	Trouble   bool         `json:"trouble"`
	Seconds   float64      `json:"seconds"`
	Messages  int          `json:"messages"`
	Confirmed phaseLatency `json:"confirmed"`
	Delivered phaseLatency `json:"delivered"`
}

// phaseLatency holds latency quantiles in microseconds.
type phaseLatency struct {
	P50 float64 `json:"p50"`
	P99 float64 `json:"p99"`
	Max float64 `json:"max"`
}

// comparison compares the latency in fault phases with that in healthy phases.
type comparison struct {
	Well    phaseLatency `json:"well"`    // over all healthy phases
	Trouble phaseLatency `json:"trouble"` // over all fault phases
	// Ratio is the p99 of each fault phase divided by the p99 of the two healthy phases around it. Noise is the larger
	// p99 of those two phases divided by the smaller.
	Ratio sample `json:"ratio"`
	Noise sample `json:"noise"`
}

func tail(list []time.Duration) phaseLatency {
	s := slices.Clone(list)
	slices.Sort(s)
	return phaseLatency{micros(quantile(s, 0.5)), micros(quantile(s, 0.99)), micros(quantile(s, 1))}
}

// summary computes the results once every message has been confirmed and delivered.
func (b *besideRun) summary() (*beside, error) {
	r := &beside{
		What: b.o.what, Replicas: b.o.replicas, Want: b.o.want, Bytes: b.o.bytes, Rate: b.o.rate, Elections: b.changed,
	}
	var confirmed, delivered [][]time.Duration
	for _, p := range b.phases {
		c, d := b.measured.between(p.from, p.to)
		if len(c) == 0 {
			return nil, fmt.Errorf("no message was due in a phase of %v; try a longer one", p.to.Sub(p.from))
		}
		confirmed, delivered = append(confirmed, c), append(delivered, d)
		r.Phases = append(r.Phases, phaseRow{
			Trouble: p.fault, Seconds: p.to.Sub(p.from).Seconds(), Messages: len(c), Confirmed: tail(c), Delivered: tail(d),
		})
	}
	r.Confirmed, r.Delivered = b.compare(confirmed), b.compare(delivered)
	if l, ok := b.fault.(*large); ok {
		r.Large = l.summary(r.Confirmed.Well)
	}
	var err error
	r.PeakRSS, err = b.nodes.maxSize(peakSize)
	return r, err
}

// compare takes the latencies of each phase. Every fault phase lies between two healthy phases.
func (b *besideRun) compare(list [][]time.Duration) (c comparison) {
	var all [2][]time.Duration
	var ratios, noise []float64
	for i, p := range list {
		if !b.phases[i].fault {
			all[0] = append(all[0], p...)
			continue
		}
		all[1] = append(all[1], p...)
		before, after := list[i-1], list[i+1]
		ratios = append(ratios, tail(p).P99/tail(slices.Concat(before, after)).P99)
		x := tail(before).P99 / tail(after).P99
		noise = append(noise, math.Max(x, 1/x))
	}
	return comparison{Well: tail(all[0]), Trouble: tail(all[1]), Ratio: summarize(ratios), Noise: summarize(noise)}
}

func (r *report) besideTable(w io.Writer) {
	b := r.Beside
	if b == nil {
		return
	}
	fmt.Fprintf(w, "\n%s, %s, %d B, %.0f/s, another queue: %s\t\tconfirmed p50 µs\tp99\tmax\tdelivered p50\tp99\tmax\t\n",
		plural(b.Replicas, "replica"), b.Want, b.Bytes, b.Rate, b.What)
	row := func(name, size string, c, d phaseLatency) {
		fmt.Fprintf(w, "%s\t%s\t%.0f\t%.0f\t%.0f\t%.0f\t%.0f\t%.0f\t\n", name, size, c.P50, c.P99, c.Max, d.P50, d.P99, d.Max)
	}
	name := map[bool]string{false: "healthy", true: b.What}
	for _, p := range b.Phases {
		row(name[p.Trouble], fmt.Sprintf("%.1f s", p.Seconds), p.Confirmed, p.Delivered)
	}
	row("all healthy", "", b.Confirmed.Well, b.Delivered.Well)
	row("all "+b.What, "", b.Confirmed.Trouble, b.Delivered.Trouble)
	for _, x := range []struct {
		name string
		c, d sample
	}{
		{"p99, " + b.What + " / healthy", b.Confirmed.Ratio, b.Delivered.Ratio},
		{"p99, healthy / healthy", b.Confirmed.Noise, b.Delivered.Noise},
	} {
		fmt.Fprintf(w, "%s\t\t\t%.2f\t%.2f-%.2f\t\t%.2f\t%.2f-%.2f\t\n", x.name, x.c.Median, x.c.Min, x.c.Max,
			x.d.Median, x.d.Min, x.d.Max)
	}
	fmt.Fprintf(w, "peak RSS %s, elections %d\t\t\t\t\t\t\t\t\n", mib(b.PeakRSS), b.Elections)
}

// checkBeside compares the run with the targets for isolation between queues.
func (r *report) checkBeside() {
	b := r.Beside
	limit := ratioMax[b.What]
	if limit == 0 {
		return
	}
	atMost := func(what string, got, want float64) {
		r.Gates = append(r.Gates, gate{what, fmt.Sprintf("at most %.1f", want), got, got <= want})
	}
	atMost("p99 until confirmed, another queue "+b.What+", times undisturbed", b.Confirmed.Ratio.Median, limit)
	atMost("p99 until delivered, another queue "+b.What+", times undisturbed", b.Delivered.Ratio.Median, limit)
	if b.What == "large" {
		atMost("elections", float64(b.Elections), 0)
		r.below("MiB of RSS at the peak", float64(b.PeakRSS)/(1<<20), 192)
	}
	if l := b.Large; l != nil {
		atMost("p99 until confirmed while the body is published, times undisturbed", l.Ratio, limit)
		r.atLeast("speed of the body, times its speed alone", l.Share, 1.0/3)
	}
}
