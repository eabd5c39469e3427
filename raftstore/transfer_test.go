package raftstore

import (
	"fmt"
	"testing"

	"weida/fsync/memfs"
)

// slowTicks runs ticks in which a node's flushes end once per period, and the leader takes one proposal per tick. The
// nodes flush at different ticks. A node with period 0 never flushes.
func (c *cluster) slowTicks(ticks int, period func(*node) int) {
	for i := range ticks {
		if lead := c.leads(1); lead != nil {
			_, _ = lead.kvs[1].propose(note(fmt.Sprint(i))) // refused during a change of leader
		}
		c.tickAll()
		flushed := map[*node]bool{}
		c.pump(func(n *node) bool {
			due := period(n) > 0 && (i+int(n.id))%period(n) == 0 && !flushed[n]
			flushed[n] = true
			return due
		})
	}
}

// Every flush on every node takes longer than an election timeout. No node is a better leader, so the leader stays.
func TestLeaderStaysWhenAllDisksAreSlow(t *testing.T) {
	c, _ := threeNodes(t, 71)
	slow := func(*node) int { return ElectionTicksDefault + 5 }
	c.slowTicks(150, slow) // the nodes learn that all disks are slow
	lead := c.leads(1)
	if lead == nil {
		t.Fatal("no leader")
	}
	before := lead.kvs[1].now()
	c.slowTicks(400, slow)
	if now := lead.kvs[1].now(); now.Term != before.Term || now.Applied <= before.Applied {
		t.Errorf("term %d after %d, applied %d after %d", now.Term, before.Term, now.Applied, before.Applied)
	}

	// A disk that stops altogether is worse than a slow one.
	c.slowTicks(200, func(n *node) int {
		if n == lead {
			return 0
		}
		return slow(n)
	})
	if next := c.leads(1); next == nil || next == lead {
		t.Error("the leader whose flushes never end was not replaced")
	}
}

// A leader with a damaged body transfers to a voter that is up. Raft refuses proposals during a transfer, so a transfer
// to a node that is down would stop the group for an election timeout.
func TestDamagedLeaderTransfersToLiveVoter(t *testing.T) {
	c, lead := threeNodes(t, 72)
	down, live := c.rest(lead)[0], c.rest(lead)[1]
	c.crash(down, false, memfs.KeepAll)
	c.settle()
	c.group(lead, 1).peers.transferToBest(c.group(lead, 1).now)
	c.tick(3)
	if c.leads(1) != live {
		t.Error("the voter that is up does not lead")
	}
}
