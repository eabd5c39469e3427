package clusterid

import (
	"testing"
	"time"
)

func TestSuccessorsCountHigherWhateverTheClock(t *testing.T) {
	ordinary, err := Parse("8c1f0d6e5b4a39281706f5e4d3c2b1a0")
	if err != nil || ordinary.Restored() || ordinary.SkippedEntries() != 0 || ordinary.SkippedTerms() != 0 {
		t.Fatalf("an ordinary id is %v, %v", ordinary, err)
	}
	previous := ordinary
	for _, year := range []int{1970, 2030, 2030, 2027, 2150} {
		id := Successor(previous, time.Date(year, 1, 1, 0, 0, 0, 0, time.UTC))
		read, err := Parse(id.String())
		if err != nil || read != id || !id.Follows(previous) || previous.Follows(id) || id.Follows(id) ||
			id.SkippedEntries() <= previous.SkippedEntries() || id.SkippedTerms() <= previous.SkippedTerms() ||
			8*id.SkippedEntries() >= 1<<53 {
			t.Errorf("in %d, %v has the successor %v", year, previous, id)
		}
		previous = id
	}
	if now := time.Now(); Successor(ordinary, now) == Successor(ordinary, now) { //nolint:staticcheck // it is random
		t.Error("two successors have one id")
	}
}
