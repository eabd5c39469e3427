package raftstore

import (
	"fmt"
	"testing"

	"weida/fsync/memfs"
)

// Whichever entry of the segment in use is damaged, the segment is sealed without it, and the log opens again with the
// gap: also where it is the only copy.
func TestLogOpensAfterAnEntryWasMended(t *testing.T) {
	const keys = 11 // eight fill the first segment
	for hit := 8; hit < keys; hit++ {
		for _, more := range []bool{false, true} {
			t.Run(fmt.Sprint(hit, more), func(t *testing.T) {
				r := &rig{t: t, disk: memfs.New(), opts: HostOptions{Shards: 1, ScrubEvery: 20, ScrubBytes: 1 << 30}}
				r.wal.SegmentBytes = 512 << 10
				r.boot()
				m := newKV(t, "a")
				r.open(1, m)
				key := func(i int) string { return fmt.Sprintf("<key%d>", i) }
				for i := range keys {
					m.must(put(key(i), textOf(i, 60_000)))
					r.settle()
				}
				(&node{rig: r, c: &cluster{t: t}}).flip(1, key(hit), 1)
				for range 70 {
					r.host.Tick()
					r.settle()
				}
				if d := m.group.Status().Damage; d.Open != 0 || r.told(DamageFound) != 1 || r.told(DamageHarmless) != 0 {
					t.Fatalf("%+v, %+v", d, r.events)
				}
				for life := range 2 {
					if more || life > 0 {
						m.must(put("more", "more"))
						r.settle()
					}
					r.stop()
					r.boot()
					m = newKV(t, "again")
					r.open(1, m)
					for i := range keys {
						if m.read(key(i)) != textOf(i, 60_000) {
							t.Fatalf("life %d: body %d is another", life, i)
						}
					}
				}
				r.stop()
			})
		}
	}
}

// An opening looks through a sealed segment that names a large body. A small body that was mended is still damaged
// there, and is none of its business.
func TestLogOpensAfterABodyWasMended(t *testing.T) {
	c, lead := scrubbed(t, 3, 3, 3000)
	putLarge(t, lead.kvs[1], "large", textOf(9, 100_000))
	c.tick(10)
	lead.flip(1, textOf(1, 3000), 700)
	c.until("it is mended", func() bool { return lead.damage(1).Found > 0 && lead.damage(1).Open == 0 })
	c.tick(5)
	c.crash(lead, false, 0)
	c.start(lead)
	c.open(lead, 1, nil)
	c.leader(1)
	c.tick(10)
	c.bodies(1)
}

// Unless an operator says how often, a store that is read in a moment is read every half minute.
func TestSmallStoreIsScrubbedOften(t *testing.T) {
	for every, want := range map[int]uint64{0: 3, ScrubEveryDefault: 1} {
		r := &rig{t: t, disk: memfs.New(), opts: HostOptions{Shards: 1, ScrubEvery: every}}
		r.boot()
		r.open(1, newKV(t, "a"))
		for range scrubBeginsTicks + 2*ScrubRest + 10 {
			r.host.Tick()
			r.settle()
		}
		if got := r.host.Scrub().Passes; got != want {
			t.Errorf("every %d ticks: %d passes, want %d", every, got, want)
		}
		r.stop()
	}
}

// The header of each body in turn is damaged, so also of one whose record ends beyond what the scrub has read.
func TestScrubSkipsBeyondItsWindow(t *testing.T) {
	const keys = 12 // eight in a sealed segment
	for key := range keys {
		c, lead := scrubbed(t, 1, keys, 60_000)
		lead.flip(1, textOf(key, 60_000), -30)
		c.until("it is mended", func() bool { return lead.damage(1).Found > 0 && lead.damage(1).Open == 0 })
		c.bodies(1)
	}
}
