package tier

import (
	"slices"
	"testing"
)

func TestEachTierIncludesTheEarlierOnes(t *testing.T) {
	for selected, want := range map[string][3]bool{ // a full search, a system test, a long test
		"": {}, "search": {true}, "system": {true, true}, "long": {true, true, true},
	} {
		t.Setenv(Variable, selected)
		var got [3]bool
		Search(t)
		got[0] = slices.Equal(Every(t, 2, []int{1, 2, 3}), []int{1, 2, 3})
		t.Run("system", func(t *testing.T) { System(t); got[1] = true })
		t.Run("long", func(t *testing.T) { Long(t); got[2] = true })
		if got != want {
			t.Errorf("%s=%s runs %v, want %v", Variable, selected, got, want)
		}
	}
}

func TestOnlyASearchIsSampled(t *testing.T) {
	t.Setenv(Variable, "")
	if Sampled(t) {
		t.Error("a test that no later tier repeats runs only a sample")
	}
}
