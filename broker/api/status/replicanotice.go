package status

import (
	"fmt"

	"weida/broker/control"
)

// ReasonOneReplica is the reason of the notice about queues that may have one replica only by accident.
const ReasonOneReplica = "OneReplica"

// oneReplicaNotices has one notice for all queues with control.ReplicasUnknown, if the cluster has nodes for more.
func (c *Cluster) oneReplicaNotices() []Notice {
	const shown = 10
	var names []string
	for i := range c.Registry.Queues {
		q := &c.Registry.Queues[i]
		if t := q.Status.Defaults; t != nil && t.WantedReplicas == control.ReplicasUnknown {
			names = append(names, q.Metadata.Name)
		}
	}
	if len(names) == 0 || len(c.Registry.Nodes) < control.ReplicasDefault {
		return nil
	}
	list := fmt.Sprintf("%q", names[:min(len(names), shown)])
	if len(names) > shown {
		list += fmt.Sprintf(" and %d more", len(names)-shown)
	}
	return []Notice{{
		Object: "queue/*", State: "unreplicated", Reason: ReasonOneReplica, Message: "these queues of an earlier release " +
			"have one replica, and are lost with its disk: " + list + "; apply each with replicas 3, or with 1 to keep that",
	}}
}
