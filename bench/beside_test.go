package main

import (
	"slices"
	"testing"
	"time"

	"weida/bench/internal/beside"
	"weida/bench/internal/report"
	"weida/fuzz/testbed/tier"
)

// TestBeside runs one short fault phase against a real node.
func TestBeside(t *testing.T) {
	tier.System(t)
	t.Parallel()
	o, _ := measured(t, new(beside.Bench), "--bytes 64 --rate 100 --pairs 1 --phase 100ms",
		"p99, nothing / healthy")
	b := o.Beside
	if b == nil || len(b.Phases) != 3 || b.PeakRSS == 0 {
		t.Fatalf("parts are missing: %+v", b)
	}
	for i, p := range b.Phases {
		if p.Trouble != (i == 1) || p.Messages < 9 || p.Confirmed.P50 <= 0 || p.Delivered.P50 <= 0 {
			t.Errorf("phase %d: %+v", i, p)
		}
	}
}

// TestCompare checks the ratio and the noise against known latencies.
func TestCompare(t *testing.T) {
	all := func(d time.Duration) []time.Duration { return slices.Repeat([]time.Duration{d}, 10) }
	c := beside.Compare([][]time.Duration{all(10), all(30), all(20), all(10), all(10)})
	if want := (report.Sample{Median: 1, Min: 0.5, Max: 1.5, N: 2}); c.Ratio != want {
		t.Errorf("ratio %+v, want %+v", c.Ratio, want)
	}
	if want := (report.Sample{Median: 2, Min: 2, Max: 2, N: 2}); c.Noise != want {
		t.Errorf("noise %+v, want %+v", c.Noise, want)
	}
	if c.Well.Max != 0.02 || c.Trouble.Max != 0.03 || c.Trouble.P50 != 0.01 {
		t.Errorf("%+v", c)
	}
}

// TestBesideTargets checks the target of each fault, and the extra targets for a large body.
func TestBesideTargets(t *testing.T) {
	for _, c := range []struct {
		what      string
		ratio     float64
		elections int64
		rss       int64
		want      string
	}{
		{"nothing", 9, 9, 9 << 30, ""},
		{"stalled", 1.3, 9, 9 << 30, "ok ok"},
		{"damaged", 1.4, 0, 0, "no no"},
		{"large", 2.9, 0, 191 << 20, "ok ok ok ok"},
		{"large", 3.1, 1, 192 << 20, "no no no no"},
	} {
		x := beside.Comparison{Ratio: report.Sample{Median: c.ratio}}
		var r report.Report
		o := beside.Bench{Beside: &beside.Result{
			What: c.what, Confirmed: x, Delivered: x, Elections: c.elections, PeakRSS: c.rss,
		}}
		o.Check(&r)
		if s := verdicts(&r); s != c.want {
			t.Errorf("%+v: %q", c, s)
		}
	}
}
