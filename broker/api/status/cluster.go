package status

import (
	"fmt"
	"math"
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

// Status computes the health of the whole cluster, and lists all groups.
func (c *Cluster) Status() ClusterStatus { return c.BriefStatus(math.MaxInt) }

// BriefStatus is Status with at most so many of the dormant queues that are in the same state. most is at least 1.
func (c *Cluster) BriefStatus(most int) ClusterStatus {
	return c.census().status(func(*GroupState) int { return most })
}

// status lists as many of the queues that are like a group as most returns for that group.
func (c *census) status(most func(*GroupState) int) ClusterStatus {
	s := ClusterStatus{
		InSync: true, ResourceVersion: c.Registry.Version, Counts: make(map[GroupHealth]int), Nodes: []Member{},
		ClusterVersion: c.clusterVersion(), Notices: c.notices(), Placement: PlacementOf(&c.Registry),
	}
	for _, x := range healths {
		s.Counts[x] = 0
	}
	for _, v := range c.views {
		g := c.fullState(v)
		s.Counts[g.Health] += 1 + len(v.alike)
		s.InSync = s.InSync && (g.Health == Healthy || v.unplaceable() || c.exempts(v))
		listed := v.alike[:min(len(v.alike), most(&g)-1)]
		g.Unlisted = len(v.alike) - len(listed)
		s.Groups = append(slices.Grow(s.Groups, 1+len(listed)), g)
		for _, at := range listed {
			s.Groups = append(s.Groups, c.fullState(c.viewAt(at)))
		}
	}
	slices.SortFunc(s.Groups, worstFirst)
	for _, n := range c.Registry.Nodes {
		m := Member{Node: ShownNode(n), Live: c.live(n.Number())}
		s.Nodes = append(s.Nodes, m)
		what, _ := m.Live.Disk.problem()
		s.InSync = s.InSync && m.Live.Reached && what == ""
	}
	s.Healthy = s.InSync && !slices.ContainsFunc(s.Notices, func(n Notice) bool { return n.Unhealthy })
	return s
}

// GroupCount returns the number of groups, including those that Groups leaves out.
func GroupCount(s *ClusterStatus) int {
	return lists.Sum(s.Groups, func(g GroupState) int { return 1 + g.Unlisted })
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
