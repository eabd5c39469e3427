package raftstore

import (
	"fmt"
	"testing"

	"weida/fsync/memfs"
	"weida/raftstore/internal/codec"
)

// A follower requests thousands of small bodies in a few round trips, from the log and for a snapshot.
func TestCatchUpTakesFewRoundTrips(t *testing.T) {
	const bodies, roundTripsMax = 6000, 8
	for name, trimmed := range map[string]bool{"log": false, "snapshot": true} {
		t.Run(name, func(t *testing.T) {
			c := newClusterWith(t, 3, 5, HostOptions{Shards: 1, SnapshotBytes: 300_000})
			c.openAll(1, 3)
			lead := c.leader(1)
			c.tick(4)
			late, m := c.rest(lead)[1], lead.kvs[1]
			c.crash(late, false, memfs.KeepAll)
			for i := 0; i < bodies; c.settle() {
				var items []Item
				for ; len(items) < 200; i++ {
					items = append(items, put(fmt.Sprint("k", i), "a small body"))
				}
				m.must(items...)
			}
			if trimmed {
				c.trimmed(lead, m.lastI)
			}
			// The requests are held back, and each tick delivers those that have gathered.
			var held []packet
			asks := c.without(codec.WantFrame, lead.id)
			hold := func(p *packet) bool {
				if asks(p) {
					held = append(held, *p)
				}
				return asks(p)
			}
			c.drop = hold
			c.start(late)
			caught, roundTrips := c.open(late, 1, nil), 0
			c.until("it has caught up", func() bool {
				if len(held) > 0 {
					roundTrips++
					c.drop, c.net, held = nil, append(c.net, held...), nil
					for len(c.net) > 0 {
						c.deliver(0)
					}
					c.drop = hold
				}
				return caught.lastI == m.lastI
			})
			if installed := late.told(SnapshotInstalled) > 0; installed != trimmed || roundTrips > roundTripsMax {
				t.Errorf("%d round trips; a snapshot was installed: %v", roundTrips, installed)
			}
			c.same(1, true)
			c.stops()
		})
	}
}

// While a snapshot of another size holds its slot, a small queue takes its own.
func TestLargeSnapshotDelaysNoSmallOne(t *testing.T) {
	r, m := snapRig(t)
	r.host.snapshots.take(mediumSnapshot)
	r.host.snapshots.take(largeSnapshot)
	for i := 0; r.told(SnapshotTaken) == 0; i++ {
		if i == 1000 {
			t.Fatal("no snapshot was taken")
		}
		m.must(command)
		r.pass(1)
	}
	r.stop()
}
