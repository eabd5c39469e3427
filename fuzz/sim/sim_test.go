package main

import (
	"testing"

	"weida/fuzz/testbed/testseed"
	"weida/fuzz/testbed/tier"
)

// TestSeeds runs a few fixed seeds and a random one.
func TestSeeds(t *testing.T) {
	tier.Search(t)
	if ranSample(t, nil) {
		return
	}
	for _, seed := range append([]uint64{29, 40, 209, 462294879, 1057941392, 8372688228556}, testseed.Range(t, 1)...) {
		out := runSeed(seed, nil)
		if len(out.problems) > 0 {
			t.Fatal(out.report(false))
		}
	}
}

// Two runs of one seed are the same, event by event.
func TestSameSeed(t *testing.T) {
	tier.Search(t)
	for _, seed := range tier.Every(t, 2, []uint64{8, 7}) {
		a, b := runSeed(seed, sized(t, nil)), runSeed(seed, sized(t, nil))
		if a.hash != b.hash || a.stats.events != b.stats.events || a.stats.packets != b.stats.packets {
			for i := range min(len(a.lines), len(b.lines)) {
				if a.lines[i] != b.lines[i] {
					t.Fatalf("seed %d, line %d:\n%s\n%s", seed, i, a.lines[i], b.lines[i])
				}
			}
			t.Fatalf("seed %d: %d and %d events", seed, a.stats.events, b.stats.events)
		}
	}
}
