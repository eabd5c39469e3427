package raftstore

import "testing"

// A worker can find the disk low in the middle of a leader's round, after the leader has decided not to transfer. The
// leader must then transfer, and not refuse messages that the next leader can take.
func TestDiskTurnsLowInMidRound(t *testing.T) {
	c, lead := threeNodes(t, 61)
	c.publishes(1, "before", 3)
	r, ok := lead.kvs[1].group.(*replica)
	if !ok {
		t.Fatal("the group is not replicated")
	}
	r.transferIfDegraded()
	lead.disk.SetCapacity(lead.disk.Used() + lead.disk.Used()/(2*DiskReserveShare))
	lead.host.disk.poll()
	if !lead.host.disk.isLow() {
		t.Fatal("the disk is not low")
	}
	r.checkFreeSpace()
	if r.noSpaceErr != nil {
		t.Errorf("the leader refuses messages although both followers have space: %v", r.noSpaceErr)
	}
	if n := c.publishes(1, "after", 20); n != 0 {
		t.Errorf("%d messages were refused", n)
	}
	if c.leader(1) == lead {
		t.Error("the node with the low disk still leads")
	}
}
