package status_test

import (
	"strings"
	"testing"

	. "weida/broker/api/status"
)

// twoOfThree is twoOfFive with three voters, whose nodes report those divergences.
func twoOfThree(first, second []Divergence) *Cluster {
	c := twoOfFive([2]Group{{Written: 60}, {Written: 20}})
	q := &c.Registry.Queues[0]
	c.Registry.Nodes, q.Status.Placement = c.Registry.Nodes[:3], q.Status.Placement[:3]
	c.Facts[0].Name, c.Facts[0].Diverged, c.Facts[1].Name, c.Facts[1].Diverged = "n1", first, "n2", second
	return c
}

func stateOf(c *Cluster, group string) (s GroupState) {
	for _, s = range c.Groups() {
		if s.Group == group {
			break
		}
	}
	return s
}

func TestConflictWithoutMajority(t *testing.T) {
	c := twoOfThree(
		[]Divergence{{Group: 9, NextOffset: 45, FromTerm: 4, FromOffset: 45, Against: 2}},
		[]Divergence{{Group: 9, NextOffset: 8, FromTerm: 4, FromOffset: 5, Against: 1}})
	s := stateOf(c, "queue/q")
	for _, want := range []string{
		"n1 stored at least 40 confirmed messages (offsets 5 to 44)", "n2 stored at least 3 confirmed messages",
		"`weida quorum recover queue/q`",
	} {
		if s.Health != Unavailable || !strings.Contains(s.Why+s.Remedy, want) {
			t.Errorf("%+v lacks %q", s, want)
		}
	}
	if plan, _, err := PlanRecovery(c, "queue/q"); err != nil || plan.Keep != "n1" {
		t.Errorf("the recovery keeps %q: %v", plan.Keep, err)
	}
	if _, _, err := PlanRecovery(twoOfThree(nil, nil), "queue/q"); err == nil {
		t.Error("a majority without a conflict is recovered")
	}
}

func TestDivergedStateIsNamed(t *testing.T) {
	s := stateOf(twoOfThree([]Divergence{{Group: 9, Replica: 1, Index: 7, State: true, Dir: "groups/9"}}, nil), "queue/q")
	if !strings.Contains(s.Why, "on n1 has diverged: its state after entry 7 differs") ||
		!strings.Contains(s.Remedy, "groups/9") {
		t.Errorf("%+v", s)
	}
}
