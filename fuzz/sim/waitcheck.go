package main

import (
	"fmt"
	"slices"
	"strings"

	"weida/broker/api/status"
	"weida/broker/control"
)

// The rules of a growth run:
//
//	W1  No replica is placed on a disk that is too small for it.
//	W2  Every join, repair, drain, rebalance, change of replicas and deletion ends, unless no node has room for it.
//	W3  Status is healthy exactly if nothing is left. Otherwise it names a command for each node that holds a change up.

// unfinished returns what breaks W2 or W3 now, or "".
func (g *growth) unfinished() string {
	state := g.registry.state
	switch c := state.Cluster(); {
	case c.Step != control.Steady:
		return fmt.Sprintf("W2 the control group is %+v", c)
	case state.PlacementPolicy().Rebalancing:
		return "W2 the rebalance goes on"
	case len(state.Queues()) != len(g.groups):
		return "W2 a deleted queue is in the registry"
	}
	var waiting []*node
	for _, n := range g.nodes {
		if record, _ := state.NodeOf(uint64(n.id)); record.Status.State == control.NodeJoining {
			return fmt.Sprintf("W2 %v is joining", n)
		}
		stays := false
		for _, q := range state.Queues() {
			switch {
			case q.Status.Step != control.Steady || q.Status.ObservedGeneration != q.Metadata.Generation:
				return fmt.Sprintf("W2 g%d has the status %+v", q.Metadata.UID, q.Status)
			case !holds(&q, n) || n.up && !g.draining(n):
			case g.hasTarget(&q):
				return fmt.Sprintf("W2 g%d has not left %v", q.Metadata.UID, n)
			default:
				stays = true
			}
		}
		if stays || !n.up {
			waiting = append(waiting, n)
		}
	}
	return g.unreported(waiting)
}

// hasTarget reports whether a running node could take another replica of a queue.
func (g *growth) hasTarget(q *control.Queue) bool {
	return slices.ContainsFunc(g.nodes, func(n *node) bool {
		tooSmall := n.diskBytes == smallDiskBytes && q.Metadata.UID == uint64(g.large.id)
		return n.up && !g.draining(n) && !holds(q, n) && !tooSmall
	})
}

func (g *growth) draining(n *node) bool {
	record, _ := g.registry.state.NodeOf(uint64(n.id))
	return record.Status.State == control.NodeDraining
}

func holds(q *control.Queue, n *node) bool {
	return slices.ContainsFunc(q.Status.Placement, func(r control.Replica) bool { return r.Number == uint64(n.id) })
}

// unreported returns how the status breaks W3, or "". waiting are the nodes that are lost or cannot be drained.
func (g *growth) unreported(waiting []*node) string {
	if g.registry.leader == nil {
		return "W2 the control group has no leader"
	}
	s := g.registry.leader.survey().Status()
	if s.Healthy != (len(waiting) == 0) {
		return fmt.Sprintf("W3 %v hold a change up, and the status has %+v and %+v", waiting, s.Notices, s.Groups[0])
	}
	for _, n := range waiting {
		command := "`weida node undrain " + n.String()
		if !n.up {
			command = "`weida node remove"
		}
		if !slices.ContainsFunc(s.Notices, func(x status.Notice) bool {
			return x.Object == "node/"+n.String() && strings.Contains(x.Message, command)
		}) && !slices.ContainsFunc(s.Groups, func(x status.GroupState) bool {
			return slices.Contains(x.CommittedVoters, uint64(n.id)) && strings.Contains(x.Remedy, command)
		}) {
			return fmt.Sprintf("W3 the status names no command for %v: %+v, %+v", n, s.Notices, s.Groups)
		}
	}
	return ""
}

// survey returns what a node would learn now, if it asked the others for their facts.
func (n *node) survey() *status.Cluster {
	state := n.registry.state
	c := &status.Cluster{Now: n.unixMilli(), Registry: status.Registry{
		Version: state.Version(), Nodes: state.Nodes(), Queues: state.Queues(), ClusterVersion: state.ClusterVersion(),
		Placement: state.PlacementPolicy(),
	}}
	for _, other := range n.nodes {
		f := status.Facts{Node: uint64(other.id), Name: other.String(), Why: "it is unreachable"}
		if n.net.connected(n, other) {
			f.Why, f.Disk, f.Groups = "", new(status.DiskOf(other.host.Disk())), other.groupFacts()
		}
		c.Facts = append(c.Facts, f)
	}
	return c
}

// groupFacts describes the node's replicas, and the control group if it leads that.
func (n *node) groupFacts() (list []status.Group) {
	for _, id := range sortedKeys(n.replicas) {
		q := n.replicas[id].queue
		g := status.GroupOf(q.Group().Status(), q.Name(), tickEvery.duration())
		if counts := q.Counts(); g.Role == status.RoleLeader || g.Role == status.RoleOwner {
			g.Live = &status.Live{Bytes: counts.Bytes}
		}
		list = append(list, g)
	}
	if n != n.registry.leader {
		return list
	}
	r := new(status.Replication)
	for _, m := range n.registry.groupAt(n).Members {
		f := status.Follower{
			Replica: status.Replica{Replica: m.Replica, Node: m.Number, Learner: m.Learner}, State: "replicate",
		}
		if !m.CaughtUp {
			f.HeardMS, f.CaughtUpMS = -1, -1
		}
		r.CommittedMembers, r.Followers = append(r.CommittedMembers, f.Replica), append(r.Followers, f)
	}
	r.CurrentMembers = r.CommittedMembers
	return append(list, status.Group{ID: status.ControlID, Role: status.RoleLeader, Replication: r})
}
