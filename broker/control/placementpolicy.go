package control

import (
	"fmt"
	"slices"
	"time"

	"weida/broker/control/feature"
	"weida/internal/varint"
)

// This file holds what the registry stores for zones, repairs and rebalances. All of it needs feature.Placement.

// PlacementPolicy says when replicas move without a change of their queue.
type PlacementPolicy struct {
	// RepairAfter is how long a node must be unreachable before its replicas are replaced. 0 is never.
	RepairAfter Duration
	Rebalancing bool
}

const (
	repairAfterDefault = Duration(15 * time.Minute)
	repairAfterMin     = Duration(10 * time.Second)
)

// PlacementPolicy returns the cluster's policy.
func (s *State) PlacementPolicy() PlacementPolicy { return s.placements.policy }

// SetPlacement changes the fields of the PlacementPolicy that are not nil.
type SetPlacement struct {
	RepairAfter *Duration
	Rebalancing *bool
}

const numberSetPlacement = 34

// Check returns why the command must not be proposed at a cluster version, or nil.
func (c *SetPlacement) Check(clusterVersion uint32) *Error {
	switch d := c.RepairAfter; {
	case d != nil && *d != 0 && *d < repairAfterMin:
		return invalid(KindCluster, "", "repairAfter", "repairAfter is %v; it must be off, or at least %v, and longer "+
			"than a node takes to restart", time.Duration(*d), time.Duration(repairAfterMin))
	case clusterVersion < feature.Placement:
		return &Error{Reason: Unsafe, Kind: KindCluster, Message: fmt.Sprintf("repairs and rebalances need cluster "+
			"version %d, and the cluster is at version %d; start every member with this build", feature.Placement,
			clusterVersion)}
	}
	return nil
}

func (t *placementTable) setPolicy(c *SetPlacement, clusterVersion uint32) Result {
	if err := c.Check(clusterVersion); err != nil {
		return Result{Err: err}
	}
	was := t.policy
	if c.RepairAfter != nil {
		t.policy.RepairAfter = *c.RepairAfter
	}
	if c.Rebalancing != nil {
		t.policy.Rebalancing = *c.Rebalancing
	}
	if t.policy.Rebalancing && !was.Rebalancing {
		t.chosenLeaders = nil
	}
	return Result{Changed: t.policy != was}
}

func (c *SetPlacement) append(b []byte) []byte {
	if b = varint.AppendBool(append(b, numberSetPlacement), c.RepairAfter != nil); c.RepairAfter != nil {
		b = varint.Append(b, uint64(*c.RepairAfter))
	}
	if b = varint.AppendBool(b, c.Rebalancing != nil); c.Rebalancing != nil {
		b = varint.AppendBool(b, *c.Rebalancing)
	}
	return b
}

func (d *decoder) setPlacement() *SetPlacement {
	c := new(SetPlacement)
	if d.Bool() {
		c.RepairAfter = new(Duration(d.Uint()))
	}
	if d.Bool() {
		c.Rebalancing = new(d.Bool())
	}
	return c
}

func (t *placementTable) writePolicy(add func([]byte)) {
	if t.policy != (PlacementPolicy{}) {
		add(varint.AppendBool(varint.Append(nil, uint64(t.policy.RepairAfter)), t.policy.Rebalancing))
	}
}

func (t *placementTable) readPolicy(d *decoder) {
	if t.policy = (PlacementPolicy{Duration(d.Uint()), d.Bool()}); t.policy == (PlacementPolicy{}) {
		d.Fail("the policy has its default")
	}
}

func (c *Register) writeZone(add func([]byte)) {
	if c.Zone != nil {
		add(appendText(nil, *c.Zone))
	}
}

// MoveReason is why a replica leaves a node that is not draining.
type MoveReason string

// The reasons.
const (
	MoveRepair    MoveReason = "repair"
	MoveRebalance MoveReason = "rebalance"
	// MoveChosenLeader moves no replica: an operator has named the queue's leader. It needs cluster version 9.
	MoveChosenLeader MoveReason = "chosen leader"
)

// moveReasons are in the order of their numbers on disk.
var moveReasons = []MoveReason{"", MoveRepair, MoveRebalance, MoveChosenLeader}

func (r MoveReason) number() byte { return byte(slices.Index(moveReasons, r)) }

func (d *decoder) moveReason(number byte) MoveReason {
	if int(number) >= len(moveReasons) {
		d.Fail("the reason of a move is unknown")
		return ""
	}
	return moveReasons[number]
}

func (c *Place) writeReason(add func([]byte)) {
	if c.Reason != "" {
		add([]byte{c.Reason.number()})
	}
}

func (c *Place) readReason(d *decoder) {
	if c.Reason = d.moveReason(d.Byte()); c.Reason == "" {
		d.Fail("the reason is empty")
	}
}
