package index

import (
	"math/rand/v2"
	"reflect"
	"testing"

	"weida/segment"
)

// An operation on a run equals those on its refs, also across the boundary of two parts.
func TestRunsEqualTheirRefs(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	var byRun, byRef RefSet
	for range 20_000 {
		first := segment.BodyRef{Term: segment.Term(1 + rng.IntN(2)), Seq: 1<<32 - 60 + rng.Uint64N(100)}
		n, add := 1+rng.Uint64N(1+rng.Uint64N(30)), rng.IntN(2) == 0
		k, in := byRun.Leading(first, n)
		var got, want uint64
		for i := range n {
			ref := segment.BodyRef{Term: first.Term, Seq: first.Seq + i}
			if k == 0 || k > n || i < k && byRef.Has(ref) != in {
				t.Fatalf("Leading(%v, %d) = %d, %v", first, n, k, in)
			}
			if byRef.Has(ref) != add {
				want++
			}
			if add {
				byRef.Add(ref)
			} else {
				byRef.Remove(ref)
			}
		}
		if add {
			got = byRun.AddRun(first, n)
		} else {
			got = byRun.RemoveRun(first, n)
		}
		if got != want || !reflect.DeepEqual(byRun, byRef) {
			t.Fatalf("add %v, %d from %v: changed %d, want %d; %v, want %v", add, n, first, got, want, byRun, byRef)
		}
	}
}
