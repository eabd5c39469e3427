package raftstore

import (
	"fmt"
	"testing"

	"weida/fsync/memfs"
	"weida/wal"
)

// A member that keeps up under constant load counts as caught up, although an append is always in flight to it.
// Otherwise it could never be promoted or become leader.
func TestCaughtUpUnderLoad(t *testing.T) {
	c, lead := threeNodes(t, 71)
	m := lead.kvs[1]
	for i := range 60 {
		c.tickAll()
		m.must(note(fmt.Sprint(i)))
		c.pump(func(n *node) bool { return n == lead })
		for _, p := range m.group.Status().Replication.Progress {
			if p.Replica != replicaOn(lead.id) && p.Match >= m.group.Status().Marks.Written {
				t.Fatalf("replica %d is at the end of the log: nothing is on its way", p.Replica)
			}
		}
		for _, n := range c.rest(lead) {
			n.fl.Step()
		}
	}
	for _, p := range m.group.Status().Replication.Progress {
		if p.Replica != replicaOn(lead.id) && (p.CaughtUpTicks < 0 || p.CaughtUpTicks > 3) {
			t.Errorf("replica %d was last caught up %d ticks ago", p.Replica, p.CaughtUpTicks)
		}
	}
	c.settle()
	c.tick(4)
	c.same(1, true)
}

// A discarded replica is replaced on its own node. The new one joins as a learner while the old one is still a voter,
// and one change swaps them. Two voters on one node are refused, and a node counts once in the evidence.
func TestReplacedOnItsNode(t *testing.T) {
	c := newCluster(t, 3, 31)
	c.openAll(1, 3)
	lead := c.leader(1)
	tag := lead.kvs[1].must(put("k", "body"))
	c.settle()
	c.tick(4)
	if now := lead.kvs[1].now(); now.HeldBy(lead.kvs[1].appended(tag)) != 3 {
		t.Fatalf("%+v", now)
	}
	victim := c.rest(lead)[0]
	old, fresh := replicaOn(victim.id), ReplicaID(99)
	victim.kvs[1].group.Stop()
	if err := victim.store.SetAside(wal.Aside{Group: 1, Replica: uint64(old)}); err != nil {
		t.Fatal(err)
	}
	m := newKV(t, "in its place")
	m.replica, m.name = true, "in its place"
	_, err := victim.host.OpenReplica(1, m, ReplicaOptions{Self: fresh, Genesis: &Genesis{Term: 1, Index: 1}})
	if err != nil {
		t.Fatal(err)
	}
	victim.kvs[1] = m
	twice := append(members(3), Member{Replica: fresh, Node: victim.id})
	if err := lead.kvs[1].group.Reconfigure(Change{Members: twice}); err == nil {
		t.Error("two voters on one node are taken")
	}
	twice[3].Learner = true
	c.reconfigure(lead, twice)
	c.tick(40)
	tag = lead.kvs[1].must(put("k", "body of two"))
	c.settle()
	c.tick(4)
	if now := lead.kvs[1].now(); now.HeldBy(lead.kvs[1].appended(tag)) != 2 {
		t.Errorf("one learns, and what lies aside holds nothing new: %+v", now)
	}
	list := members(3)
	for i := range list {
		if list[i].Replica == old {
			list[i].Replica = fresh
		}
	}
	c.reconfigure(lead, list)
	c.settle()
	c.tick(40)
	tag = lead.kvs[1].must(put("k", "body of three"))
	c.settle()
	if now := lead.kvs[1].now(); now.HeldBy(lead.kvs[1].appended(tag)) != 3 {
		t.Errorf("%+v", now)
	}
	c.crash(lead, true, memfs.KeepNone)
	next := c.leader(1)
	next.kvs[1].must(note("without the first"))
	c.settle()
	c.start(lead)
	c.open(lead, 1, nil)
	c.tick(10)
	c.same(1, true)
}
