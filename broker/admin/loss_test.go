package admin

import (
	"slices"
	"strings"
	"testing"

	"weida/broker/control"
)

// A leader may still count a replica whose node has restarted. What the replica says of itself decides.
func TestRecoveringReplicaCountsAsAbsent(t *testing.T) {
	t.Parallel()
	voters := []Replica{{Replica: 1, Node: 1}, {Replica: 2, Node: 2}, {Replica: 3, Node: 3}}
	c := &Cluster{Registry: Registry{Queues: []control.Queue{{
		Metadata: control.Metadata{Name: "q", UID: 7}, Spec: control.QueueSpec{Replicas: 3, Durability: control.Written},
	}}}}
	for _, v := range voters {
		r := &Replication{Self: v.Replica, CommittedMembers: voters, CurrentMembers: voters}
		c.Facts = append(c.Facts, Facts{Node: v.Node, Groups: []Group{{ID: 7, Role: RoleFollower, Replication: r}}})
		leader := c.Facts[0].Groups[0].Replication
		leader.Followers = append(leader.Followers, Follower{Replica: v, State: "replicate"})
	}
	c.Facts[0].Groups[0].Role = RoleLeader
	needs := func(node uint64) bool {
		return slices.ContainsFunc(c.CanStop(node).Findings, func(f Finding) bool { return f.Group == "queue/q" })
	}
	if s := c.state(c.views()[1]); s.Health != Healthy || needs(2) {
		t.Fatalf("before the power cut: %+v", s)
	}
	c.Facts[2].Groups[0].Replication.Recovering = &Recovering{Source: 1}
	s := c.state(c.views()[1])
	if s.Health != Degraded || s.InStep != 2 || !strings.Contains(s.Why, "node 3 may have lost") {
		t.Errorf("the state is %+v", s)
	}
	if !needs(1) || !needs(2) || needs(3) {
		t.Errorf("the queue needs the nodes 1: %t, 2: %t, 3: %t", needs(1), needs(2), needs(3))
	}
}
