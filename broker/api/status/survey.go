package status

import (
	"slices"

	"weida/broker/control"
)

// Survey is the membership of all groups at one moment. Nodes are given by number.
type Survey struct {
	Self   int32           // the node that took it; 0 before that node is registered
	Groups []SurveyedGroup // the control group, then the queues by name
	Nodes  []SurveyedNode
}

// SurveyedGroup is one group of a Survey. Unlike Quorum, the other fields also cover a group that has an owner or no
// leader.
type SurveyedGroup struct {
	ID     uint64
	Quorum GroupQuorum // as Describe gives it, or only the name; QuorumOf completes it
	Leader int32       // or the owner; -1 if it did not answer
	Epoch  int32       // the term, limited like Quorum.LeaderEpoch
	// Replicas includes learners. InSync are the voters that keep up with the leader. Offline did not answer.
	Replicas, InSync, Offline []int32

	all *census // nil unless the group is a dormant queue that is like an earlier one
}

// QuorumOf returns a group as Describe gives it.
func QuorumOf(g *SurveyedGroup) GroupQuorum {
	if g.all == nil {
		return g.Quorum
	}
	return g.all.surveyGroup(g.all.viewOfUID(g.ID)).Quorum
}

// SurveyedNode is one node of a Survey.
type SurveyedNode struct {
	QuorumNode
	Kafka *KafkaListener // nil if it has none or did not answer
}

// Survey describes all groups. The first of Facts must be this node's.
func (c *Cluster) Survey() Survey {
	s := Survey{Self: nodeID(c.Facts[0].Node)}
	all := c.census()
	s.Groups = append(make([]SurveyedGroup, 0, 1+len(all.entries)), all.surveyGroup(all.views[0]))
	placeOf := make(map[uint64]int, len(all.views))
	for at, e := range all.entries {
		q := &c.Registry.Queues[at]
		if !q.HasGroup() {
			continue
		}
		if e.view.queue == q {
			placeOf[q.Metadata.UID] = len(s.Groups)
			s.Groups = append(s.Groups, all.surveyGroup(e.view))
			continue
		}
		g := s.Groups[placeOf[e.view.id]]
		g.ID = q.Metadata.UID
		g.Epoch = int32(clamp(e.dormant.Term))
		g.all = all
		g.Quorum = GroupQuorum{Group: QueueGroup(q.Metadata.Name)}
		s.Groups = append(s.Groups, g)
	}
	for _, m := range c.Registry.Nodes {
		n := SurveyedNode{QuorumNode: quorumNode(m)}
		if f := c.factsOf(m.Number()); f != nil {
			n.Kafka = f.Kafka
		}
		s.Nodes = append(s.Nodes, n)
	}
	return s
}

func (c *Cluster) surveyGroup(v *view) SurveyedGroup {
	g := SurveyedGroup{ID: v.id, Quorum: GroupQuorum{Group: v.name, LeaderID: -1}, Leader: -1}
	c.describe(&g.Quorum, v)
	g.Epoch = g.Quorum.LeaderEpoch
	add := func(list *[]int32, node uint64) {
		if n := nodeID(node); !slices.Contains(*list, n) {
			*list = append(*list, n)
		}
	}
	for _, node := range c.replicaNodes(v) {
		if add(&g.Replicas, node); !c.answers(node) {
			add(&g.Offline, node)
		}
	}
	if v.leader == nil {
		return g
	}
	g.Leader, g.Epoch = nodeID(v.node.Node), int32(clamp(v.leader.Term))
	if v.leader.Replication == nil {
		add(&g.InSync, v.node.Node)
		return g
	}
	for _, f := range v.leader.Replication.Followers {
		if !f.Learner && c.inStep(v, f) {
			add(&g.InSync, f.Node)
		}
	}
	return g
}

// replicaNodes returns the nodes of a group's replicas: from its leader's report, or else from the registry.
func (c *Cluster) replicaNodes(v *view) (nodes []uint64) {
	switch {
	case v.leader != nil && v.leader.Replication == nil:
		return []uint64{v.node.Node}
	case v.leader != nil:
		for _, m := range v.leader.Replication.CurrentMembers {
			nodes = append(nodes, m.Node)
		}
		return nodes
	}
	for _, n := range c.Registry.Nodes {
		placed := func(r control.Replica) bool { return r.Node == n.Spec.Fingerprint }
		if v.queue == nil || slices.ContainsFunc(v.queue.Status.Placement, placed) {
			nodes = append(nodes, n.Number())
		}
	}
	return nodes
}
