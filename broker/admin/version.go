package admin

import (
	"fmt"

	"weida/broker/control"
)

// ClusterVersion says which formats the nodes use with each other, and what keeps that version from rising.
type ClusterVersion struct {
	Current uint32 `json:"current"`
	Target  uint32 `json:"target"` // the highest version that the answering node supports
	// HeldBackBy are the nodes that are not known to support Target. It is empty once Current has reached Target.
	HeldBackBy []VersionHold `json:"heldBackBy"`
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
	if v.Current >= v.Target {
		return v
	}
	for i := range c.Registry.Nodes {
		n := &c.Registry.Nodes[i]
		switch f := c.factsOf(n.Number()); {
		case f == nil || f.Why != "":
			v.HeldBackBy = append(v.HeldBackBy, VersionHold{n.Metadata.Name, "does not answer"})
		case f.MaxClusterVersion < v.Target:
			why := fmt.Sprintf("supports only version %d", max(f.MaxClusterVersion, control.FirstClusterVersion))
			v.HeldBackBy = append(v.HeldBackBy, VersionHold{n.Metadata.Name, why})
		}
	}
	return v
}
