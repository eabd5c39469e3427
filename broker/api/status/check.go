package status

import (
	"fmt"
	"slices"
	"strings"

	"weida/broker/wire"
	"weida/internal/lists"
)

// Verdict is the result of a check.
type Verdict struct {
	Check    string    `json:"check"` // the name of the check
	OK       bool      `json:"ok"`
	Findings []Finding `json:"findings"` // why it failed; empty if OK
	// Pauses are the one-replica queues that the node owns. They are unavailable while it is stopped, but have no majority
	// to lose, so they are not findings. A pool is listed as pool/NAME.
	Pauses []string `json:"pauses"`
}

// Finding is one group that fails a check.
type Finding struct {
	Group  string `json:"group"`
	Why    string `json:"why"`
	Needed string `json:"needed"` // what would make it pass
}

// Checks of a cluster.
const (
	CheckCanStop         = "can-stop"
	CheckCanStopZone     = "can-stop-zone"
	CheckLeaderless      = "leaderless"
	CheckUnderReplicated = "under-replicated"
)

// check applies a rule to all groups but those that fail no check.
func (c *Cluster) check(name string, rule func(*Verdict, *view)) Verdict {
	v := Verdict{Check: name, Findings: []Finding{}, Pauses: []string{}}
	c.census().visit(func(g *view) bool {
		before := len(v.Findings) + len(v.Pauses)
		if !c.exempts(g) {
			rule(&v, g)
		}
		return len(v.Findings)+len(v.Pauses) > before
	})
	slices.SortStableFunc(v.Findings, func(a, b Finding) int { return strings.Compare(a.Group, b.Group) })
	slices.Sort(v.Pauses)
	v.OK = len(v.Findings) == 0
	return v
}

func (v *Verdict) find(group, needed, why string, args ...any) {
	v.Findings = append(v.Findings, Finding{group, fmt.Sprintf(why, args...), needed})
}

// CanStop checks whether every group keeps a majority of its committed voters while a node is stopped. Doubt fails the
// check: a group is a finding if its members are changing or its leader did not answer. So is another node that has
// not read all its dormant logs, and a link that passes through the node.
func (c *Cluster) CanStop(node uint64) Verdict { return c.canStop([]uint64{node}, "the node") }

// canStop is CanStop for nodes that stop together. what names them in a finding.
func (c *Cluster) canStop(nodes []uint64, what string) Verdict {
	v := c.check(CheckCanStop, func(v *Verdict, g *view) { c.canLose(v, g, nodes, what) })
	for i := range c.Facts {
		if f := &c.Facts[i]; f.Unchecked > 0 && !slices.Contains(nodes, f.Node) {
			v.find("dormant queues", "wait a few minutes", "%s has yet to read the logs of %d since its start",
				c.nameOf(f), f.Unchecked)
		}
	}
	c.findTunnelsThrough(&v, nodes)
	v.OK = len(v.Findings) == 0
	return v
}

func (c *Cluster) canLose(v *Verdict, g *view, nodes []uint64, what string) {
	stops := func(node uint64) bool { return slices.Contains(nodes, node) }
	member := func(m Replica) bool { return stops(m.Node) }
	if g.leader == nil {
		if o := g.owner(); o != nil { // a single replica has no majority to lose
			if !c.ownedElsewhere(g, stops) {
				v.Pauses = append(v.Pauses, g.queue.ListedName())
			}
			return
		}
		s := c.state(g)
		if slices.ContainsFunc(s.CommittedVoters, stops) || len(s.CommittedVoters) == 0 && s.Health != Changing &&
			!c.ownedElsewhere(g, stops) {
			v.find(g.name, "a leader that answers", "it is unknown whether the group needs %s: %s", what, s.Why)
		}
		return
	}
	r := g.leader.Replication
	if r == nil {
		if stops(g.node.Node) && g.queue != nil {
			v.Pauses = append(v.Pauses, g.queue.ListedName())
		}
		return
	}
	if !slices.ContainsFunc(r.CommittedMembers, member) && !slices.ContainsFunc(r.CurrentMembers, member) {
		return
	}
	if changing(r) {
		v.find(g.name, "wait until the change is done", "a change of its members is under way: committed voters are %v, "+
			"current ones %v", c.names(voterNodes(r.CommittedMembers)), c.names(voterNodes(r.CurrentMembers)))
		return
	}
	voters := voterNodes(r.CommittedMembers)
	if !slices.ContainsFunc(voters, stops) {
		return // a learner does not count toward the majority
	}
	left := lists.Count(r.Followers, func(f Follower) bool { return !f.Learner && !stops(f.Node) && c.inStep(g, f) })
	if need := len(voters)/2 + 1; left < need {
		v.find(g.name, fmt.Sprintf("%d more voters in sync", need-left),
			"without %s %d of its %d committed voters are in sync, a majority is %d", what, left, len(voters), need)
	}
}

// ownedElsewhere reports whether a queue with one replica is known not to be on a node that stops.
func (c *Cluster) ownedElsewhere(g *view, stops func(node uint64) bool) bool {
	if g.queue == nil || len(g.queue.Status.Placement) == 0 {
		return g.queue != nil
	}
	for _, p := range g.queue.Status.Placement {
		for _, m := range c.Registry.Nodes {
			if m.Spec.Fingerprint == p.Node && stops(m.Metadata.UID) {
				return false
			}
		}
	}
	return true
}

// Leaderless finds the groups for which no node reports a leader.
func (c *Cluster) Leaderless() Verdict {
	return c.check(CheckLeaderless, func(v *Verdict, g *view) {
		if g.leader != nil || g.unplaceable() {
			return
		}
		if s := c.state(g); s.Health != Changing {
			v.find(g.name, s.Remedy, "%s", s.Why)
		}
	})
}

// UnderReplicated finds the groups that have fewer voters in sync than are wanted.
func (c *Cluster) UnderReplicated() Verdict {
	return c.check(CheckUnderReplicated, func(v *Verdict, g *view) {
		s := c.state(g)
		if s.InStep < s.Factor && !g.unplaceable() {
			why := fmt.Sprintf("%d of %d voters are in sync", s.InStep, s.Factor)
			switch {
			case strings.HasPrefix(s.Why, why):
				why = s.Why
			case s.Why == "":
				why += ": its members are being changed"
			default:
				why += ": " + s.Why
			}
			v.find(g.name, s.Remedy, "%s", why)
		}
	})
}

// CanStopNamed is Cluster.CanStop for the node with a name or fingerprint.
func CanStopNamed(c *Cluster, name string) (Verdict, error) {
	n := c.nodeNamed(name)
	if n == nil {
		return Verdict{}, noSuchNode(name)
	}
	v := c.CanStop(n.Number())
	v.Check += " " + n.Metadata.Name
	return v, nil
}

// CanStopZone is Cluster.CanStop for all nodes of a zone at once.
func CanStopZone(c *Cluster, zone string) (Verdict, error) {
	var nodes []uint64
	for i := range c.Registry.Nodes {
		if n := &c.Registry.Nodes[i]; n.Status.Zone == zone {
			nodes = append(nodes, n.Number())
		}
	}
	if len(nodes) == 0 {
		return Verdict{}, refuse(wire.NoSuchResource, "No node is in the zone %q", Clip(zone))
	}
	v := c.canStop(nodes, "the zone")
	v.Check += " zone " + zone
	return v, nil
}
