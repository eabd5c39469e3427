package main

import (
	"log/slog"
	"math"
	"runtime/debug"
	"testing"
)

// followedLimits passes each limit to followMemoryLimit, and returns the runtime's limit after each.
func followedLimits(limits ...uint64) (applied []int64) {
	next := make(chan uint64, 1)
	next <- 0
	stop := followMemoryLimit(slog.New(slog.DiscardHandler), func() uint64 { return <-next }, 1)
	for _, limit := range limits {
		for range 3 { // the third fits into the buffer once the first was applied
			next <- limit
		}
		applied = append(applied, debug.SetMemoryLimit(-1))
	}
	close(next)
	stop()
	return applied
}

func TestMemoryLimitFollowsTheGroup(t *testing.T) {
	t.Setenv("GOMEMLIMIT", "")
	got := followedLimits(100<<30, 200<<30, 0)
	for i, want := range []int64{80 << 30, 160 << 30, math.MaxInt64} {
		if got[i] != want {
			t.Errorf("step %d: the runtime's limit is %d, want %d", i, got[i], want)
		}
	}
}

func TestMemoryLimitOfTheEnvironmentWins(t *testing.T) {
	t.Setenv("GOMEMLIMIT", "off")
	before := debug.SetMemoryLimit(-1)
	stop := followMemoryLimit(slog.New(slog.DiscardHandler), func() uint64 { return 100 << 30 }, memoryLimitEvery)
	defer stop()
	if got := debug.SetMemoryLimit(-1); got != before {
		t.Errorf("the runtime's limit changed from %d to %d", before, got)
	}
}
