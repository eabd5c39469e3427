package status_test

import (
	"slices"
	"testing"

	"weida/broker/api/status"
	"weida/broker/api/status/statustest"
	"weida/broker/control"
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

func TestTemporaryQueueFailsNoCheckWhileItStartsOrEnds(t *testing.T) {
	const longAgo = 60_000
	for name, x := range map[string]struct {
		temporary        bool
		age, deletionAge int64 // in milliseconds; 0 for no deletion
		passes           bool
	}{
		"starting": {true, 50, 0, true}, "ending": {true, longAgo, 50, true}, "old": {true, longAgo, 0, false},
		"stuck": {true, longAgo, longAgo, false}, "lasting": {false, 50, 0, false},
	} {
		c := statustest.New(3)
		c.Now += 2 * longAgo
		q := &c.Registry.Queues[0]
		q.Spec.Lifetime.AutoDelete, q.Metadata.CreationTimestamp = x.temporary, c.Now-x.age
		if x.deletionAge > 0 {
			q.Metadata.DeletionTimestamp = c.Now - x.deletionAge
		}
		for i := range c.Facts { // no node has the queue open
			c.Facts[i].Groups = slices.DeleteFunc(c.Facts[i].Groups, func(g status.Group) bool { return g.Queue != "" })
		}
		if s := c.Status(); s.Healthy != x.passes || x.passes && !(c.CanStop(2).OK && c.UnderReplicated().OK) {
			t.Errorf("%s: healthy is %t; can-stop says %+v", name, s.Healthy, c.CanStop(2))
		}
	}
}
