package status

import (
	"fmt"
	"slices"

	"weida/broker/control"
	"weida/internal/lists"
)

// Cluster is a snapshot of all groups: this node's registry, and the facts that the nodes reported. Its methods only
// compute; they send no requests.
type Cluster struct {
	Now      int64 // milliseconds since 1970
	Registry Registry
	Facts    []Facts
}

// ClusterStatus is the answer of GET /v1/cluster: the groups, the worst first.
type ClusterStatus struct {
	Healthy         bool                `json:"healthy"`
	InSync          bool                `json:"inSync"` // healthy, apart from connectors
	ResourceVersion uint64              `json:"resourceVersion"`
	Counts          map[GroupHealth]int `json:"counts"` // of groups
	Nodes           []Member            `json:"nodes"`
	Groups          []GroupState        `json:"groups"`
	ClusterVersion  ClusterVersion      `json:"clusterVersion"`
	Notices         []Notice            `json:"notices"`
	Placement       Placement           `json:"placement,omitzero"`
}

// Status computes the health of the whole cluster.
func (c *Cluster) Status() ClusterStatus {
	s := ClusterStatus{
		InSync: true, ResourceVersion: c.Registry.Version, Counts: make(map[GroupHealth]int), Nodes: []Member{},
		Groups: c.Groups(), ClusterVersion: c.clusterVersion(), Notices: c.notices(), Placement: PlacementOf(&c.Registry),
	}
	for _, x := range healths {
		s.Counts[x] = 0
	}
	ignored := make(map[uint64]bool)
	for i := range c.Registry.Queues {
		v := c.queueView(&c.Registry.Queues[i])
		ignored[v.id] = v.unplaceable() || c.exempts(v)
	}
	for i := range s.Groups {
		g := &s.Groups[i]
		s.Counts[g.Health]++
		s.InSync = s.InSync && (g.Health == Healthy || ignored[g.ID])
	}
	for _, n := range c.Registry.Nodes {
		m := Member{Node: ShownNode(n), Live: c.live(n.Number())}
		s.Nodes = append(s.Nodes, m)
		what, _ := m.Live.Disk.problem()
		s.InSync = s.InSync && m.Live.Reached && what == ""
	}
	s.Healthy = s.InSync && !slices.ContainsFunc(s.Notices, func(n Notice) bool { return n.Unhealthy })
	return s
}

// live returns the live state of a node.
func (c *Cluster) live(number uint64) *MemberLive {
	f := c.factsOf(number)
	if f == nil {
		return &MemberLive{Why: "nobody asked it"}
	}
	l := &MemberLive{Reached: f.Why == "", Why: f.Why, Disk: f.Disk, Unopened: f.Unopened, Build: f.Build}
	l.Memory, l.Process = f.Memory, f.Process
	// A replica counts while it is placed on the node or open there. It is closed during a restart, and while an owner
	// becomes a group for a move.
	exclusive, replicas := make(map[uint64]bool), make(map[uint64]bool)
	here := func(r control.Replica) bool { return r.Number == number }
	for i := range c.Registry.Queues {
		if q := &c.Registry.Queues[i]; q.Spec.IsExclusive() {
			exclusive[q.Metadata.UID] = true
		} else if l.Reached && slices.ContainsFunc(q.Status.Placement, here) {
			replicas[q.Metadata.UID] = true
		}
	}
	for i := range f.Groups {
		if exclusive[f.Groups[i].ID] {
			continue // a drain does not move it
		}
		if f.Groups[i].ID != ControlID {
			replicas[f.Groups[i].ID] = true
		}
		if r := f.Groups[i].Role; r == RoleLeader || r == RoleOwner {
			l.Leads++
		}
	}
	l.Replicas = len(replicas)
	return l
}

func (c *Cluster) factsOf(node uint64) *Facts {
	return lists.Find(c.Facts, func(f *Facts) bool { return f.Node == node })
}

// answers reports whether a node answered this request.
func (c *Cluster) answers(node uint64) bool {
	f := c.factsOf(node)
	return f != nil && f.Why == ""
}

// away reports whether the node with that fingerprint did not answer.
func (c *Cluster) away(fingerprint string) bool {
	n := c.nodeNamed(fingerprint)
	return n != nil && !c.answers(n.Number())
}

// nodeNamed is the node of that name or fingerprint, nil if there is none.
func (c *Cluster) nodeNamed(name string) *control.Node {
	return lists.Find(c.Registry.Nodes, func(n *control.Node) bool {
		return n.Metadata.Name == name || n.Spec.Fingerprint == name
	})
}

func (c *Cluster) nameOf(f *Facts) string {
	if f.Name != "" {
		return f.Name
	}
	return c.nameOfNode(f.Node)
}

func (c *Cluster) nameOfNode(number uint64) string {
	if n := lists.Find(c.Registry.Nodes, func(n *control.Node) bool { return n.Metadata.UID == number }); n != nil {
		return n.Metadata.Name
	}
	return fmt.Sprintf("node %d", number)
}

// nameOfKey is the name of the node with that fingerprint, or the fingerprint.
func (c *Cluster) nameOfKey(fingerprint string) string {
	n := lists.Find(c.Registry.Nodes, func(n *control.Node) bool { return n.Spec.Fingerprint == fingerprint })
	if n != nil {
		return n.Metadata.Name
	}
	return fingerprint
}

func (c *Cluster) names(nodes []uint64) []string {
	return lists.Map(nodes, c.nameOfNode)
}
