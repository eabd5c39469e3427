package status

import (
	"fmt"
	"strings"

	"weida/broker/control"
)

// ReasonPartialHold is the reason of the notice that only some of the upgraded nodes hold the cluster version.
const ReasonPartialHold = "PartialHold"

// ClusterVersion says which formats the nodes use with each other, and what keeps that version from rising.
type ClusterVersion struct {
	Current uint32 `json:"current"`
	Target  uint32 `json:"target"` // the highest version that the answering node supports
	// HeldBackBy are the nodes that hold the version, or are not known to support Target. It is empty once Current has
	// reached Target.
	HeldBackBy []VersionHold `json:"heldBackBy"`
	// LateHolds names the nodes whose hold has no effect, because the version is above it.
	LateHolds []string `json:"lateHolds,omitempty"`
}

// VersionHold is a node that keeps the cluster version from rising.
type VersionHold struct {
	Node string `json:"node"`
	Why  string `json:"why"`
}

// clusterVersion compares the cluster version with the version that each node supports.
func (c *Cluster) clusterVersion() ClusterVersion {
	v := ClusterVersion{
		Current: max(c.Registry.ClusterVersion, control.FirstClusterVersion), Target: control.MaxClusterVersion,
		HeldBackBy: []VersionHold{},
	}
	for i := range c.Registry.Nodes {
		n := &c.Registry.Nodes[i]
		switch f := c.factsOf(n.Number()); {
		case f != nil && f.HoldVersion != 0 && f.HoldVersion < v.Current:
			v.LateHolds = append(v.LateHolds, n.Metadata.Name)
		case v.Current >= v.Target:
		case f == nil || f.Why != "":
			v.HeldBackBy = append(v.HeldBackBy, VersionHold{n.Metadata.Name, "does not answer"})
		case f.MaxClusterVersion < v.Target:
			why := fmt.Sprintf("supports only version %d", max(f.MaxClusterVersion, control.FirstClusterVersion))
			v.HeldBackBy = append(v.HeldBackBy, VersionHold{n.Metadata.Name, why})
		case f.HoldVersion != 0 && f.HoldVersion < v.Target:
			why := fmt.Sprintf("WEIDA_HOLD_VERSION=%d", f.HoldVersion)
			v.HeldBackBy = append(v.HeldBackBy, VersionHold{n.Metadata.Name, why})
		}
	}
	return v
}

// holds sorts the names of the nodes that answer and support the newest version, by whether they hold the present one.
func (c *Cluster) holds() (with, without []string) {
	if c.Registry.ClusterVersion >= control.MaxClusterVersion {
		return nil, nil
	}
	for i := range c.Registry.Nodes {
		n := &c.Registry.Nodes[i]
		switch f := c.factsOf(n.Number()); {
		case f == nil || f.Why != "" || f.MaxClusterVersion < control.MaxClusterVersion:
		case n.Metadata.DeletionTimestamp != 0:
		case f.HoldVersion != 0 && f.HoldVersion < control.MaxClusterVersion:
			with = append(with, n.Metadata.Name)
		default:
			without = append(without, n.Metadata.Name)
		}
	}
	return with, without
}

// holdNotices names the upgraded nodes that lack a hold which others have.
func (c *Cluster) holdNotices() []Notice {
	with, without := c.holds()
	if len(with) == 0 || len(without) == 0 {
		return nil
	}
	return []Notice{{
		Object: ControlName, State: "held", Reason: ReasonPartialHold,
		Message: fmt.Sprintf("WEIDA_HOLD_VERSION is set on %s and not on %s; the version rises for good once no member "+
			"has it, also by a removal or a replacement", strings.Join(with, ", "), strings.Join(without, ", ")),
	}}
}

// checkLastHold refuses to give up the only node that is known to hold the cluster version.
func (c *Cluster) checkLastHold(n *control.Node) error {
	with, _ := c.holds()
	f := c.factsOf(n.Number())
	if len(with) == 0 && f != nil && f.LastHeld && c.Registry.ClusterVersion < control.MaxClusterVersion {
		return unsafe("this node held the cluster at version %d before it went down, and no running node does; needed: "+
			"restart another node with WEIDA_HOLD_VERSION=%[1]d until the removal is done, or replace this one",
			control.MinClusterVersion)
	}
	if len(with) != 1 || with[0] != n.Metadata.Name {
		return nil
	}
	return unsafe("only this node holds the cluster at version %d, and the previous release cannot open a higher one; "+
		"needed: restart another node with WEIDA_HOLD_VERSION=%[1]d, or this one without it", control.MinClusterVersion)
}
