package amqp

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"weida/fuzz/testbed/testseed"
)

func init() { testseed.FixRapid() }

func TestUnackedSetIsAListOfTags(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var set unackedSet
		var model []uint64
		var last uint64
		for range 200 {
			if rapid.IntRange(0, 2).Draw(t, "add") > 0 {
				last++
				set.add(unacked{tag: last, openDelivery: openDelivery{from: new(subscription)}})
				model = append(model, last)
			}
			tag, multiple := rapid.Uint64Range(0, last).Draw(t, "tag"), rapid.IntRange(0, 9).Draw(t, "multiple") == 9
			all := tag == 0 && multiple
			taken, known := set.take(tag, multiple)
			if known != (all || slices.Contains(model, tag)) {
				t.Fatalf("of %v, the tag %d is known: %t", model, tag, known)
			}
			stays := func(n uint64) bool { return !known || !all && n != tag && (!multiple || n > tag) }
			want := slices.DeleteFunc(slices.Clone(model), stays)
			if !slices.EqualFunc(taken, want, func(u unacked, n uint64) bool { return u.tag == n && !isGap(u) }) {
				t.Fatalf("of %v, the tag %d with multiple %t takes %v", model, tag, multiple, taken)
			}
			if rapid.IntRange(0, 9).Draw(t, "rollback") == 9 {
				set.restore(taken)
			} else {
				model = slices.DeleteFunc(model, func(n uint64) bool { return !stays(n) })
			}
			if len(set.list) > 2*len(model) {
				t.Fatalf("%d deliveries take %d places", len(model), len(set.list))
			}
		}
	})
}
