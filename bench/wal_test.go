package main

import (
	"testing"

	"weida/bench/internal/report"
	"weida/bench/internal/store"
	"weida/fuzz/testbed/tier"
)

// TestWALTargets checks the direction of each comparison with a target.
func TestWALTargets(t *testing.T) {
	o := &store.Bench{
		Rounds: []store.RoundRow{
			{Groups: 1, Strategy: store.FlusherAuto, Plain: 0.8},
			{Groups: 128, Strategy: store.FlusherAuto, Parallel: 3},
			{Groups: 1000, Strategy: store.FlusherAuto, Parallel: 1.9},
			{Groups: 1000, Strategy: store.OneParallel, Parallel: 1},
		},
		Appends: []store.AppendRow{
			{Groups: 16, Way: store.StoreWay}, {Groups: 128, Way: store.StoreWay, Plain: 4}, {Groups: 128, Way: store.PlainWay},
		},
		Memory: &store.Memory{RSSOne: 10 << 20, RSSMany: 50 << 20, DiskMany: 99 << 20},
		Reopen: &store.Reopen{Seconds: report.Sample{Median: 2.9}},
	}
	r := new(report.Report)
	o.Check(r)
	if s := verdicts(r); s != "no ok no ok no ok ok" {
		t.Errorf("%s: %+v", s, r.Gates)
	}
}

// TestWAL runs every part, small, on real files.
func TestWAL(t *testing.T) {
	tier.System(t)
	tiny := store.Sizes{
		Groups: []int{1, 5}, Bytes: []int{256}, Samples: 2, ProbeWrites: 5, AppendMillis: 20,
		HeapMessages: 200, IdleGroups: 5, ReopenGroups: 5, ReopenMessages: 20,
	}
	o, _ := measured(t, store.New(tiny), "",
		"flush rounds", "flushed appends", "idle", "reopen", "Flusher auto")
	if len(o.Rounds) != 6+5 || len(o.Appends) != 2*4 || o.Memory == nil || o.Reopen == nil {
		t.Errorf("parts are missing: %+v", o)
	}
}
