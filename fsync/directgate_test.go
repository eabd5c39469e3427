package fsync

import (
	"testing"
	"time"
)

// gateRig is a directGate with a clock.
type gateRig struct {
	directGate
	now time.Time
}

func (g *gateRig) write(n int, took time.Duration) {
	for range n {
		g.now = g.now.Add(took)
		g.wrote(g.now.Add(-took), g.now)
	}
}

// awaitOpen returns the time until the gate opens, in whole seconds.
func (g *gateRig) awaitOpen() (waited time.Duration) {
	for ; !g.open(g.now); waited += time.Second {
		g.now = g.now.Add(time.Second)
	}
	return waited
}

func TestDirectWritesPauseWhileTheyAreQueued(t *testing.T) {
	g := &gateRig{now: time.Now()}
	for range 10 {
		g.write(queuedMin-1, time.Second)
		g.write(1, time.Millisecond)
	}
	if !g.open(g.now) {
		t.Fatal("some slow writes among quick ones have begun a pause")
	}
	for want := directPauseMin; want < 4*directPauseMax; want *= 2 {
		g.write(queuedMin, queuedAfter)
		if got := g.awaitOpen(); got != min(want, directPauseMax) {
			t.Fatalf("a pause of %v, want %v", got, min(want, directPauseMax))
		}
	}
	g.now = g.now.Add(directPauseMax)
	g.write(queuedMin, queuedAfter)
	if got := g.awaitOpen(); got != directPauseMin {
		t.Errorf("a pause of %v after a long time without one", got)
	}
}

func TestSlowRoundsExtendThePause(t *testing.T) {
	for files, extends := range map[int]bool{200: true, 10_000: false} {
		g := &gateRig{now: time.Now()}
		g.flushed(files, time.Second, g.now)
		if !g.open(g.now) {
			t.Fatal("a round has begun a pause")
		}
		g.write(queuedMin, queuedAfter)
		for range 60 {
			g.now = g.now.Add(time.Second)
			g.flushed(files, time.Second, g.now)
		}
		if g.open(g.now) == extends {
			t.Errorf("after rounds of %d files in a second each, the gate is open: %v", files, extends)
		}
	}
}

func TestOccasionalSlowRoundsExtendNoPause(t *testing.T) {
	g := &gateRig{now: time.Now()}
	g.write(queuedMin, queuedAfter)
	for range directPauseMin / time.Second {
		g.now = g.now.Add(time.Second)
		g.flushed(10, time.Second, g.now)
		g.flushed(10, time.Millisecond, g.now)
	}
	if !g.open(g.now) {
		t.Error("the pause goes on")
	}
}
