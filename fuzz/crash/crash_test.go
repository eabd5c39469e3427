//go:build full

package main

import (
	"io"
	"testing"
	"time"

	"weida/fuzz/powercut"
	"weida/fuzz/testbed/testseed"
	"weida/fuzz/testbed/tier"
	"weida/workload/checker"
	"weida/workload/verdict"
)

// Disks that ignore flushes lose confirmed messages in a power cut of all nodes. The run must report that.
func TestLyingDisksAreFound(t *testing.T) {
	tier.Long(t, tier.PowerCuts)
	if err := powercut.Available(); err != nil {
		t.Skip(err)
	}
	o := options{
		nodes: 3, queues: 5, duration: 20 * time.Second, fs: "ext4", rate: 200, heal: time.Minute, dir: t.TempDir(),
		kinds: []kind{powerOff}, seed: testseed.First(t), lieAt: 5 * time.Second,
	}
	o.plan = []fault{{At: 12 * time.Second, For: time.Second, Kind: powerOff, How: "none", Nodes: []int{0, 1, 2}}}
	o.again = o.repeat()
	if err := o.build(); err != nil {
		t.Fatal(err)
	}
	res, err := attackAll(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("\n%s", res.table())
	if res.report.Rules[checker.Loss].Broken == 0 {
		t.Fatal("all disks forgot what they had confirmed, and nothing is missing")
	}
}

func TestRunThatLeavesOutItsFaultsIsInconclusive(t *testing.T) {
	loaded := func(o options, faults int) *result {
		o.possible(io.Discard)
		r := &run{o: o, bars: make([]*bar, faults)}
		return &result{run: r, report: new(checker.Report), counts: checker.Counted{Flushed: 1}}
	}
	for name, c := range map[string]struct {
		*result
		want verdict.Verdict
	}{
		"a kill":                   {loaded(options{nodes: 3, fs: "none", kinds: []kind{kill}}, 1), verdict.Passed},
		"no fault was asked for":   {loaded(options{nodes: 3, fs: "none"}, 0), verdict.Passed},
		"too short for a fault":    {loaded(options{nodes: 3, fs: "none", kinds: []kind{kill}}, 0), verdict.Inconclusive},
		"no disk can lose a write": {loaded(options{nodes: 3, fs: "none", kinds: []kind{powerOff}}, 0), verdict.Inconclusive},
	} {
		if got := c.verdict(); got != c.want {
			t.Errorf("%s: the verdict is %s, want %s", name, got, c.want)
		}
	}
}
