package status

import (
	"fmt"
	"slices"

	"weida/broker/control"
)

// Any client with admin on one queue can ask for a placement that the cluster's nodes cannot give. That is reported on
// the queue, and fails no check of the cluster.

// unmetSpec returns why the latest spec of a queue cannot take effect on these nodes, or nil. A joining node counts,
// because it will take replicas without another change.
func unmetSpec(q *control.Queue, nodes []control.Node) *control.Condition {
	if q.Status.ObservedGeneration >= q.Metadata.Generation || q.Metadata.DeletionTimestamp != 0 || len(nodes) == 0 ||
		!q.HasGroup() {
		return nil
	}
	usable := slices.DeleteFunc(slices.Clone(nodes), func(n control.Node) bool {
		holds := slices.ContainsFunc(q.Status.Placement, func(r control.Replica) bool { return r.Number == n.Number() })
		return !holds && n.Status.State != control.NodeMember && n.Status.State != control.NodeJoining
	})
	for _, pin := range q.Spec.Placement.Nodes {
		named := func(n control.Node) bool { return n.Metadata.Name == pin || n.Spec.Fingerprint == pin }
		if !slices.ContainsFunc(usable, named) {
			return &control.Condition{Type: control.CondPlacement, Reason: "NoSuchNode", Message: fmt.Sprintf(
				"spec.placement.nodes names %q, and no node of that name takes replicas: pin it elsewhere, or pin nothing", pin)}
		}
	}
	draining, undrain := 0, ""
	for i := range nodes {
		if n := &nodes[i]; n.Status.State == control.NodeDraining {
			draining, undrain = draining+1, ", or run `weida node undrain "+shellWord(n.Metadata.Name)+"`"
		}
	}
	n := q.Spec.Replicas
	if len(q.Status.Placement) == 0 && 2*len(usable) > n && len(usable)+draining >= n {
		return nil // a minority of a new queue's replicas may be on draining nodes
	}
	if n > len(usable) {
		return &control.Condition{Type: control.CondPlacement, Reason: "NotEnoughNodes", Message: fmt.Sprintf(
			"%d replicas need %[1]d nodes, and only %d can take replicas: add nodes, or ask for fewer replicas%[3]s",
			n, len(usable), undrain)}
	}
	return nil
}

// PlacementWarnings returns the warnings for the response to a change of a queue.
func PlacementWarnings(q *control.Queue, nodes []control.Node) []string {
	why := unmetSpec(q, nodes)
	switch {
	case why == nil:
		return nil
	case len(q.Status.Placement) == 0:
		return []string{"it takes no messages until it can be placed; " + why.Message}
	}
	return []string{"it keeps its present replicas; " + why.Message}
}
