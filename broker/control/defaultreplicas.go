package control

import "fmt"

// ReplicasDefault is the number of replicas of a new queue that states none, if the cluster has that many nodes.
const ReplicasDefault = 3

// DefaultReplicas returns the replicas of a queue whose spec states none. A node resolves them before it proposes the
// spec, because a logged 0 means 1. notice says why a new queue gets fewer than the cluster could give it, or is "".
func (s *State) DefaultReplicas(name string, spec *QueueSpec) (replicas int, notice string) {
	if q := s.queues[name]; q != nil {
		return q.Spec.Replicas, ""
	}
	nodes, pins := s.nodes.placeable(), len(spec.Placement.Nodes)
	const one = "it has one replica, as %s, so it is lost with its node's disk; stating 1 ends this warning"
	switch target := s.queues[spec.Delivery.DeadLetterQueue]; {
	case spec.IsExclusive():
		return 1, ""
	case pins > 1:
		return max(pins, ReplicasDefault), ""
	case nodes < ReplicasDefault:
		return 1, ""
	case pins == 1:
		return 1, fmt.Sprintf(one, "it is pinned to one node")
	case target != nil && target.Spec.Replicas == 1 && !target.Spec.IsExclusive() &&
		target.Metadata.DeletionTimestamp == 0:
		return 1, fmt.Sprintf(one, fmt.Sprintf("its dead-letter queue %q has", target.Metadata.Name))
	}
	replicas = ReplicasDefault
	for source := range s.deadLetters[name] { // a dead-letter queue needs as many as they have
		replicas = max(replicas, min(s.queues[source].Spec.Replicas, nodes))
	}
	return replicas, ""
}
