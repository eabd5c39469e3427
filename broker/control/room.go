package control

import (
	"fmt"
	"slices"

	"weida/broker/control/placement"
)

// withRoom decides again for a queue that gets new replicas, and avoids the nodes that have no room for its messages.
// If it cannot decide yet, it returns when to try again.
func (r *LeaderReconciler) withRoom(t *task, q *Queue, s *State, plan planner) (want []Spot, wait int64) {
	u := r.o.Usage()
	if u == nil {
		t.failure.fresh = t.failure.err != nil // an earlier lack of room stands until the nodes have answered
		return nil, r.o.BackoffMin
	}
	usage, led := u.Queues[q.Metadata.UID]
	if !led {
		return nil, r.o.Poll // its size is unknown, and there is no leader to copy from
	}
	bytes := usage.Bytes
	var incoming map[uint64]int64
	if bytes > placement.LargeBytes {
		incoming = r.incomingBytes(s, u)
	}
	lacksRoom := func(number uint64) bool { return !placement.HasRoom(u, number, bytes+incoming[number]) }
	want, _ = plan.wantedWithRoom(q, lacksRoom)
	fresh := s.nodes.newReplicas(q.Status.Placement, want)
	i := slices.IndexFunc(fresh, lacksRoom)
	if i < 0 {
		return want, 0
	}
	return nil, min(planLifetime, r.failedWith(t, &Trouble{Reason: "NoRoom", Message: fmt.Sprintf("node %q has no room "+
		"for a new replica of it, or does not answer; free space there, add a node with `weida node add`, or change "+
		"spec.replicas or spec.placement", s.nodes.get(fresh[i]).Metadata.Name)}))
}

// newReplicas returns the nodes on which a decision creates a replica, also in place of a lost one.
func (t *nodeTable) newReplicas(rows []Replica, want []Spot) []uint64 {
	return added(slices.DeleteFunc(slices.Clone(rows), func(r Replica) bool { return !t.usable(&r) }), want)
}

// incomingBytes returns how much each node has to copy for its learners, and for those that are proposed.
func (r *LeaderReconciler) incomingBytes(s *State, u *placement.Usage) map[uint64]int64 {
	incoming := make(map[uint64]int64)
	for _, q := range s.queuesIn(s.index.moving) {
		for _, p := range q.Status.Placement {
			if p.Learner {
				incoming[p.Number] += u.Queues[q.Metadata.UID].Bytes
			}
		}
	}
	for uid, numbers := range r.proposed.byQueue {
		for _, number := range numbers {
			incoming[number] += u.Queues[uid].Bytes
		}
	}
	return incoming
}
