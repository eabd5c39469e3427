package dormant

import (
	"maps"
	"math/rand/v2"
	"testing"

	"weida/broker/api/status"
)

// A reader of the changes has the set's content, however far it falls behind.
func TestChangesRebuildTheSet(t *testing.T) {
	var set Set
	var cursor Cursor
	rng, want, got, resets := rand.New(rand.NewPCG(1, 2)), map[uint64]*Summary{}, map[uint64]*Summary{}, 0
	for _, changes := range []int{0, 1, 100, journalMin, journalMin, 3 * journalMax, 5} {
		for range changes {
			if uid := rng.Uint64N(500); set.Remove(uid) {
				delete(want, uid)
			} else {
				want[uid] = &Summary{Group: status.Group{ID: uid}}
				set.Add(want[uid])
			}
		}
		since := set.Since(cursor)
		cursor = since.Next
		if since.Reset {
			resets++
			clear(got)
		}
		for _, c := range since.List {
			if c.Dormant {
				got[c.Summary.Group.ID] = c.Summary
			} else {
				delete(got, c.Summary.Group.ID)
			}
		}
		if !maps.Equal(got, want) || set.Len() != len(want) || len(set.All()) != len(want) {
			t.Fatalf("after %d changes the reader has %d replicas and the set %d, want %d", changes, len(got), set.Len(),
				len(want))
		}
	}
	if resets != 1 {
		t.Errorf("%d resets, want 1", resets)
	}
}
