package rendezvous

import (
	"fmt"
	"math"
	"strconv"
	"testing"
)

const keys = 20_000

func setOf(weights ...uint32) *Set {
	s := new(Set)
	for id, weight := range weights {
		s.Add(uint32(id), fmt.Sprint("q", id), weight)
	}
	return s
}

func picks(s *Set) (ids []uint32) {
	for key := range keys {
		id, _ := s.Pick(strconv.Itoa(key), func(uint32) bool { return true })
		ids = append(ids, id)
	}
	return ids
}

func wantShares(t *testing.T, s *Set, percent ...float64) {
	t.Helper()
	got := make([]float64, len(percent))
	for _, id := range picks(s) {
		got[id] += 100.0 / keys
	}
	for id := range got {
		if math.Abs(got[id]-percent[id]) > 1 {
			t.Fatalf("the shares are %.1f, want %.1f", got, percent)
		}
	}
}

func TestSharesFollowTheWeights(t *testing.T) {
	wantShares(t, setOf(1, 1, 1, 1), 25, 25, 25, 25)
	wantShares(t, setOf(1, 2, 7), 10, 20, 70)
	wantShares(t, setOf(math.MaxInt32, math.MaxInt32/3), 75, 25)
}

func TestSeveralWeightsOfAMember(t *testing.T) {
	highest := setOf(1, 1)
	highest.Add(0, "q0", 3)
	wantShares(t, highest, 75, 25)
	highest.Remove(0, 3)
	wantShares(t, highest, 50, 50)

	sum := setOf(1, 1)
	sum.Sum = true
	sum.Add(0, "q0", 3)
	wantShares(t, sum, 80, 20)
	sum.Remove(0, 1)
	wantShares(t, sum, 75, 25)
}

func TestOnlyTheKeysOfAChangedMemberMove(t *testing.T) {
	s := setOf(1, 2, 3)
	before := picks(s)
	s.Add(3, "q3", 2)
	grown := picks(s)
	s.Remove(0, 1)
	for key, shrunk := range picks(s) {
		if grown[key] != before[key] && grown[key] != 3 {
			t.Fatalf("the new member has moved key %d from %d to %d", key, before[key], grown[key])
		}
		if shrunk == 0 || (shrunk != grown[key] && grown[key] != 0) {
			t.Fatalf("the removal has moved key %d from %d to %d", key, grown[key], shrunk)
		}
	}
}

// Nodes of different releases route side by side, so these results are part of the protocol.
func TestResultsNeverChange(t *testing.T) {
	const want = "[2 1 3 1 3 2 2 2 2 0 2 0 2 1 2 0 1 0 1 1 0 0 3 2 1 2 0 3 1 1 3 2]"
	if got := fmt.Sprint(picks(setOf(1, 2, 3, 1))[:32]); got != want {
		t.Errorf("the keys go to %s, want %s", got, want)
	}
}
