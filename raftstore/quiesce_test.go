package raftstore

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"weida/fsync/memfs"
	"weida/raftstore/internal/codec"
)

// quiescentCluster returns a group of three that is quiescent on all nodes.
func quiescentCluster(t *testing.T, seed uint64) (c *cluster, lead *node) {
	c, lead = threeNodes(t, seed)
	lead.kvs[1].must(put("k", "body"))
	c.settle()
	c.tick(40)
	for _, n := range c.nodes {
		if !c.replication(n).Quiesced || n.kvs[1].lastI != lead.kvs[1].lastI {
			t.Fatalf("node %d is not quiescent: %+v, applied %d", n.id, c.replication(n), n.kvs[1].lastI)
		}
	}
	return c, lead
}

// withDeadline counts the groups of a host that wait for a tick.
func withDeadline(h *Host) (n int) {
	for _, s := range h.shards {
		for _, slot := range s.timers.slots {
			n += len(slot)
		}
	}
	return n
}

// isNodeBeat reports whether a packet is a node's beat without any heartbeat of a group.
func isNodeBeat(p *packet) bool {
	groups := 0
	_, err := codec.ParseBeats(p.data, func(GroupID, *raftpb.Message) { groups++ })
	return p.kind == "beat" && err == nil && groups == 0
}

// isQuiesce reports whether a packet holds just a quiesce frame.
func isQuiesce(p *packet) bool {
	return p.kind == "raft" && len(p.frames) == 1 && withoutHistory(p.frames[0])[0] == codec.QuiesceFrame
}

// An idle group is not ticked and sends nothing, however many groups there are.
func TestQuiesce(t *testing.T) {
	c := newCluster(t, 3, 31)
	const groups = 20
	for g := range GroupID(groups) {
		c.openAll(g+1, 3)
	}
	for g := range GroupID(groups) {
		c.leader(g + 1)
	}
	c.tick(60)
	for _, n := range c.nodes {
		if timed := withDeadline(n.host); timed > 0 {
			t.Errorf("node %d ticks %d groups", n.id, timed)
		}
	}
	c.drop = func(p *packet) bool {
		if !isNodeBeat(p) {
			t.Errorf("node %d says %s to node %d", p.from, p.kind, p.to)
		}
		return false
	}
	for range 50 {
		for c.tickAll(); len(c.net) > 0; {
			c.deliver(0)
		}
		for _, n := range c.nodes {
			if n.host.Step() {
				t.Fatalf("node %d works", n.id)
			}
		}
	}
}

// A proposal wakes a quiescent group.
func TestProposalWakesGroup(t *testing.T) {
	c, lead := quiescentCluster(t, 32)
	tag := lead.kvs[1].must(put("again", "x"))
	c.settle()
	if now := lead.kvs[1].now(); now.HeldBy(lead.kvs[1].appended(tag)) != 3 {
		t.Errorf("marks %+v", now)
	}
	c.tick(40)
	c.same(1, true)
	if !c.replication(lead).Quiesced {
		t.Error("it is not quiescent again")
	}
}

// A group that is quiescent on all nodes elects another leader within one election timeout of its leader's death.
func TestQuiescentLeaderDies(t *testing.T) {
	for _, power := range []bool{false, true} {
		c, lead := quiescentCluster(t, 33)
		c.crash(lead, power, memfs.KeepNone)
		ticks := 0
		for ; c.leads(1) == nil && ticks < 15; ticks++ {
			c.tick(1)
		}
		if next := c.leads(1); next == nil || next == lead {
			t.Fatalf("nobody leads after %d ticks", ticks)
		}
		c.start(lead)
		c.open(lead, 1, nil)
		c.tick(60)
		c.same(1, true)
		for _, n := range c.nodes {
			if !c.replication(n).Quiesced {
				t.Errorf("node %d is not quiescent again", n.id)
			}
		}
	}
}

// A quiescent leader's node restarts before the others notice that it was down. They elect a leader again.
func TestQuiescentLeaderRestarts(t *testing.T) {
	c, lead := quiescentCluster(t, 34)
	lead.disk.Kill()
	clear(lead.kvs)
	c.start(lead) // the others see only the new incarnation
	ticks := 0
	for ; c.leads(1) == nil && ticks < 15; ticks++ {
		c.tick(1)
	}
	if c.leads(1) == nil {
		t.Fatalf("nobody leads after %d ticks", ticks)
	}
}

// A quiesce frame that arrives after the group has woken is ignored. A follower that obeyed it would not notice that
// its leader has stepped down.
func TestLateQuiesceFrame(t *testing.T) {
	c, lead := threeNodes(t, 35)
	var late []packet
	c.drop = func(p *packet) bool {
		if isQuiesce(p) {
			late = append(late, *p)
			return true
		}
		return false
	}
	lead.kvs[1].must(note("before"))
	c.until("both frames are held back", func() bool { return len(late) == 2 })
	c.drop = nil
	lead.kvs[1].must(note("work"))
	c.settle()
	c.net = append(c.net, late...)
	c.settle()
	for _, n := range c.rest(lead) {
		if c.replication(n).Quiesced {
			t.Errorf("node %d has obeyed the frame", n.id)
		}
	}
}

// A member that is down does not keep the others awake. When it is back, it catches up and all quiesce.
func TestQuiesceWithMemberDown(t *testing.T) {
	c, lead := quiescentCluster(t, 36)
	gone := c.rest(lead)[0]
	c.crash(gone, false, 0)
	lead.kvs[1].must(note("missed"))
	c.settle()
	c.tick(60)
	if !c.replication(lead).Quiesced {
		t.Error("the leader is not quiescent")
	}
	c.start(gone)
	c.open(gone, 1, nil)
	c.tick(60)
	c.same(1, true)
	if !c.replication(lead).Quiesced || !c.replication(gone).Quiesced {
		t.Error("they are not quiescent together")
	}
}

// The HeardTicks and CaughtUpTicks of a member that is down keep growing while the group is quiescent, even if it had
// the whole log. Those of a member that is up stay 0.
func TestProgressAgesWhileQuiescent(t *testing.T) {
	c, lead := quiescentCluster(t, 38)
	gone := c.rest(lead)[0]
	rows := func() (away, there Progress) {
		for _, p := range c.replication(lead).Progress {
			switch p.Node {
			case gone.id:
				away = p
			case lead.id:
			default:
				there = p
			}
		}
		return away, there
	}
	lead.kvs[1].must(note("keeps the group awake"))
	c.settle()
	c.crash(gone, false, 0)
	c.settle()
	c.tick(1)
	if away, _ := rows(); c.replication(lead).Quiesced || away.HeardTicks != 1 || away.CaughtUpTicks != 1 {
		t.Errorf("it had everything and is silent, in a group that is awake: %+v", away)
	}
	for _, what := range []string{"had everything", "missed something"} {
		c.tick(60)
		if !c.replication(lead).Quiesced {
			t.Fatalf("%s: the leader is not quiescent", what)
		}
		before, _ := rows()
		c.tick(100)
		away, there := rows()
		if away.HeardTicks-before.HeardTicks != 100 || away.CaughtUpTicks-before.CaughtUpTicks != 100 ||
			before.HeardTicks < 50 {
			t.Errorf("%s: silent for %d ticks, then for %d; at the end of the log %d and %d ticks ago", what,
				before.HeardTicks, away.HeardTicks, before.CaughtUpTicks, away.CaughtUpTicks)
		}
		if there.HeardTicks != 0 || there.CaughtUpTicks != 0 {
			t.Errorf("%s: who is up is said to be silent: %+v", what, there)
		}
		lead.kvs[1].must(note("missed"))
		c.settle()
	}
	c.start(gone)
	c.open(gone, 1, nil)
	c.tick(60)
	if away, _ := rows(); away.HeardTicks != 0 || away.CaughtUpTicks != 0 {
		t.Errorf("it is back, and said to be silent: %+v", away)
	}
}

// A follower whose quiesce frame is lost asks for another, and keeps its leader meanwhile.
func TestLostQuiesceFrame(t *testing.T) {
	c, lead := quiescentCluster(t, 39)
	lead.kvs[1].must(note("work"))
	c.settle()
	c.drop = isQuiesce
	c.tick(quiesceTicks)
	c.drop = nil
	for range ElectionTicksDefault + 2 {
		c.tick(1)
		for _, n := range c.nodes {
			if n.kvs[1].leader.Node != lead.id {
				t.Fatalf("node %d has lost its leader", n.id)
			}
		}
	}
	c.same(1, true)
	for _, n := range c.nodes {
		if !c.replication(n).Quiesced {
			t.Errorf("node %d is not quiescent", n.id)
		}
	}
}

// A member that is up and has missed the last append keeps its leader working until it has that entry.
func TestLaggingMemberKeepsTheLeaderWorking(t *testing.T) {
	c, lead := quiescentCluster(t, 40)
	c.drop = func(p *packet) bool { return p.to == c.rest(lead)[0].id && p.kind != "beat" }
	lead.kvs[1].must(note("missed"))
	c.settle()
	c.tick(2 * quiesceTicks)
	c.drop = nil
	c.tick(ElectionTicksDefault)
	c.same(1, true)
}

// The group quiesces after every message and stays so, whatever the configured times.
func TestQuiesceWithOtherTimeouts(t *testing.T) {
	for _, ticks := range [][2]int{{3, 1}, {6, 2}, {30, 10}, {100, 1}} {
		c := newClusterWith(t, 3, 41, HostOptions{Shards: 1, ElectionTicks: ticks[0], HeartbeatTicks: ticks[1]})
		c.openAll(1, 3)
		lead := c.leader(1)
		c.tick(3 * ticks[0])
		lead.kvs[1].must(note("work"))
		c.settle()
		c.tick(quiesceTicks)
		for range 3 * ticks[0] {
			for _, n := range c.nodes {
				if rep := c.replication(n); !rep.Quiesced || rep.Leader.Node != lead.id {
					t.Fatalf("%v: node %d: %+v", ticks, n.id, rep)
				}
			}
			c.tick(1)
		}
	}
}
