package status

import (
	"fmt"

	"weida/broker/control"
	"weida/internal/lists"
)

// ReasonOneReplica is the reason of the notice about queues that may have one replica only by accident.
const ReasonOneReplica = "OneReplica"

// oneReplicaNotices has one notice for all queues that have one replica and may not have stated that, if the
// cluster has nodes for more.
func (c *Cluster) oneReplicaNotices() []Notice {
	const shown = 10
	var names []string
	for i := range c.Registry.Queues {
		q := &c.Registry.Queues[i]
		if t := q.Status.Defaults; t != nil && t.WantedReplicas != 0 && q.Spec.Replicas == 1 &&
			len(q.Spec.Placement.Nodes) == 0 {
			names = append(names, q.Metadata.Name)
		}
	}
	members := lists.Count(c.Registry.Nodes, func(n control.Node) bool { return n.Counts() })
	if len(names) == 0 || members < control.ReplicasDefault {
		return nil
	}
	list := fmt.Sprintf("%q", names[:min(len(names), shown)])
	if len(names) > shown {
		list += fmt.Sprintf(" and %d more", len(names)-shown)
	}
	return []Notice{{
		Object: "queue/*", State: "unreplicated", Reason: ReasonOneReplica, Message: "these queues have one replica, and " +
			"are lost with its disk: " + list + "; apply each with replicas 3, dead-letter queues first, or with 1 to keep that",
	}}
}
