package main

import (
	"testing"

	"weida/internal/testbed/tier"
)

// TestWALTargets checks the direction of each comparison with a target.
func TestWALTargets(t *testing.T) {
	o := &walBench{
		Rounds: []roundRow{
			{Groups: 1, Strategy: flusherAuto, Plain: 0.8},
			{Groups: 128, Strategy: flusherAuto, Parallel: 3},
			{Groups: 1000, Strategy: flusherAuto, Parallel: 1.9},
			{Groups: 1000, Strategy: oneParallel, Parallel: 1},
		},
		Appends: []appendRow{
			{Groups: 16, Way: storeWay}, {Groups: 128, Way: storeWay, Plain: 4}, {Groups: 128, Way: plainWay},
		},
		Memory: &memory{RSSOne: 10 << 20, RSSMany: 50 << 20, DiskMany: 99 << 20},
		Reopen: &reopen{Seconds: sample{Median: 2.9}},
	}
	r := new(report)
	o.checkWAL(r)
	if s := verdicts(r); s != "no ok no ok no ok ok" {
		t.Errorf("%s: %+v", s, r.Gates)
	}
}

// TestWAL runs every part, small, on real files.
func TestWAL(t *testing.T) {
	tier.System(t)
	tiny := walSizes{
		groups: []int{1, 5}, bytes: []int{256}, samples: 2, probeWrites: 5, appendMillis: 20,
		heapMessages: 200, idleGroups: 5, reopenGroups: 5, reopenMessages: 20,
	}
	o, _ := measured(t, newWAL(tiny), "",
		"flush rounds", "flushed appends", "idle", "reopen", "Flusher auto")
	if len(o.Rounds) != 6+5 || len(o.Appends) != 2*4 || o.Memory == nil || o.Reopen == nil {
		t.Errorf("parts are missing: %+v", o)
	}
}
