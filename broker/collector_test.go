package broker

import "testing"

// The collector gets more space only under load, and the memory is returned once after the load.
func TestCollectorPolicy(t *testing.T) {
	const mib = 1 << 20
	var p collectorPolicy
	var total uint64
	for i, step := range []struct {
		allocated, live uint64
		pointerless     uint64 // of live
		percent         int
		release         bool
	}{
		{allocated: collectorBusyBytes - 1, live: 8 * mib},
		{allocated: collectorBusyBytes, live: 8 * mib, percent: 500},
		{allocated: 100 * mib, live: 0, percent: 900},
		{allocated: 100 * mib, live: 3200 * mib, percent: 51},
		{allocated: 100 * mib, live: 128 * mib, pointerless: 96 * mib, percent: 50},
		{allocated: 100 * mib, live: 128 * mib, percent: 50}, // garbage with pointers, and no collection
		{allocated: 100 * mib, live: 3200 * mib, pointerless: 3100 * mib, percent: minGCPercent},
		{live: 8 * mib}, // one pause changes nothing
		{allocated: 100 * mib, live: 32 * mib, percent: 200},
		{live: 8 * mib},
		{live: 8 * mib, percent: 100, release: true},
		{live: 8 * mib},
		{live: 8 * mib},
	} {
		total += step.allocated
		percent, release := p.next(total, step.live, step.live-step.pointerless)
		if percent != step.percent || release != step.release {
			t.Errorf("interval %d: GOGC %d and release %v, want %d and %v", i, percent, release, step.percent, step.release)
		}
	}
}
