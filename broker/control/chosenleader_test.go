package control

import (
	"maps"
	"testing"
)

func TestChosenLeaderStays(t *testing.T) {
	f := zonedFleet(t, "---", 1)
	for _, name := range []string{"n2", "n3"} {
		f.apply(name, QueueSpec{Replicas: 1, Placement: PlacementSpec{Nodes: []string{name}}})
	}
	f.settle("the queues")
	choose := func() {
		q, _ := f.truth.Queue("q0")
		c := placing(&q, leadBy(q.Status.Placement, f.nodes[1].number))
		c.Place.Reason = MoveChosenLeader
		f.append(*c)
		f.settle("the transfer")
		f.check(f.placed("q0") == "Ready k1 k2* k3", "after the transfer: %s", f.placed("q0"))
	}
	choose()
	s, err := Restore(f.truth.Snapshot())
	f.check(err == nil && len(s.placements.chosenLeaders) == 1 &&
		maps.Equal(s.placements.chosenLeaders, f.truth.placements.chosenLeaders), "%v", err)
	f.rebalance()
	f.settle("the rebalance")
	f.check(f.placed("q0") == "Ready k1* k2 k3", "after a rebalance: %s", f.placed("q0"))
	choose()
	f.user(Mutation{Verb: NodeDrain, Kind: KindNode, Name: "n2"})
	f.settle("the drain")
	f.check(len(f.truth.placements.chosenLeaders) == 0, "after a drain: %s", f.placed("q0"))
}

func TestChoiceOfTheDesignatedLeaderRefusesAnEarlierDecision(t *testing.T) {
	f := zonedFleet(t, "---", 1)
	f.settle("the queue")
	q, _ := f.truth.Queue("q0")
	choice := placing(&q, leadBy(q.Status.Placement, f.nodes[0].number))
	choice.Place.Reason = MoveChosenLeader
	balance := placing(&q, leadBy(q.Status.Placement, f.nodes[1].number))
	f.check(f.placed("q0") == "Ready k1* k2 k3", "before the choice: %s", f.placed("q0"))
	f.append(*choice)
	f.append(*balance)
	f.settle("the choice")
	f.check(f.placed("q0") == "Ready k1* k2 k3" && len(f.truth.placements.chosenLeaders) == 1, "after it: %s",
		f.placed("q0"))
}
