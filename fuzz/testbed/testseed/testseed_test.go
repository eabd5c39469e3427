package testseed

import (
	"slices"
	"testing"
)

func TestRange(t *testing.T) {
	for _, c := range []struct {
		seed, runs string
		want       []uint64
	}{
		{"", "", []uint64{1, 2, 3}},
		{"", "2", []uint64{1, 2}},
		{"70", "", []uint64{70}},
		{"70", "2", []uint64{70, 71}},
	} {
		t.Setenv(seedVariable, c.seed)
		t.Setenv(runsVariable, c.runs)
		if got := Range(t, 3); !slices.Equal(got, c.want) || First(t) != c.want[0] {
			t.Errorf("seed %q and runs %q give %v and first seed %d, want %v", c.seed, c.runs, got, First(t), c.want)
		}
	}
}
