package status

import (
	"slices"

	"weida/broker/control"
	"weida/broker/wire"
)

// TransferRequest asks for another leader.
type TransferRequest struct {
	Group string `json:"group"` // control, or queue/NAME
	To    string `json:"to"`    // name of a node
}

// TransferResponse says whether a transfer was started. The group's state shows when it is done.
type TransferResponse struct {
	Group  string `json:"group"`
	From   string `json:"from"` // the leader as of now
	To     string `json:"to"`
	Begun  bool   `json:"begun"` // false: it leads already
	DryRun bool   `json:"dryRun"`
}

// Transfer is a transfer of leadership that can succeed.
type Transfer struct {
	Group, To uint64 // the id of the group, and the number of the node
	Response  TransferResponse
	MayStay   bool // the group is a queue, and neither its spec nor a drain takes the leadership from that node
}

// PlanTransfer returns the transfer that a request asks for, or why it cannot succeed.
func PlanTransfer(c *Cluster, q TransferRequest) (t Transfer, err error) {
	v := c.census().viewOf(q.Group)
	if at, found := FindGroup(&c.Registry, q.Group); found && !c.Registry.Queues[at].HasGroup() {
		return t, inPool(&c.Registry.Queues[at])
	}
	var to uint64
	if n := c.nodeNamed(q.To); n != nil {
		to = n.Number()
	}
	g := GroupQuorum{Group: q.Group}
	c.describe(&g, v)
	switch {
	case g.ErrorCode != 0:
		return t, refuse(wire.Code(g.ErrorCode), "%s", *g.ErrorMessage)
	case to == 0:
		return t, noSuchNode(q.To)
	}
	r := v.leader.Replication
	if changing(r) {
		return t, refuse(wire.ChangePending, "committed voters are %v, current ones %v",
			c.names(voterNodes(r.CommittedMembers)), c.names(voterNodes(r.CurrentMembers)))
	}
	for _, f := range r.Followers {
		if f.Node != to || f.Learner {
			continue
		}
		if !c.inStep(v, f) {
			return t, unsafe("%s does not answer or is catching up, and must be in "+
				"sync first: `weida quorum describe %s --replication` shows it", q.To, shellWord(q.Group))
		}
		leads := v.node.Node == to && v.on(to).leads()
		response := TransferResponse{Group: q.Group, From: c.nameOf(v.node), To: q.To, Begun: !leads}
		t = Transfer{Group: v.id, To: to, Response: response}
		if v.queue == nil {
			return t, nil
		}
		err = c.checkNewLeader(v.queue, c.nodeNamed(q.To))
		if err != nil && response.Begun {
			return t, err
		}
		t.MayStay = err == nil
		return t, nil
	}
	return t, unsafe("%s has no voting replica of it; its voters are %v", q.To,
		c.names(voterNodes(r.CommittedMembers)))
}

// checkNewLeader returns an error if the cluster would take a queue's leadership from a node again at once.
func (c *Cluster) checkNewLeader(q *control.Queue, to *control.Node) error {
	onMember := func(r control.Replica) bool {
		n := c.nodeNamed(r.Node)
		return n != nil && n.Status.State == control.NodeMember
	}
	if preferred := q.Spec.Placement.PreferredLeader; preferred != "" && c.nodeNamed(preferred) != to {
		return unsafe("spec.placement.preferredLeader is %.80q: change that", preferred)
	}
	if to.Status.State != control.NodeMember && slices.ContainsFunc(q.Status.Placement, onMember) {
		return unsafe("the node %s is %s, and would give the leadership up again", to.Metadata.Name, to.Status.State)
	}
	return nil
}
