package control

import "testing"

// Nobody is told when a replica has caught up. One that is to lead and came late is looked for soon: ten seconds
// later its move would fall into the middle of the load.
func TestLeaderToBeComesLate(t *testing.T) {
	f := newFleet(t, 3, 0)
	f.apply("a", QueueSpec{Replicas: 3})
	f.settle("made")
	f.is("a", "Ready k1* k2 k3")
	q, _ := f.truth.Queue("a")
	g := f.group(q.Metadata.UID, q.Status.Placement[0].Replica)
	memberOf(g.Members, q.Status.Placement[0].Replica).CaughtUp = false
	r := NewNodeReconciler(f.nodes[1], f.nodes[1].o)
	if out := r.report(new(task), &q, f.truth, &g); out.wait == 0 || out.wait > r.o.Poll {
		t.Errorf("it looks again after %d ms", out.wait)
	}
}
