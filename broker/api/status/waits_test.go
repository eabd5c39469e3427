package status

import (
	"strings"
	"testing"

	"weida/broker/control"
)

func TestWaitsAreReported(t *testing.T) {
	for name, c := range map[string]struct {
		change    func(*Cluster)
		want      string // in the only notice
		unhealthy bool
	}{
		"the second node waits for a third": {func(c *Cluster) {
			c.Registry.Nodes = c.Registry.Nodes[:2]
			c.Registry.Nodes[1].Status.State = control.NodeJoining
		}, "`weida node add`", false},
		"a node without a vote is down": {func(c *Cluster) {
			c.Registry.Nodes[2].Status.Voter, c.Facts[2].Why = false, "it is unreachable"
		}, "`weida node replace n3`", true},
		"a fourth node without a vote is down": {func(c *Cluster) {
			c.Registry.Nodes = append(c.Registry.Nodes, control.Node{
				Metadata: control.Metadata{Name: "n4", UID: 4}, Status: control.NodeStatus{State: control.NodeMember},
			})
		}, "`weida node remove n4`", true},
		"a removal is blocked": {func(c *Cluster) {
			c.Registry.Nodes[2].Status.State = control.NodeRemoving
			c.Registry.Nodes[2].Status.Conditions = []control.Condition{{Reason: control.ReasonBlocked, Message: "why"}}
		}, "why; `weida node add`", true},
		"a move's new replica fails": {func(c *Cluster) {
			c.Registry.Queues[0].Status.Step, c.Facts[2].Failures = control.Adding, []Failure{{UID: 70}}
		}, "`weida node replace n3`", true},
		"a removal waits for a deleted queue's files": {func(c *Cluster) {
			c.Registry.Nodes[2].Status.State, c.Facts[2].Failures = control.NodeRemoving, []Failure{{UID: 71}}
		}, "`weida node replace n3`", true},
		"a move's learner answers and stays behind": {func(c *Cluster) {
			q := &c.Registry.Queues[0]
			q.Status.Step, q.Status.Conditions = control.Adding, []control.Condition{{Reason: "Changing"}}
			c.Facts[0].Groups = []Group{{ID: 70, Role: RoleLeader, Written: 9, Committed: 9, Replication: &Replication{
				Self: 1, Followers: []Follower{{Replica: Replica{3, 3, true}, Match: 4, State: "probe", CaughtUpMS: -1}},
			}}}
		}, "4 of 9 entries; if that lasts, check the disk, the network and the log of n3, or do without that node: " +
			"`weida node drain n3`", false},
		"a failure holds no change up": {func(c *Cluster) { c.Facts[2].Failures = []Failure{{UID: 70}} }, "on n3", false},
	} {
		cluster := &Cluster{Registry: Registry{Queues: []control.Queue{{Metadata: control.Metadata{Name: "q", UID: 70}}}}}
		for i, node := range []string{"n1", "n2", "n3"} {
			cluster.Facts = append(cluster.Facts, Facts{Node: uint64(i + 1), Name: node})
			cluster.Registry.Nodes = append(cluster.Registry.Nodes, control.Node{
				Metadata: control.Metadata{Name: node, UID: uint64(i + 1)},
				Status:   control.NodeStatus{State: control.NodeMember, Voter: true},
			})
		}
		c.change(cluster)
		list := cluster.census().notices()
		if len(list) != 1 || !strings.Contains(list[0].Message, c.want) || list[0].Unhealthy != c.unhealthy {
			t.Errorf("%s: %+v", name, list)
		}
	}
}
