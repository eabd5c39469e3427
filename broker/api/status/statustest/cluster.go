// Package statustest builds the facts of a cluster for tests, and changes them as faults would.
package statustest

import (
	"fmt"
	"strings"

	"weida/broker/api/status"
	"weida/broker/control"
)

// Cluster is a status.Cluster that has the queue "a".
type Cluster struct{ status.Cluster }

// New returns a cluster of nodes n1, n2, … that all answered. n1 leads the control group and one queue "a",
// which has a replica on each node.
func New(nodes int) *Cluster {
	c := &Cluster{status.Cluster{Now: 1_000_000, Registry: status.Registry{Version: 9}}}
	var all []status.Replica
	for i := range nodes {
		n := uint64(i + 1)
		c.Registry.Nodes = append(c.Registry.Nodes, control.Node{
			Kind: control.KindNode, Metadata: control.Metadata{Name: fmt.Sprintf("n%d", n), UID: n},
			Spec:   control.NodeSpec{Fingerprint: fmt.Sprintf("f%d", n), Address: fmt.Sprintf("127.0.0.1:%d", 7443+n)},
			Status: control.NodeStatus{State: control.NodeMember, Voter: true, Disk: strings.Repeat(fmt.Sprint(n), 32)},
		})
		c.Facts = append(c.Facts, status.Facts{Node: n, Name: fmt.Sprintf("n%d", n), At: c.Now})
		all = append(all, status.Replica{Replica: 10 + n, Node: n})
	}
	q := control.Queue{Kind: control.KindQueue}
	q.Metadata.Name, q.Metadata.UID, q.Spec.Replicas = "a", 7, nodes
	q.Status.ObservedGeneration, q.Status.Phase = 1, control.Ready
	c.Registry.Queues = []control.Queue{q}
	for _, id := range []uint64{status.ControlID, 7} {
		for i := range c.Facts {
			c.Facts[i].Groups = append(c.Facts[i].Groups, ReplicaView(id, uint64(i+1), all))
		}
	}
	return c
}

// ReplicaView is what a node says of a group that n1 leads in term 5 with everything committed up to 20.
func ReplicaView(id, node uint64, all []status.Replica) status.Group {
	g := status.Group{
		ID: id, Role: status.RoleFollower, Term: 5, First: 1, Written: 20, Flushed: 20, Committed: 20, Applied: 20,
		Replication: &status.Replication{
			Self: 10 + node, LeaderReplica: 11, LeaderNode: 1, CommittedMembers: all, CurrentMembers: all,
		},
	}
	if id != status.ControlID {
		g.Queue = "a"
	}
	if node == 1 {
		lead(&g, all)
	}
	return g
}

// lead makes g the report of a leader with which all members are in sync.
func lead(g *status.Group, all []status.Replica) {
	g.Role = status.RoleLeader
	for _, m := range all {
		g.Replication.Followers = append(g.Replication.Followers, status.Follower{
			Replica: m, Match: 20, State: "replicate", HeardMS: 100, CaughtUpMS: 100,
		})
	}
}

// QueueOn returns a node's report of the queue's group.
func (c *Cluster) QueueOn(node int) *status.Group { return &c.Facts[node-1].Groups[1] }

// Down makes a node stop answering, and its leader has not heard from it for a while.
func (c *Cluster) Down(node int) {
	f := &c.Facts[node-1]
	f.Why, f.Groups = "connection refused", nil
	for i := range c.Facts {
		for j := range c.Facts[i].Groups {
			r := c.Facts[i].Groups[j].Replication
			for k := range r.Followers {
				if x := &r.Followers[k]; x.Node == uint64(node) {
					x.HeardMS, x.CaughtUpMS, x.Match = status.HeardMaxMS+1, status.HeardMaxMS+1, 12
				}
			}
		}
	}
}

// Elect makes another node lead the queue.
func (c *Cluster) Elect(node int) {
	all := c.QueueOn(node).Replication.CurrentMembers
	term := c.QueueOn(node).Term + 1
	for i := range c.Facts {
		if c.Facts[i].Why != "" {
			continue
		}
		g := c.QueueOn(i + 1)
		g.Term, g.Replication.LeaderNode, g.Replication.LeaderReplica = term, uint64(node), uint64(10+node)
		g.Role, g.Replication.Followers = status.RoleFollower, nil
	}
	lead(c.QueueOn(node), all)
}

// Group returns the state of the group with a name.
func (c *Cluster) Group(name string) status.GroupState {
	for _, g := range c.Groups() {
		if g.Group == name {
			return g
		}
	}
	panic("statustest: no group " + name)
}

// Disconnect makes nodes stop answering, although their leaders heard from them a moment ago.
func (c *Cluster) Disconnect(nodes ...int) {
	for _, n := range nodes {
		c.Facts[n-1].Why, c.Facts[n-1].Groups = "no answer in time", nil
	}
}

// LoseLeader makes the answering nodes lose the queue's leader.
func (c *Cluster) LoseLeader() {
	for i := range c.Facts {
		if c.Facts[i].Why == "" {
			g := c.QueueOn(i + 1)
			g.Role, g.Replication.LeaderNode, g.Replication.Followers = status.RoleCandidate, 0, nil
		}
	}
}

// Unreplicate makes the queue one of one replica, owned by a node that does not serve it.
func (c *Cluster) Unreplicate(fingerprint string, said ...control.Condition) {
	q := &c.Registry.Queues[0]
	q.Spec.Replicas = 1
	q.Status.Placement, q.Status.Conditions = []control.Replica{{Node: fingerprint, Owner: true}}, said
	for i := range c.Facts {
		if c.Facts[i].Why == "" {
			c.Facts[i].Groups = c.Facts[i].Groups[:1]
		}
	}
}
