package control

import "testing"

func TestBlockedDrainNamesItsCause(t *testing.T) {
	const pin = "spec.placement.nodes pins it there; take the node out of that list"
	const few = "it has 3 replicas, each needs a node of its own, and the other nodes can hold only 2; " +
		"add or undrain a node, or lower spec.replicas"
	for _, row := range []struct {
		replicas int
		pins     []string
		want     string
	}{
		{1, []string{"n2"}, pin},
		{3, nil, few},
		{3, []string{"n1"}, few},
		{3, []string{"n2"}, pin + "; also, " + few},
	} {
		f := newFleet(t, 3, 0)
		f.apply("a", QueueSpec{Replicas: row.replicas, Placement: PlacementSpec{Nodes: row.pins}})
		f.settle("made")
		f.verb(NodeDrain, "n2")
		f.settle("drained")
		n, _ := f.truth.Node("n2")
		if c := n.Status.Conditions; len(c) != 1 || c[0].Message != `queue "a" cannot leave it: `+row.want {
			t.Errorf("%d replicas, pinned to %v: %+v", row.replicas, row.pins, c)
		}
	}
}
