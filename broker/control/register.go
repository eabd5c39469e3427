package control

import (
	"cmp"
	"fmt"

	"weida/internal/lists"
)

// Register is a node's report about itself. It is proposed at every start, and when the node's record is out of date.
type Register struct {
	NodeSpec
	Name        string // used by the first node of an empty registry
	Disk        string
	Incarnation uint64
	At          int64 // milliseconds since 1970
	// Nonce is the random value of this incarnation. After is the nonce of the registered incarnation that it descends
	// from. If another nonce is registered, the command is refused and the node checks again. "" means no nonce.
	Nonce, After string
	// Zone replaces the node's zone unless it is nil. It needs cluster version 8.
	Zone *string
}

// register applies a Register.
func (s *State) register(c *Register) Result {
	var o object
	if n := s.nodes.find(c.Fingerprint); n != nil && n.Spec.Fingerprint == c.Fingerprint {
		o = n.object()
	}
	refuse := func(r Reason, format string, args ...any) Result {
		return o.result(false, &Error{
			Reason: r, Kind: KindNode, Name: clip(c.Fingerprint, memberMax), Message: fmt.Sprintf(format, args...),
		})
	}
	if why := c.flaw(); why != "" {
		return refuse(Invalid, "%s", why)
	}
	for _, n := range s.nodes.sorted() {
		if n.Status.Disk == c.Disk && n.Spec.Fingerprint != c.Fingerprint {
			return refuse(Conflict, "disk %q belongs to node %q: a data directory serves one node, and a copy of it needs "+
				"its own disk id", c.Disk, n.Metadata.Name)
		}
	}
	switch {
	case s.nodes.len() == 0 && s.names[1].kind != "":
		return refuse(Invalid, "node number 1 is already in use")
	case s.nodes.len() == 0:
		return s.registerFirst(c)
	case o.meta == nil:
		return refuse(NotFound, "no node has this key: it was never added, or it was removed; an operator adds it")
	case c.Disk == o.node.Status.Disk && c.Incarnation < o.node.Status.Incarnation:
		return refuse(Conflict, "incarnation %d of the node has registered, and %d is older", o.node.Status.Incarnation,
			c.Incarnation)
	case c.displaces(&o.node.Status):
		return refuse(Conflict, "incarnation %d of the node has registered, and %d comes from a copy of its data directory",
			o.node.Status.Incarnation, c.Incarnation)
	}
	n := o.node
	spec, zone := c.over(n.Spec), c.zoneOver(n.Status.Zone)
	if n.Spec == spec && n.Status.Disk == c.Disk && n.Status.Incarnation == c.Incarnation &&
		n.Status.Nonce == c.Nonce && n.Status.Zone == zone {
		return o.result(false, nil)
	}
	if n.Status.Disk == "" {
		s.cluster.setDisk(n.Number(), c.Disk)
	}
	if n.Status.State == NodeJoining {
		n.Status.Conditions = []Condition{nodeRegistered}
	}
	s.placements.retired.forgetNode(n.Number(), c.Disk)
	n.Spec, n.Status.Disk, n.Status.Incarnation, n.Status.Nonce = spec, c.Disk, c.Incarnation, c.Nonce
	n.Status.Zone = zone
	s.history.bumpVersion(o)
	return o.result(true, nil)
}

// displaces reports whether another incarnation of the same disk is registered and this one does not descend from it.
// Older builds send no nonce and are not checked.
func (c *Register) displaces(s *NodeStatus) bool {
	return c.Nonce != "" && s.Nonce != "" && c.Disk == s.Disk && c.Nonce != s.Nonce &&
		(c.Incarnation == s.Incarnation || c.After != s.Nonce)
}

// over returns the node's reported spec, with empty addresses taken from s.
func (c *Register) over(s NodeSpec) NodeSpec {
	to := c.NodeSpec
	to.Address = cmp.Or(to.Address, s.Address)
	to.Admin = cmp.Or(to.Admin, s.Admin)
	return to
}

// zoneOver returns the node's reported zone, or the registered one if it reports none.
func (c *Register) zoneOver(registered string) string {
	if c.Zone != nil {
		return *c.Zone
	}
	return registered
}

func (c *Register) flaw() string {
	for _, f := range []struct {
		name, text  string
		least, most int
	}{
		{"fingerprint", c.Fingerprint, 1, memberMax},
		{"name", c.Name, 0, memberMax},
		{"disk", c.Disk, 1, memberMax},
		{"nonce", c.Nonce, 0, memberMax},
		{"previous nonce", c.After, 0, memberMax},
		{"zone", c.zoneOver(""), 0, memberMax},
		{"address", c.Address, 0, textMax},
		{"admin", c.Admin, 0, textMax},
	} {
		if why := flaw(f.text, f.least, f.most); why != "" {
			return "its " + f.name + " " + why
		}
	}
	if c.At <= 0 {
		return "the registration time is missing"
	}
	return ""
}

// registerFirst creates node 1 in a registry without nodes. Queues from before the registry had nodes are assigned to
// it, because they cannot be anywhere else.
func (s *State) registerFirst(c *Register) Result {
	name := cmp.Or(c.Name, "node-1")
	n := &Node{
		Kind:     KindNode,
		Metadata: Metadata{Name: name, UID: 1, Generation: 1, ResourceVersion: s.version, CreationTimestamp: c.At},
		Spec:     c.NodeSpec,
		Status:   NodeStatus{State: NodeMember, Voter: true, Disk: c.Disk, Incarnation: c.Incarnation, Nonce: c.Nonce},
	}
	o := n.object()
	s.put(o)
	s.history.record(Added, o)
	s.cluster = Cluster{
		ID: clusterID([]string{c.Fingerprint}), Epoch: 1,
		Replicas: []Replica{{Replica: 1, Number: 1, Node: c.Fingerprint, Disk: c.Disk, Made: true}},
	}
	for _, q := range lists.Filter(s.ordered, (*Queue).HasGroup) {
		rows := cloneList(q.Status.Placement)
		if rows == nil {
			rows = []Replica{{Node: c.Fingerprint, Disk: c.Disk, Owner: true}}
		}
		for i := range rows {
			rows[i].Replica = q.Metadata.UID*ReplicasPerEntry + uint64(i)
			rows[i].Lead, rows[i].Made = rows[i].Owner, q.Status.ObservedGeneration > 0
			if rows[i].Node == c.Fingerprint {
				rows[i].Number = 1
			}
		}
		s.placements.setRows(q.object(), rows)
		q.Status.Epoch = 1
		s.history.bumpVersion(q.object())
	}
	return o.result(true, nil)
}
