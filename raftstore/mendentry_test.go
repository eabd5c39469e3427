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
