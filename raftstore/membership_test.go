package raftstore

import (
	"slices"
	"testing"
)

func TestMembershipTracksPendingChanges(t *testing.T) {
	ms := membership{self: replicaOn(1), node: 1, conf: newConfig(1, members(1)), recorded: true}
	ms.pending = []pendingConfig{{index: 5, members: members(3)}, {index: 8}}
	if n, ok := ms.nodeOf(replicaOn(3)); !ok || n != 3 || ms.alone() || ms.impliedCommit() != 5 {
		t.Errorf("node %d, alone %v, implied commit %d", n, ms.alone(), ms.impliedCommit())
	}
	if rep := ms.describe(4); len(rep.Committed) != 1 || len(rep.Current) != 3 || rep.Joint {
		t.Errorf("before the commit: %+v", rep)
	}
	if rep := ms.describe(5); len(rep.Committed) != 3 || !rep.Joint {
		t.Errorf("after the commit: %+v", rep)
	}
	if ms.truncated(8); ms.impliedCommit() != 0 || !ms.changing() {
		t.Errorf("one change is left: %+v", ms.pending)
	}
	if ms.truncated(5); ms.changing() || !ms.alone() {
		t.Errorf("no change is left: %+v", ms.pending)
	}
}

// A member may send only from its node, and an unknown replica only from the node on which it was first heard.
func TestMembershipChecksSenders(t *testing.T) {
	ms := membership{self: replicaOn(1), node: 1, conf: newConfig(1, members(3))}
	got := []bool{
		ms.checkSender(replicaOn(2), 2), ms.checkSender(replicaOn(2), 3),
		ms.checkSender(99, 7), ms.checkSender(99, 8), ms.checkAddress(replicaOn(3), replicaOn(2), 2),
	}
	if !slices.Equal(got, []bool{true, false, true, false, false}) {
		t.Errorf("accepted: %v", got)
	}
}
