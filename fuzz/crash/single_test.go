//go:build full

package main

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"weida/fuzz/testbed/testseed"
	"weida/fuzz/testbed/tier"
	"weida/workload/checker"
	"weida/workload/verdict"
)

// TestKillTwice is the run of real processes that needs only Go.
func TestKillTwice(t *testing.T) { killUnderLoad(t, 2, 300*time.Millisecond) }

// TestKill kills a real node under a mixed load (nats-server 6888).
func TestKill(t *testing.T) {
	tier.System(t)
	kills := 6
	if tier.IsLong() {
		kills = 60
	}
	if seed, events := killUnderLoad(t, kills, loadMaxDefault); events != nil {
		t.Run("Mutations", func(t *testing.T) { checkMutations(t, events, seed) })
	}
}

// runSingle runs --nodes 1, and logs its report.
func runSingle(t *testing.T, o options) *result {
	t.Helper()
	o.nodes = 1
	o.kinds = []kind{kill}
	o.fs = "none"
	o.duration = time.Hour
	o.again = o.repeat()
	if err := o.build(); err != nil {
		t.Fatal(err)
	}
	res, err := attackAll(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	var report strings.Builder
	res.print(&report)
	t.Logf("\n%s", &report)
	return res
}

// killUnderLoad returns the seed, and the history unless that is long.
func killUnderLoad(t *testing.T, kills int, loadMax time.Duration) (seed uint64, list []checker.Event) {
	dir, err := os.MkdirTemp("", "weida-kill") //nolint:usetesting // t.TempDir would remove the files of a failed run
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if !t.Failed() {
			_ = os.RemoveAll(dir) // only the picture and the list of faults are left
		}
	})
	o := options{kills: kills, seed: testseed.First(t), dir: dir, loadMax: loadMax}
	if o.kills <= 20 {
		o.record = func(l *checker.Line) { list = append(list, l.Event) }
	}
	res := runSingle(t, o)
	if res.verdict() != verdict.Passed || len(res.bars) < kills {
		t.Fatalf("the verdict is %s after %d of %d kills", res.verdict(), len(res.bars), kills)
	}
	if c := res.counts; c.Written+c.Flushed == 0 {
		t.Fatal("no message was confirmed: the run shows nothing")
	}
	return o.seed, list
}

// TestKillSeesLoss: a data directory that is rolled back between two starts is detected, although its files are intact.
func TestKillSeesLoss(t *testing.T) {
	tier.System(t)
	saved := filepath.Join(t.TempDir(), "saved")
	rollBack := func(data string, kills int) error {
		if kills < 2 {
			return nil
		}
		if _, err := os.Stat(saved); err != nil {
			return exec.Command("cp", "-a", data, saved).Run()
		}
		return errors.Join(os.RemoveAll(data), exec.Command("cp", "-a", saved, data).Run())
	}
	o := options{kills: 6, seed: testseed.First(t), dir: t.TempDir(), loadMax: loadMaxDefault, tamper: rollBack}
	if res := runSingle(t, o); len(res.report.Safety)+len(res.report.Liveness) == 0 || res.verdict() != verdict.Failed {
		t.Fatalf("seed %d: the data directory was rolled back, but the history has no violation", o.seed)
	}
}
