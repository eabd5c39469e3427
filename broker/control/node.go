package control

import "fmt"

// NodesMax bounds the members of a cluster.
const NodesMax = 64

// NodeState says how far a node belongs to the cluster.
type NodeState string

// The states of nodes. The record of one that was removed is gone.
const (
	NodeJoining  NodeState = "joining"  // added, and still catching up on the control log
	NodeMember   NodeState = "member"   // queues are placed on it
	NodeDraining NodeState = "draining" // its replicas move away; it stays a member
	NodeRemoving NodeState = "removing" // likewise, and then it leaves the cluster
)

// NodeSpec holds a node's identity, which is the fingerprint of its key, and its addresses.
type NodeSpec struct {
	Fingerprint string `json:"fingerprint"`
	Address     string `json:"address"` // host:port of the messaging port
	Admin       string `json:"admin"`   // host:port of the admin port; "" if there is none
}

// NodeStatus is what is known of a node.
type NodeStatus struct {
	State NodeState `json:"state"`
	Voter bool      `json:"voter"` // of the control group
	// Disk is the disk id of its data directory, or "" before its first registration.
	Disk string `json:"disk"`
	// Incarnation counts the starts of the node on that disk, as it last registered.
	Incarnation uint64 `json:"incarnation"`
	// Nonce is a random value of that incarnation, or "" if unknown. A copy of the data directory reaches the same
	// incarnation with a different nonce.
	Nonce      string      `json:"nonce,omitempty"`
	Conditions []Condition `json:"conditions,omitempty"`
	// Zone names the nodes that can fail together with this one. A node without a zone is alone in its own.
	Zone string `json:"zone,omitempty"`
}

// Node is one member of the cluster. Its Metadata.UID is its number, which is never reused: the index of the entry that
// added it. The seeds are numbered 1, 2, … in order of their fingerprints.
type Node struct {
	Kind     Kind       `json:"kind"`
	Metadata Metadata   `json:"metadata"`
	Spec     NodeSpec   `json:"spec"`
	Status   NodeStatus `json:"status"`
}

// Number is the node's number.
func (n *Node) Number() uint64 { return n.Metadata.UID }

// Counts reports whether the node is a full member: neither joining nor being removed.
func (n *Node) Counts() bool {
	return n.Metadata.DeletionTimestamp == 0 && n.Status.State != NodeJoining
}

func (n *Node) clone() Node {
	c := *n
	c.Status.Conditions = cloneList(n.Status.Conditions)
	return c
}

// Node returns a copy of the node of that name or fingerprint.
func (s *State) Node(name string) (Node, bool) {
	if n := s.nodes.find(name); n != nil {
		return n.clone(), true
	}
	return Node{}, false
}

// NodeOf returns a copy of the node with that number.
func (s *State) NodeOf(number uint64) (Node, bool) {
	if n := s.nodes.get(number); n != nil {
		return n.clone(), true
	}
	return Node{}, false
}

// Nodes returns copies of all nodes in order of their numbers.
func (s *State) Nodes() []Node {
	list := make([]Node, 0, s.nodes.len())
	for _, n := range s.nodes.sorted() {
		list = append(list, n.clone())
	}
	return list
}

// mutateNode applies an operator's verb to a node.
func (s *State) mutateNode(m *Mutation) Result {
	o := s.nodes.find(m.Name).object()
	if m.Verb == NodeAdd {
		return s.addNode(m, o)
	}
	refuse := func(r Reason, format string, args ...any) Result {
		err := &Error{Reason: r, Kind: KindNode, Name: m.Name, Message: fmt.Sprintf(format, args...)}
		if o.meta != nil {
			err.Now = o.meta.ResourceVersion
		}
		if r == Conflict {
			err.Expected = *m.Expected
		}
		return o.result(false, err)
	}
	switch {
	case o.meta == nil:
		return refuse(NotFound, "no node has the name or fingerprint %.200q; the nodes are %s", m.Name, s.nodes.names())
	case m.Expected != nil && *m.Expected != o.meta.ResourceVersion:
		return refuse(Conflict, "version %d was expected, but the current version is %d", *m.Expected, o.meta.ResourceVersion)
	case m.Verb == NodeReplace:
		return s.replaceNode(m, o)
	case m.Verb == NodeRemove:
		if why := s.nodes.removalFlaw(o.node); why != "" {
			return refuse(Unsafe, "%s", why)
		}
		if o.meta.DeletionTimestamp != 0 {
			return o.result(false, nil)
		}
		o.meta.DeletionTimestamp, o.meta.DrainUntil = m.At, m.At
		o.node.Status.State, o.node.Status.Conditions = NodeRemoving, []Condition{nodeRemoving}
		s.history.bumpVersion(o)
		return o.result(true, nil)
	case o.meta.DeletionTimestamp != 0:
		return refuse(Removing, "it is being removed; that cannot be taken back")
	case o.node.Status.State == NodeJoining:
		return refuse(Invalid, "it is joining and has nothing yet; %s it when it is a member, or remove it", m.Verb)
	}
	to, conds := NodeMember, []Condition(nil)
	if m.Verb == NodeDrain {
		to, conds = NodeDraining, []Condition{nodeDraining}
	}
	if o.node.Status.State == to {
		return o.result(false, nil)
	}
	o.node.Status.State, o.node.Status.Conditions = to, conds
	s.history.bumpVersion(o)
	return o.result(true, nil)
}

// addNode records a node, so that it may register.
func (s *State) addNode(m *Mutation, o object) Result {
	refuse := func(r Reason, format string, args ...any) Result {
		return o.result(false, &Error{Reason: r, Kind: KindNode, Name: m.Name, Message: fmt.Sprintf(format, args...)})
	}
	same := s.nodes.find(m.Node.Fingerprint)
	switch {
	case m.Expected != nil && o.meta == nil && *m.Expected != 0:
		res := refuse(Conflict, "version %d was expected, but no node has that name", *m.Expected)
		res.Err.Expected = *m.Expected
		return res
	case o.meta == nil && same != nil:
		return refuse(Exists, "the key %s belongs to node %q; each node needs its own key", m.Node.Fingerprint,
			same.Metadata.Name)
	case s.clients.withKey(m.Node.Fingerprint) != nil:
		return refuse(Exists, "the key %s belongs to client %q; each node needs its own key", m.Node.Fingerprint,
			s.clients.withKey(m.Node.Fingerprint).Metadata.Name)
	case o.meta != nil && o.node.Spec.Fingerprint != m.Node.Fingerprint:
		return refuse(Exists, "the name is taken by number %d with the key %s; use another, or remove that one first",
			o.meta.UID, o.node.Spec.Fingerprint)
	case o.meta != nil && o.meta.DeletionTimestamp != 0:
		return refuse(Exists, "it is being removed; add it again when that is done, and it joins as a new node")
	case o.meta != nil:
		return o.result(false, nil) // the node reports its own addresses
	case s.nodes.len() == 0:
		return refuse(Invalid, "the cluster has no node yet; the first one registers itself")
	case s.nodes.len() >= NodesMax:
		return refuse(TooMany, "the cluster has %d nodes and takes no more; remove one first", s.nodes.len())
	}
	n := &Node{
		Kind: KindNode,
		Metadata: Metadata{
			Name: m.Name, UID: s.version, Generation: 1, ResourceVersion: s.version, CreationTimestamp: m.At,
		},
		Spec:   *m.Node,
		Status: NodeStatus{State: NodeJoining, Conditions: []Condition{nodeAdded}},
	}
	o = n.object()
	s.put(o)
	s.history.record(Added, o)
	return o.result(true, nil)
}
