package queue

import (
	"maps"
	"math"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

func checkColumn(t *rapid.T, c *column, want map[uint64]uint64) {
	keys := slices.Sorted(maps.Keys(want))
	var got []uint64
	c.all(func(k, v uint64) bool {
		if stored, ok := c.get(k); v != want[k] || stored != v || !ok {
			t.Fatalf("key %d has %d and %d, want %d", k, v, stored, want[k])
		}
		got = append(got, k)
		return true
	})
	first, ok := c.first()
	if !slices.Equal(got, keys) || c.len != len(keys) || ok != (c.len > 0) || ok && first != keys[0] {
		t.Fatalf("%d keys from %d: %v, want %v", c.len, first, got, keys)
	}
	least, leastKey := uint64(math.MaxUint64), uint64(0)
	for _, k := range keys {
		if want[k] < least {
			least, leastKey = want[k], k
		}
	}
	if c.least() != least || c.len > 0 && c.leastKey() != leastKey {
		t.Fatalf("the lowest value is not %d at key %d", least, leastKey)
	}
}

// A column agrees with a map, at every height, and its frozen copies do not change.
func TestColumnModel(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		var c, frozen column
		want := map[uint64]uint64{}
		var wantFrozen map[uint64]uint64
		span := func(t *rapid.T) (first, n uint64) {
			base := rapid.SampledFrom([]uint64{0, 4050, 1 << 40, math.MaxUint64 - 70}).Draw(t, "base")
			return base + rapid.Uint64Range(0, 70).Draw(t, "first"), rapid.Uint64Range(1, 70).Draw(t, "n")
		}
		t.Repeat(map[string]func(*rapid.T){
			"put": func(t *rapid.T) {
				first, n := span(t)
				step := rapid.Uint64Range(0, 50).Draw(t, "step")
				for i := range n {
					want[first+i] = (first%13 + i*step) % 37
					c.put(first+i, want[first+i])
				}
			},
			"take": func(t *rapid.T) {
				first, n := span(t)
				for i := range 2 * n {
					stored, has := want[first+i]
					if v, ok := c.take(first + i); v != stored || ok != has {
						t.Fatalf("took %d, %v from key %d", v, ok, first+i)
					}
					delete(want, first+i)
				}
			},
			"freeze": func(t *rapid.T) {
				checkColumn(t, &frozen, wantFrozen)
				frozen, wantFrozen = c.freeze(), maps.Clone(want)
			},
			"": func(t *rapid.T) { checkColumn(t, &c, want) },
		})
	})
}
