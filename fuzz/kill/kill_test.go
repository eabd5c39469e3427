package main

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"weida/fuzz/testbed/testseed"
	"weida/fuzz/testbed/tier"
	"weida/workload/checker"
)

// TestKillTwice is the default tier's run of real processes.
func TestKillTwice(t *testing.T) { killUnderLoad(t, 2, 300) }

// TestKill kills a real node under a mixed load (nats-server 6888).
func TestKill(t *testing.T) {
	tier.System(t)
	kills := 6
	if tier.IsLong() {
		kills = 60
	}
	if seed, events := killUnderLoad(t, kills, 2000); events != nil {
		t.Run("Mutations", func(t *testing.T) { checkMutations(t, events, seed) })
	}
}

// killUnderLoad returns the seed, and the history unless that is long.
func killUnderLoad(t *testing.T, kills, loadMS int) (seed uint64, list []checker.Event) {
	dir, err := os.MkdirTemp("", "weida-kill") //nolint:usetesting // t.TempDir would remove the files of a failed run
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.Remove(dir) }) // succeeds only if it is empty
	o := options{kills: kills, seed: testseed.First(t), dir: dir, loadMS: loadMS}
	if o.kills <= 20 {
		o.record = func(l *checker.Line) { list = append(list, l.Event) }
	}
	c, err := crash(o)
	t.Logf("\n%s", table(o, c))
	if err != nil {
		t.Fatal(err)
	}
	if c.Written+c.Flushed == 0 {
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
	o := options{kills: 6, seed: testseed.First(t), dir: t.TempDir(), loadMS: 2000, tamper: rollBack}
	_, err := crash(o)
	var found *violation
	if !errors.As(err, &found) {
		t.Fatalf("seed %d: the data directory was rolled back, but the run returned %v", o.seed, err)
	}
	t.Logf("%.300v", err)
}
