package status

import (
	"fmt"
	"slices"

	"weida/broker/control"
)

// A join, a drain, a removal and a move can wait for something that only an operator can change, while every group has
// its voters. These notices say what they wait for, and name a command that ends the wait.

// The reasons of the notices.
const (
	ReasonJoining       = "Joining"
	ReasonNoAnswer      = "NoAnswer"
	ReasonLearnerSilent = "LearnerSilent"
	ReasonLearnerBehind = "LearnerBehind"
)

const whySecondNodeWaits = "two nodes tolerate no failure, so it becomes a member together with a third; " +
	"`weida node add` adds that"

// lacksThirdNode reports whether a cluster has two nodes. That is a usual stage of its growth, so it is healthy.
func (c *Cluster) lacksThirdNode() bool { return len(c.Registry.Nodes) == 2 }

// keepsAllMembers reports whether the registry refuses to remove a member, because two would be left.
func (c *Cluster) keepsAllMembers() bool {
	members := 0
	for i := range c.Registry.Nodes {
		if c.Registry.Nodes[i].Counts() {
			members++
		}
	}
	return members == 3
}

// forLostMember returns what to do about a member that will not return.
func (c *Cluster) forLostMember() string {
	for i := range c.Registry.Nodes {
		if n := &c.Registry.Nodes[i]; c.hasLastCopies(n) {
			return "keep the disk of " + n.Metadata.Name + ", which has what the others have lost"
		}
	}
	if c.keepsAllMembers() {
		return "`weida node replace` replaces a node that is gone for good"
	}
	return "`weida node remove` removes a node that is gone for good"
}

// nodeWaitNotices lists the nodes that are joining, those that cannot be emptied, and those that do not answer and are
// missed by no group.
func (c *Cluster) nodeWaitNotices() (list []Notice) {
	for i := range c.Registry.Nodes {
		n := &c.Registry.Nodes[i]
		name := shellWord(n.Metadata.Name)
		notice := Notice{Object: "node/" + n.Metadata.Name, State: string(n.Status.State), Unhealthy: true}
		remove := fmt.Sprintf("if it is gone for good, `weida node remove %s` removes it", name)
		if n.Counts() && c.keepsAllMembers() {
			remove = fmt.Sprintf("if it is gone for good, `weida node replace %s` replaces it", name)
		}
		blocked := slices.IndexFunc(n.Status.Conditions, func(x control.Condition) bool {
			return x.Reason == control.ReasonBlocked
		})
		switch joining := n.Status.State == control.NodeJoining; {
		case blocked >= 0:
			notice.Reason, notice.Message = control.ReasonBlocked, n.Status.Conditions[blocked].Message
			if notice.Message += "; `weida node add` adds a node"; n.Status.State == control.NodeDraining {
				notice.Message += fmt.Sprintf(", and `weida node undrain %s` ends the drain", name)
			}
		case joining && c.lacksThirdNode():
			notice.Reason, notice.Message, notice.Unhealthy = ReasonJoining, whySecondNodeWaits, false
		case joining:
			notice.Reason = ReasonJoining
			notice.Message = "it takes replicas once it runs and has copied the control log; " + remove
		case n.Status.State != control.NodeRemoving && !c.answers(n.Number()) && !c.votes(n):
			notice.State, notice.Reason, notice.Message = "down", ReasonNoAnswer, "no group needs its vote; "+remove
		default:
			continue
		}
		list = append(list, notice)
	}
	return list
}

// votes reports whether a node has a voter of any group.
func (c *Cluster) votes(n *control.Node) bool {
	voter := func(r control.Replica) bool { return r.Number == n.Number() && !r.Learner }
	return n.Status.Voter || slices.ContainsFunc(c.Registry.Queues, func(q control.Queue) bool {
		return slices.ContainsFunc(q.Status.Placement, voter)
	})
}

// isEmptied reports whether a node is being drained or removed.
func (c *Cluster) isEmptied(number uint64) bool {
	return slices.ContainsFunc(c.Registry.Nodes, func(n control.Node) bool {
		return n.Number() == number && (n.Status.State == control.NodeDraining || n.Status.State == control.NodeRemoving)
	})
}

// failureNotice describes a node's lasting error. holdsUp says that a change waits for the work that fails.
func failureNotice(object, node string, f Failure, holdsUp bool) Notice {
	n := Notice{Object: object, State: "failing", Reason: f.Reason, Message: fmt.Sprintf("on %s: %s", node, f.Message)}
	if n.Unhealthy = holdsUp; holdsUp {
		n.Message += fmt.Sprintf("; if the cause cannot be removed, stop the node and run `weida node replace %s`",
			shellWord(node))
	}
	return n
}

// learnerBehindMS is how long a learner of the control group may be behind without a notice.
const learnerBehindMS = 10_000

// learnerNotices lists the learners that have been silent or behind for long, although their nodes answer. A queue's
// move waits for such a learner. A node with such a learner of the control group carries out no change.
func (c *Cluster) learnerNotices(views []*view) (list []Notice) {
	for _, v := range views {
		if v.leader == nil || v.leader.Replication == nil || v.queue != nil && !changesForLong(v.queue) {
			continue
		}
		for _, f := range v.leader.Replication.Followers {
			if !f.Learner || replicating(v.leader, f) || !c.answers(f.Node) {
				continue
			}
			node, verb := c.nameOfNode(f.Node), "drain"
			if v.queue == nil {
				verb = "remove"
			}
			n := Notice{Object: v.name, State: "waiting"}
			switch {
			case !heardLately(v.leader, f):
				n.Reason, n.Unhealthy = ReasonLearnerSilent, true
				n.Message = fmt.Sprintf("its learner on %s does not answer its leader on %s; check the network between "+
					"them and the log of %[1]s", node, c.nameOf(v.node))
			case v.queue != nil || f.CaughtUpMS > learnerBehindMS:
				n.Reason = ReasonLearnerBehind // one report cannot tell a long copy from one that never ends
				n.Message = fmt.Sprintf("its learner on %s has not caught up, and has %d of %d entries; if that lasts, "+
					"check the disk, the network and the log of %[1]s", node, f.Match, v.leader.Written)
			default:
				continue
			}
			n.Message += fmt.Sprintf(", or do without that node: `weida node %s %s`", verb, shellWord(node))
			list = append(list, n)
		}
	}
	return list
}

// changesForLong reports whether a queue's leader has said that the change of its replicas lasts.
func changesForLong(q *control.Queue) bool {
	return q.Status.Step != control.Steady &&
		slices.ContainsFunc(q.Status.Conditions, func(x control.Condition) bool { return x.Reason == "Changing" })
}
