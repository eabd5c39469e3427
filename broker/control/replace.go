package control

import (
	"cmp"
	"fmt"
	"slices"
)

// Join introduces a running cluster to a node that is not one of its seeds.
type Join struct {
	ClusterID string // Cluster.ID
	// Members are the nodes at the time when this one was added, including itself. One of the others must still be a
	// member when it first starts.
	Members []JoinMember
	// Replaces is the fingerprint of the node that this one replaces, or "".
	Replaces string
}

// JoinMember is one node of a Join.
type JoinMember struct {
	Number      uint64
	Name        string
	Fingerprint string
	Address     string // host:port; "" if it is not known
}

var nodeReplaced = Condition{
	nodeAdded.Type, "Replaced", "it has a new key; start it with the node file that `weida node replace` wrote",
}

// replaceNode gives a member a new key and forgets its disk. Its name and number stay.
//
// Every replica names the key and the disk that it was placed on, so all of the node's replicas become unusable. The
// reconcilers replace them with replicas of new ids. The new node therefore inherits no vote and no acknowledgement.
func (s *State) replaceNode(m *Mutation, o object) Result {
	refuse := func(r Reason, format string, args ...any) Result {
		return o.result(false, &Error{Reason: r, Kind: KindNode, Name: m.Name, Message: fmt.Sprintf(format, args...)})
	}
	n, same := o.node, s.nodes.find(m.Node.Fingerprint)
	switch {
	case s.ClusterVersion() < OperationsVersion:
		return refuse(Invalid, "replacing a node needs cluster version %d, and the cluster is at %d; add a node under "+
			"another name and remove this one instead", OperationsVersion, s.ClusterVersion())
	case o.meta.DeletionTimestamp != 0:
		return refuse(Removing, "it is being removed; add a node under another name instead")
	case same == n:
		return o.result(false, nil)
	case same != nil:
		return refuse(Exists, "the key %s belongs to node %q; each node needs its own key", m.Node.Fingerprint,
			same.Metadata.Name)
	case s.clients.withKey(m.Node.Fingerprint) != nil:
		return refuse(Exists, "the key %s belongs to client %q; each node needs its own key", m.Node.Fingerprint,
			s.clients.withKey(m.Node.Fingerprint).Metadata.Name)
	case hasReplicaOf(s, m.Node.Fingerprint):
		return refuse(Exists, "the key %s belongs to a node that was replaced, and would bring its replicas back into use; "+
			"make a new key", m.Node.Fingerprint)
	case s.cluster.needs(n, &s.nodes):
		return refuse(Unsafe, "the control group has no majority without it; wait until an earlier replacement has joined")
	}
	address := cmp.Or(m.Node.Address, n.Spec.Address)
	n.Spec = NodeSpec{Fingerprint: m.Node.Fingerprint, Address: address, Admin: m.Node.Admin}
	n.Status = NodeStatus{State: NodeJoining, Conditions: []Condition{nodeReplaced}}
	s.placements.retired.forgetNode(n.Number(), "")
	s.history.bumpVersion(o)
	return o.result(true, nil)
}

// hasReplicaOf reports whether the control group or a queue has a replica that was placed on the key.
func hasReplicaOf(s *State, key string) bool {
	placed := func(r Replica) bool { return r.Node == key }
	return slices.ContainsFunc(s.cluster.Replicas, placed) ||
		slices.ContainsFunc(s.ordered, func(q *Queue) bool { return slices.ContainsFunc(q.Status.Placement, placed) })
}
