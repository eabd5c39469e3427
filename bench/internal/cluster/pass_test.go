//go:build full

package cluster

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"weida/bench/internal/runner"
)

func TestCostIsThatOfOneMessage(t *testing.T) {
	earlier := Reading{nodes: time.Second, busy: time.Second, all: time.Second}
	later := Reading{
		nodes: 1015 * time.Millisecond, busy: 2 * time.Second, all: 5 * time.Second, rss: 7,
		device: runner.DeviceCounts{Requests: 600, Bytes: 1200 << 10},
	}
	want := Cost{NodesMicros: 150, Requests: 2, KiB: 4, RSS: 7, Busy: 0.25}
	if got := later.CostSince(earlier, 100); got != want {
		t.Errorf("%+v, want %+v", got, want)
	}
}

// The program that stands for `weida bench` never begins its pass.
func TestBenchGivesUpOnASlowRival(t *testing.T) {
	n := Nodes{site: runner.Site{Dir: t.TempDir()}}
	bin := filepath.Join(n.site.Dir, "weida")
	if err := os.WriteFile(bin, []byte("#!/bin/sh\nexec sleep 600\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	if _, err := n.Bench(t.Context(), bin, Load{ReadyWithin: time.Millisecond}); !errors.Is(err, ErrNotReady) {
		t.Error(err)
	}
}
