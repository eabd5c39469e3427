package status_test

import (
	"testing"

	"weida/broker/control"
	"weida/internal/status"
	"weida/internal/status/statustest"
)

func TestExclusiveQueueFailsNoCheck(t *testing.T) {
	for _, exclusive := range []bool{false, true} {
		c := statustest.New(3)
		c.Unreplicate("f2")
		if exclusive {
			c.Registry.Queues[0].Spec.Lifetime.Exclusive = control.Exclusive{Node: "n2", Incarnation: 1}
		}
		_, removal := status.CheckLeaving(&c.Cluster, control.Mutation{Verb: control.NodeRemove, Name: "n2"}, false)
		for name, passes := range map[string]bool{
			"health": c.Status().Healthy, "leaderless": c.Leaderless().OK, "under-replicated": c.UnderReplicated().OK,
			"can-stop": len(c.CanStop(2).Pauses) == 0, "removal": removal == nil,
		} {
			if passes != exclusive {
				t.Errorf("exclusive: %v; %s passes: %v", exclusive, name, passes)
			}
		}
		c.Facts[1].Groups = append(c.Facts[1].Groups, status.Group{ID: 7, Queue: "a", Role: status.RoleOwner})
		if drained := c.Status().Nodes[1].Live.Replicas == 0; drained != exclusive {
			t.Errorf("exclusive: %v; the node counts as drained: %v", exclusive, drained)
		}
	}
}
