package beside

import (
	"fmt"
	"io"
	"slices"
	"time"

	"weida/bench/internal/report"
	"weida/fuzz/testbed/latency"
)

// Result is the latency of one queue while another queue is healthy and while it has a fault.
type Result struct {
	What     string  `json:"what"`
	Replicas int     `json:"replicas"`
	Want     string  `json:"want"`
	Bytes    int     `json:"bytes"`
	Rate     float64 `json:"rate"` // messages a second

	Phases    []phaseRow `json:"phases"`
	Confirmed Comparison `json:"confirmed"`
	Delivered Comparison `json:"delivered"`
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

// Comparison compares the latency in fault phases with that in healthy phases.
type Comparison struct {
	Well    phaseLatency `json:"well"`    // over all healthy phases
	Trouble phaseLatency `json:"trouble"` // over all fault phases
	// Ratio is the p99 of each fault phase divided by the p99 of the two healthy phases around it. Noise is the larger
	// p99 of those two phases divided by the smaller.
	Ratio report.Sample `json:"ratio"`
	Noise report.Sample `json:"noise"`
}

func inMicros(s latency.Summary) phaseLatency {
	return phaseLatency{report.Micros(s.P50), report.Micros(s.P99), report.Micros(s.Max)}
}

// summary computes the results once every message has been confirmed and delivered.
func (b *besideRun) summary() (*Result, error) {
	r := &Result{What: b.o.what, Replicas: b.o.replicas, Want: b.o.want, Bytes: b.o.bytes, Rate: b.o.rate}
	var confirmed, delivered [][]time.Duration
	for i, w := range b.phases {
		s, length := b.probe.Within(w), w.To.Sub(w.From)
		if len(s.Confirmed) == 0 {
			return nil, fmt.Errorf("no message was due in a phase of %v; try a longer one", length)
		}
		confirmed, delivered = append(confirmed, s.Confirmed), append(delivered, s.Delivered)
		r.Phases = append(r.Phases, phaseRow{
			Trouble: i%2 == 1, Seconds: length.Seconds(), Messages: len(s.Confirmed),
			Confirmed: inMicros(latency.Summarize(s.Confirmed)), Delivered: inMicros(latency.Summarize(s.Delivered)),
		})
	}
	r.Confirmed, r.Delivered = Compare(confirmed), Compare(delivered)
	return r, nil
}

// Compare takes the latencies of each phase. Every fault phase lies between two healthy phases.
func Compare(phases [][]time.Duration) Comparison {
	of := func(lists ...[]time.Duration) latency.Summary { return latency.Summarize(slices.Concat(lists...)) }
	healthy, faulty := [][]time.Duration{phases[0]}, [][]time.Duration{}
	var ratios, noise []float64
	for i := 1; i < len(phases); i += 2 {
		before, during, after := phases[i-1], phases[i], phases[i+1]
		healthy, faulty = append(healthy, after), append(faulty, during)
		ratios = append(ratios, of(during).Ratio(of(before, after)))
		x := of(before).Ratio(of(after))
		noise = append(noise, max(x, 1/x))
	}
	return Comparison{inMicros(of(healthy...)), inMicros(of(faulty...)), report.Summarize(ratios), report.Summarize(noise)}
}

// WriteText implements report.Printer.
func (o *Bench) WriteText(w io.Writer) {
	b := o.Beside
	fmt.Fprintf(w, "\n%s, %s, %d B, %.0f/s, another queue: %s\t\tconfirmed p50 µs\tp99\tmax\tdelivered p50\tp99\tmax\t\n",
		report.Plural(b.Replicas, "replica"), b.Want, b.Bytes, b.Rate, b.What)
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
		c, d report.Sample
	}{
		{"p99, " + b.What + " / healthy", b.Confirmed.Ratio, b.Delivered.Ratio},
		{"p99, healthy / healthy", b.Confirmed.Noise, b.Delivered.Noise},
	} {
		fmt.Fprintf(w, "%s\t\t\t%.2f\t%.2f-%.2f\t\t%.2f\t%.2f-%.2f\t\n", x.name, x.c.Median, x.c.Min, x.c.Max,
			x.d.Median, x.d.Min, x.d.Max)
	}
	fmt.Fprintf(w, "peak RSS %s, elections %d\t\t\t\t\t\t\t\t\n", report.MiB(b.PeakRSS), b.Elections)
	o.largeLines(w)
}

// Check compares the run with the targets for isolation between queues.
func (o *Bench) Check(r *report.Report) {
	b := o.Beside
	limit := ratioMax[b.What]
	if limit == 0 {
		return
	}
	r.AtMost("p99 until confirmed, another queue "+b.What+", times undisturbed", b.Confirmed.Ratio.Median, limit)
	r.AtMost("p99 until delivered, another queue "+b.What+", times undisturbed", b.Delivered.Ratio.Median, limit)
	if b.What == "large" {
		r.AtMost("elections", float64(b.Elections), 0)
		r.Below("MiB of RSS at the peak", float64(b.PeakRSS)/(1<<20), 192)
	}
	if l := b.Large; l != nil {
		r.AtMost("p99 until confirmed while the body is published, times undisturbed", l.Ratio, limit)
		r.AtLeast("speed of the body, times its speed alone", l.Share, 1.0/3)
	}
}
