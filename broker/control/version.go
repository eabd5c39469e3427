package control

import (
	"fmt"
	"math"

	"weida/internal/cluster/feature"
	"weida/internal/varint"
)

// Cluster versions. The cluster version says which log commands, records, snapshots and frames nodes may send to each
// other. A node decodes everything up to MaxClusterVersion, whatever the current cluster version is.
const (
	// FirstClusterVersion is the version of a cluster whose log has no Raise.
	FirstClusterVersion uint32 = 1
	// MaxClusterVersion is the highest cluster version that this build supports.
	MaxClusterVersion uint32 = 9
	// OperationsVersion is the cluster version that clients as resources, backup and recovery need.
	OperationsVersion uint32 = 4
	// DeliveryVersion is the cluster version that headers, delivery policies, delays and tokens need.
	DeliveryVersion uint32 = 5
	// WrittenVersion is the cluster version that replicated queues of durability written and data-loss events need.
	WrittenVersion uint32 = 6
	// MaintenanceVersion is the cluster version that extension blocks, withdrawals and resumed subscriptions need.
	MaintenanceVersion uint32 = 7
)

// raiseCommandVersion is the first byte of a Raise. It is above commandVersion, so that a build of cluster version 1
// reports a command that is too new instead of a malformed one.
const raiseCommandVersion = 3

// Raise raises the cluster version. The control leader proposes it only when every node supports that version, because
// an entry is sent to every node even if it changes nothing.
type Raise struct {
	To uint32
	// New says that this build has founded the cluster, which then repairs itself by default. It needs version 8.
	New bool
}

// ClusterVersion returns the cluster version. It never decreases.
func (s *State) ClusterVersion() uint32 { return max(s.clusterVersion, FirstClusterVersion) }

// raise applies a Raise. A version that is not above the current one changes nothing.
func (s *State) raise(c *Raise) Result {
	if c.To <= s.ClusterVersion() {
		return Result{}
	}
	s.fromVersion7 = s.fromVersion7 || s.clusterVersion == MaintenanceVersion
	if c.New && s.ClusterVersion() == FirstClusterVersion {
		s.policy.RepairAfter = repairAfterDefault
	}
	s.clusterVersion = c.To
	return Result{Changed: true}
}

func (c *Raise) append(b []byte) []byte {
	if b = varint.Append(append(b, raiseCommandVersion, numberRaise), uint64(c.To)); c.New {
		b = append(b, 1)
	}
	return b
}

// decodeRaise decodes a command of raiseCommandVersion, without its first byte.
func decodeRaise(b []byte) (Command, error) {
	d := newDecoder(b)
	if n := d.Byte(); n != numberRaise {
		d.Fail(fmt.Sprintf("unknown number %d", n))
	}
	c := Command{Raise: &Raise{To: d.clusterVersion()}}
	if len(d.Rest) > 0 && c.Raise.To >= feature.Placement {
		if c.Raise.New = d.Bool(); !c.Raise.New {
			d.Fail("a raise ends with a default")
		}
	}
	if err := d.End(); err != nil {
		return Command{}, fmt.Errorf("control: command: %w", err)
	}
	return c, nil
}

// clusterVersion decodes a raised cluster version that this build supports.
func (d *decoder) clusterVersion() uint32 {
	v := uint32(min(d.Uint(), math.MaxUint32))
	if v <= FirstClusterVersion || v > MaxClusterVersion {
		d.Fail(fmt.Sprintf("cluster version %d, this build raises to at most %d", v, MaxClusterVersion))
	}
	return v
}
