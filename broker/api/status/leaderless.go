package status

import (
	"fmt"
	"strings"

	"weida/broker/control"
	"weida/internal/lists"
)

// leaderless computes the state of a group whose leader is not among the nodes that answered.
func (c *Cluster) leaderless(v *view, s *GroupState) {
	if v.newest != nil {
		r := v.newest.Replication
		s.Term, s.Committed = v.newest.Term, v.newest.Committed
		s.CommittedVoters, s.CurrentVoters = voterNodes(r.CommittedMembers), voterNodes(r.CurrentMembers)
		s.Changing = changing(r)
	}
	if v.hint != nil {
		s.Term, s.Committed = v.hint.Term, v.hint.Committed
		if node := v.hint.Replication.LeaderNode; !c.answers(node) {
			s.Health = Unknown
			s.Why = fmt.Sprintf("its leader is said to be %s, which did not answer", c.nameOfNode(node))
			s.Remedy = "look at that node; if it is gone the others elect another leader"
			return
		}
	}
	s.Health, s.Why = Unavailable, "no node leads it"
	s.Remedy = "bring back the nodes of its voters; if their disks are lost, " + c.recovery(v)
	if there, of := c.present(v); of > 0 {
		s.Why += fmt.Sprintf(": %d of %d voters answer, a majority is %d", there, of, of/2+1)
		if there > of/2 {
			s.Why = fmt.Sprintf("no node leads it yet: %d of %d voters answer, and an election is under way", there, of)
			s.Remedy = "wait a moment; if it lasts, the logs of these nodes say why"
		}
	}
	if v.queue != nil {
		c.unserved(v, s)
	}
	if node := c.opening(v); node != "" && s.Health == Unavailable {
		s.Why, s.Remedy = fmt.Sprintf("no node leads it yet: %s has just started, and is opening its logs", node), "wait"
	}
}

// opening returns the name of a node that has yet to open its replica of a queue after its start, or "".
func (c *Cluster) opening(v *view) string {
	if v.queue == nil {
		return ""
	}
	for _, r := range v.queue.Status.Placement {
		if f := c.factsOf(r.Number); f != nil && f.Unopened > 0 && v.on(r.Number) == nil {
			return c.nameOf(f)
		}
	}
	return ""
}

// disksGone returns the nodes that no longer have the disk of their voter, and the number of voters. Such a node was
// replaced or removed.
func (c *Cluster) disksGone(rows []control.Replica) (nodes []string, voters int) {
	for _, r := range rows {
		if r.Learner {
			continue
		}
		voters++
		if n := c.nodeNamed(r.Node); n == nil || r.Disk != "" && n.Status.Disk != r.Disk {
			nodes = append(nodes, c.nameOfNode(r.Number))
		}
	}
	return nodes, voters
}

// unserved explains from the registry why no node serves a queue.
func (c *Cluster) unserved(v *view, s *GroupState) {
	st := v.queue.Status
	owner := v.owner()
	gone, voters := c.disksGone(st.Placement)
	lost := st.ObservedGeneration > 0 && len(gone) > 0 && voters-len(gone) <= voters/2
	switch {
	case v.queue.Metadata.DeletionTimestamp != 0:
		s.Health, s.Why, s.Remedy = Changing, "it is being deleted", "wait"
	case v.exclusive():
		s.Health, s.Why, s.Remedy = Changing, "it is exclusive, and its node does not serve it", "wait: it ends with its node"
	case v.unplaceable():
		s.Why, s.Remedy = v.unmet.Message, "it starts by itself once it can be placed"
	case lost && voters == 1:
		s.Why = fmt.Sprintf("its only copy was on %s, and that disk is gone", gone[0])
		s.Remedy = c.recovery(v) + " to start it empty, or delete the " + v.queue.Noun()
	case lost:
		s.Why = fmt.Sprintf("%d of its %d voters were on disks that are gone (%s)", len(gone), voters,
			strings.Join(gone, ", "))
		s.Remedy = c.recovery(v) + " to continue from what is left, or delete the " + v.queue.Noun()
	case owner != nil && c.away(owner.Node):
		s.Why = fmt.Sprintf("its owner, %s, does not answer", c.nameOfKey(owner.Node))
		s.Remedy = "bring that node back: the only copy is there; if its disk is lost, " + c.recovery(v)
	case st.ObservedGeneration == 0 && len(st.Conditions) > 0:
		s.Why, s.Remedy = st.Conditions[0].Message, "`weida describe "+v.name+"` says more"
	case owner != nil:
		s.Why = fmt.Sprintf("its owner, %s, does not serve it", c.nameOfKey(owner.Node))
		s.Remedy = "`weida describe " + v.name + "` says more"
		for _, said := range st.Conditions {
			if said.Type == control.CondGroup && damageReasons[said.Reason] {
				s.Why = fmt.Sprintf("its only copy, on %s, is damaged (%s): %s", c.nameOfKey(owner.Node), said.Reason,
					said.Message)
				s.Remedy = "stop that node and put back a copy of the " + v.queue.Noun() + "'s directory, then start it"
			}
		}
	}
}

// damageReasons are the condition reasons that mean a replica cannot be opened.
var damageReasons = map[string]bool{
	"Missing": true, "Corrupt": true, "Unreadable": true, "Poisoned": true, "Forgot": true,
}

// present returns how many of a group's voters run on a node that answers, and the number of voters. Both are 0 if the
// voters are unknown or the group has an owner.
func (c *Cluster) present(v *view) (there, of int) {
	var nodes []uint64
	switch {
	case v.newest != nil:
		nodes = voterNodes(v.newest.Replication.CurrentMembers)
	case v.queue != nil && v.factor > 1:
		for _, p := range v.queue.Status.Placement {
			if !p.Learner {
				nodes = append(nodes, p.Number)
			}
		}
	}
	there = lists.Count(nodes, func(n uint64) bool { return v.on(n) != nil })
	return there, len(nodes)
}
