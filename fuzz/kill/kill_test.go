package main

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"

	"weida/internal/testbed/history"
	"weida/internal/testseed"
)

// TestKill kills a real node a few times under a mixed load (nats-server 6888). WEIDA_KILLS sets
// the number of kills and WEIDA_SEED the seed.
func TestKill(t *testing.T) {
	dir, err := os.MkdirTemp("", "weida-kill") //nolint:usetesting // t.TempDir would remove the files of a failed run
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.Remove(dir) }) // succeeds only if it is empty
	o := options{kills: 6, seed: testseed.First(t), dir: dir, loadMS: 2000}
	if text := os.Getenv("WEIDA_KILLS"); text != "" {
		if o.kills, err = strconv.Atoi(text); err != nil {
			t.Fatal(err)
		}
	}
	t.Logf("seed %d; repeat with WEIDA_SEED=%d WEIDA_KILLS=%d go test -run TestKill ./fuzz/kill", o.seed, o.seed, o.kills)
	var list []history.Event
	if o.kills <= 20 {
		o.record = func(l *history.Line) { list = append(list, l.Event) }
	}
	c, err := crash(o)
	t.Logf("\n%s", table(o, c))
	if err != nil {
		t.Fatal(err)
	}
	if c.Written+c.Flushed == 0 {
		t.Fatal("no message was confirmed: the run shows nothing")
	}
	if list != nil {
		t.Run("Mutations", func(t *testing.T) { checkMutations(t, list, o.seed) })
	}
}

// TestKillSeesLoss: a data directory that is rolled back between two starts is detected, although its files are intact.
func TestKillSeesLoss(t *testing.T) {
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
