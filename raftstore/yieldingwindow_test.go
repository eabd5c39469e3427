package raftstore

import (
	"strings"
	"testing"

	"weida/segment"
)

// The window shrinks as far as the round trip allows, and the group keeps most of its rate.
func TestYieldingWindowFollowsTheRoundTrip(t *testing.T) {
	const capacity, ticks = 12 << 20, 3000 // bytes in a tick
	for tripMS, most := range map[int64]int64{1: yieldWindowMin, 5: 1 << 20, 33: windowMax, 700: windowMax} {
		tripsInTick, ticksInTrip := max(100/tripMS, 1), max(tripMS/100, 1)
		var w yieldingWindow
		var committed, window int64
		for now := range int64(ticks) {
			window = w.limit(100+now, committed)
			if now%ticksInTrip == 0 {
				committed += min(capacity, window*tripsInTick)
			}
		}
		if full := ticks / ticksInTrip * min(capacity, windowMax*tripsInTick); window > most || 10*committed < 7*full {
			t.Errorf("round trips of %d ms: a window of %d, and %d of %d bytes", tripMS, window, committed, full)
		}
	}
}

func TestMediumBodiesYieldOnlyToOtherGroups(t *testing.T) {
	for _, with := range []struct {
		small       GroupID // gets small messages; 0 for none
		hurry, want bool
	}{{0, false, false}, {1, false, false}, {2, false, true}, {2, true, false}} {
		small := with.small
		c := newClusterWith(t, 3, 41, HostOptions{Shards: 1, SnapshotBytes: 1 << 30, ScrubOff: true, HurryBodies: with.hurry})
		c.openAll(1, 3)
		c.openAll(2, 3)
		lead := c.leader(1)
		medium := func() {
			it := put("k", strings.Repeat("b", 4*segment.InlineMax))
			it.Medium = true
			lead.kvs[1].must(it)
		}
		for range 4 * yieldPeriodTicks {
			for range 4 {
				medium()
			}
			if c.settle(); small != 0 {
				c.leader(small).kvs[small].must(put("s", "small"))
			}
			c.tick(1)
		}
		c.drop = func(*packet) bool { return true }
		for range 8 {
			medium()
		}
		c.settle()
		if yields := lead.kvs[1].group.(*replica).proposals.any(); yields != with.want {
			t.Errorf("%+v: the leader holds proposals back: %t", with, yields)
		}
	}
}
