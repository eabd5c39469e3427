package raftstore

import (
	"testing"

	"weida/fsync/memfs"
	"weida/wal"
)

// The votes for a new group's first election are written with the logs, and need no write of their own.
func TestFoundersHaveVoted(t *testing.T) {
	c := newCluster(t, 3, 41)
	c.openAll(1, 3)
	lead := c.leader(1)
	if lead != c.node(1) {
		t.Fatalf("node %d leads", lead.id)
	}
	want := wal.HardState{Term: lead.kvs[1].term, Vote: uint64(replicaOn(1))}
	for _, n := range c.rest(lead) {
		if writes := c.group(n, 1).writer.hard.version; writes != 0 {
			t.Errorf("node %d wrote %d hard states", n.id, writes)
		}
		c.crash(n, true, memfs.KeepNone)
		c.start(n)
		c.open(n, 1, nil)
		if got := c.group(n, 1).log.HardState(); got != want {
			t.Errorf("node %d has %+v after a power cut, not %+v", n.id, got, want)
		}
	}
}

// If the first member does not start, the others elect a leader in a later term. The first member follows it when it
// starts.
func TestFirstFounderIsLate(t *testing.T) {
	c := newCluster(t, 3, 42)
	for _, n := range c.nodes[1:] {
		c.open(n, 1, genesis(3))
	}
	lead := c.leader(1)
	if term := lead.kvs[1].term; term <= genesis(3).Term+1 {
		t.Errorf("node %d leads in term %d, whose votes were given", lead.id, term)
	}
	lead.kvs[1].must(put("k", "body"))
	c.open(c.node(1), 1, genesis(3))
	c.tick(40)
	c.same(1, true)
	if c.leads(1) != lead {
		t.Error("the late one took the leadership")
	}
}

// A new group quiesces without waiting for an election timeout, whether or not it had a proposal.
func TestNewGroupQuiescesAtOnce(t *testing.T) {
	for _, used := range []bool{false, true} {
		c := newCluster(t, 3, 43)
		c.unused = true
		c.openAll(1, 3)
		lead := c.leader(1)
		if used {
			lead.kvs[1].must(note("work"))
		}
		c.tick(quiesceTicks + 3)
		for _, n := range c.nodes {
			if !c.replication(n).Quiesced {
				t.Errorf("used: %v; node %d is not quiescent", used, n.id)
			}
		}
		c.crash(lead, true, memfs.KeepNone)
		c.leader(1)
	}
}

// The first election of a new group is not begun again while its votes wait for disks, as they do when a thousand
// groups are made at once.
func TestFirstElectionWaitsForDisks(t *testing.T) {
	c := newCluster(t, 3, 1)
	c.openAll(1, 3)
	first := c.node(1)
	for range 4 * preVoteTicks {
		c.pump(func(n *node) bool { return n == first })
		c.tickAll()
	}
	if lead, want := c.leader(1), genesis(3).Term+1; lead != first || lead.kvs[1].term != want {
		t.Errorf("node %d leads in term %d, want the first in term %d", lead.id, lead.kvs[1].term, want)
	}
}
