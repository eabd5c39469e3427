package raftstore

import "testing"

// The first election of a new group is not begun again while its votes wait for disks, as they do when a thousand
// groups are made at once.
func TestFirstElectionWaitsForDisks(t *testing.T) {
	c := newCluster(t, 3, 1)
	c.openAll(1, 3)
	first := c.node(1)
	for range 4 * founderRetryTicks {
		c.pump(func(n *node) bool { return n == first })
		c.tickAll()
	}
	if lead, want := c.leader(1), genesis(3).Term+1; lead != first || lead.kvs[1].term != want {
		t.Errorf("node %d leads in term %d, want the first in term %d", lead.id, lead.kvs[1].term, want)
	}
}
