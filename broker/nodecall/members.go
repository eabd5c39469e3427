package nodecall

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"weida/broker/control"
	"weida/internal/lists"
	"weida/raftstore"
)

// Links are a node's links to the other nodes.
type Links interface {
	// Number returns the node's own number.
	Number() raftstore.NodeID
	// Reachable reports whether the link to a node is up.
	Reachable(raftstore.NodeID) bool
	// Ask sends a request to another node's Members.Serve.
	Ask(ctx context.Context, to raftstore.NodeID, request []byte) ([]byte, error)
}

// Members are the members of a cluster, as one of them sees and calls them. Any goroutine may call its methods.
type Members struct {
	// Links is nil for a node that is a cluster of its own. Set it before the first call.
	Links Links

	fingerprint string
	nodes       func() []control.Node
	handlers    map[string]handler
}

// NewMembers returns the members for the node with a fingerprint. nodes returns a copy of those of its registry.
func NewMembers(fingerprint string, nodes func() []control.Node) *Members {
	return &Members{fingerprint: fingerprint, nodes: nodes, handlers: make(map[string]handler)}
}

// All returns the records of all members.
func (m *Members) All() []control.Node { return m.nodes() }

func (m *Members) isSelf(n control.Node) bool { return n.Spec.Fingerprint == m.fingerprint }

// Self returns this node's record, or the zero value before it is registered.
func (m *Members) Self() control.Node { return lists.First(m.nodes(), m.isSelf) }

// Number returns this node's number, or 0 before it is registered.
func (m *Members) Number() uint64 { return new(m.Self()).Number() }

// Others returns the other members, sorted by name.
func (m *Members) Others() []control.Node {
	nodes := slices.DeleteFunc(m.nodes(), m.isSelf)
	slices.SortFunc(nodes, func(a, b control.Node) int { return cmp.Compare(a.Metadata.Name, b.Metadata.Name) })
	return nodes
}

// Reaches reports whether this node has a link to another.
func (m *Members) Reaches(node uint64) bool {
	return m.Links != nil && m.Links.Reachable(raftstore.NodeID(node))
}

// ReachesOrIs is Reaches, and also true for this node.
func (m *Members) ReachesOrIs(node uint64) bool { return node == m.Number() || m.Reaches(node) }

// Reached returns the numbers of this node and of those to which it has a link.
func (m *Members) Reached() (numbers []uint64) {
	for _, n := range m.nodes() {
		if m.isSelf(n) || m.Reaches(n.Number()) {
			numbers = append(numbers, n.Number())
		}
	}
	return numbers
}

// AskAll calls ask for all members at the same time, and returns the results in their order.
func AskAll[A any](members []control.Node, ask func(*control.Node) A) []A {
	answers := make([]A, len(members))
	var all sync.WaitGroup
	for i := range members {
		all.Go(func() { answers[i] = ask(&members[i]) })
	}
	all.Wait()
	return answers
}
