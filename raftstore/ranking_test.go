package raftstore

import "testing"

// downNodes is a nodeView of sound disks in which all other nodes are up.
type downNodes map[NodeID]bool

func (downNodes) opening(NodeID) bool { return false }

func (d downNodes) epochOf(n NodeID) (uint64, bool) { return 1, !d[n] }
func (downNodes) DiskOf(NodeID) DiskState           { return 0 }

// The survivors of a leader agree on one order, and each is first for an equal share of the groups.
func TestRankingSpreadsGroups(t *testing.T) {
	const groups = 4000
	conf, first := newConfig(1, members(5)), map[NodeID]int{}
	for g := range GroupID(groups) {
		ranks := 0
		for _, m := range conf.members[1:] {
			k := ranking{
				group: 3 * g, members: &membership{self: m.Replica, node: m.Node, conf: conf}, nodes: downNodes{1: true},
			}
			turn := k.turn()
			if ranks |= 1 << turn.rank; turn.rank == 0 && turn.quorum {
				first[m.Node]++
			}
		}
		if ranks != 0b1111 {
			t.Fatalf("group %d has the ranks %b", g, ranks)
		}
	}
	for id, n := range first {
		if n < groups/4*9/10 || n > groups/4*11/10 {
			t.Errorf("node %d is first in %d groups", id, n)
		}
	}
}

func (d downNodes) observedDisk(n NodeID) DiskState { return d.DiskOf(n) }
