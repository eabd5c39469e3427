package control

import (
	"slices"

	"weida/broker/control/placement"
)

// nodeHealth is what the control leader knows of the nodes beyond the registry.
type nodeHealth struct{ reachable, suitable, absent func(number uint64) bool }

// PlanRebalance returns the moves that a rebalance would make now, after those of the drains. suitable reports whether
// a node may get replicas.
func (s *State) PlanRebalance(u *placement.Usage, suitable func(number uint64) bool) placement.Plan {
	return s.planMoves(u, nodeHealth{anywhere, suitable, nowhere}, true)
}

// planMoves describes the registry to package placement, and returns its plan. Without usage, every queue counts as
// empty.
func (s *State) planMoves(u *placement.Usage, h nodeHealth, rebalance bool) placement.Plan {
	var nodes []*placement.Node
	for _, n := range s.nodes.sorted() {
		to := &placement.Node{
			Number: n.Number(), Name: n.Metadata.Name, Zone: n.Status.Zone, Suitable: h.suitable(n.Number()),
			Absent: h.absent(n.Number()),
		}
		if acceptsReplicas(n) {
			to.State = placement.Member
		} else if n.emptying() {
			to.State = placement.Draining
		}
		if u != nil {
			placement.SetDisk(to, u)
		}
		nodes = append(nodes, to)
	}
	var queues []*placement.Queue
	for _, q := range s.ordered {
		if len(q.Status.Placement) > 0 && q.Metadata.DeletionTimestamp == 0 && !q.Spec.IsExclusive() {
			queues = append(queues, s.nodes.describeForMoves(q, u, h))
		}
	}
	return placement.Make(nodes, queues, rebalance)
}

// emptying reports whether a node is being drained or removed.
func (n *Node) emptying() bool {
	return n.Status.State == NodeDraining || n.Status.State == NodeRemoving
}

func (t *nodeTable) describeForMoves(q *Queue, u *placement.Usage, h nodeHealth) *placement.Queue {
	to, st := &placement.Queue{UID: q.Metadata.UID, Name: q.ListedName()}, &q.Status
	var usage placement.QueueUsage
	led := true
	if u != nil {
		usage, led = u.Queues[to.UID]
	}
	degraded := slices.ContainsFunc(st.Conditions, func(c Condition) bool { return c.Reason == reasonReplicaAbsent })
	for _, r := range st.Placement {
		if r.Next == Leaves || t.get(r.Number) == nil {
			continue
		}
		to.Nodes = append(to.Nodes, r.Number)
		if r.Learner {
			to.Incoming = append(to.Incoming, r.Number)
		} else if (degraded || usage.Dormant) && !slices.Contains(usage.Heard, r.Number) {
			to.Absent = append(to.Absent, r.Number)
		}
	}
	for _, name := range q.Spec.Placement.Nodes {
		if n := t.find(name); n != nil {
			to.Pinned = append(to.Pinned, n.Number())
		}
	}
	if name := q.Spec.Placement.PreferredLeader; name != "" && t.find(name) != nil {
		to.Preferred = t.find(name).Number()
	}
	to.Bytes = usage.Bytes
	switch {
	case !led || !t.hasMajority(st, h.reachable):
		to.Waits = "it has no leader"
	case usage.Recovering || st.Step == Recovering:
		to.Waits = "it is recovering"
	case slices.ContainsFunc(st.Conditions, unplaceable):
		to.Waits = "the nodes cannot meet its spec"
	}
	return to
}

// hasMajority reports whether a queue's usable replicas on reachable nodes can elect a leader.
func (t *nodeTable) hasMajority(st *Status, reachable func(number uint64) bool) bool {
	alive := func(r *Replica) bool { return t.usable(r) && reachable(r.Number) }
	return HasMajority(st.Step, st.Placement, alive)
}
