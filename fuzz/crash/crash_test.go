package main

import (
	"testing"
	"time"

	"weida/fuzz/internal/history"
	"weida/fuzz/powercut"
	"weida/fuzz/testbed/testseed"
	"weida/fuzz/testbed/tier"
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
	if res.report.Rules[history.Loss].Broken == 0 {
		t.Fatal("all disks forgot what they had confirmed, and nothing is missing")
	}
}
