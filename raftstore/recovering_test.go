package raftstore

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"weida/fsync/memfs"
	"weida/raftstore/internal/codec"
	"weida/segment"
)

// A copy takes several pulls, and has medium bodies. It needs no tick, because each response causes the next request.
func TestRecoveryCopiesLongLogWithoutPauses(t *testing.T) {
	s := newScenario(t, 3)
	a, b, _ := s.three()
	s.confirm(a, "k")
	s.cutPower(b)
	for i := range 4 {
		medium := put(fmt.Sprint("medium", i), textOf(i, segment.InlineMax+1))
		medium.Medium = true
		if _, err := s.propose(a.kvs[1], medium, note(strings.Repeat("x", codec.MessageBytes/2))); err != nil {
			t.Fatal(err)
		}
		s.settle()
	}
	pulls := 0
	s.hold = func(p *packet) bool {
		for _, f := range p.frames {
			frame, err := codec.ParseRecovery(withoutHistory(f))
			if p.kind == "raft" && err == nil && frame.Kind == codec.RecoveryPull {
				pulls++
			}
		}
		return false
	}
	s.restart(b)
	if s.settle(); s.recovering(b) || pulls < 4 {
		t.Errorf("after %d pulls: %+v", pulls, s.replication(b).Recovering)
	}
	s.finish(0)
	if s.has("k"); b.kvs[1].read("medium3") != textOf(3, segment.InlineMax+1) {
		t.Error("a medium body differs")
	}
}

// The source stops answering in the middle of a copy, and another leader takes over.
func TestRecoveryLeavesSilentSource(t *testing.T) {
	s := newScenario(t, 5)
	a, b, _, _, _ := s.five()
	s.confirm(a, "k0", "k1")
	s.cutPower(b)
	s.hold = func(p *packet) bool { return p.kind == "payload" && p.to == b.id }
	s.restart(b)
	s.await("the copy begins", func() bool { return s.replication(b).Recovering.Source == a.id })
	if p := s.replication(a).Progress[1]; p.CaughtUpTicks >= 0 || p.HeardTicks >= 0 {
		t.Errorf("the leader takes the recovering replica for caught up: %+v", p)
	}
	s.confirm(a, "k2")
	s.pause(a)
	s.hold = func(p *packet) bool { return p.kind == "payload" && p.to == b.id && s.leads(1) == a }
	s.awaitRecovery(b)
	s.finish(0)
	s.has("k0", "k1", "k2")
}

// A replica with a full disk stays recovering without pulling in a loop, and continues when there is space.
func TestRecoveryWaitsForFreeSpace(t *testing.T) {
	s := newScenario(t, 3)
	a, b, _ := s.three()
	s.confirm(a, "k")
	s.cutPower(b)
	for i := range 12 {
		if _, err := s.propose(a.kvs[1], put(fmt.Sprint("fill", i), textOf(i, 60_000))); err != nil {
			t.Fatal(err)
		}
		s.settle()
	}
	s.restart(b)
	b.disk.SetCapacity(1)
	if s.run(2 * pullTicks); !s.recovering(b) {
		t.Fatal("the copy fits on a full disk")
	}
	b.disk.SetCapacity(0)
	s.awaitRecovery(b)
	s.finish(0)
	s.has("k")
}

// Only the voters that a change has made learners know that the change has ended. They recover only from a leader, so
// they have to tell the candidates, which would otherwise need their votes.
func TestFormerVotersAloneKnowEndOfChange(t *testing.T) {
	s := newScenarioWith(t, 3, 2, HostOptions{FlushTicks: never, ParkTicks: never})
	a, b, c, d, e := s.five()
	list := members(5)
	list[1].Learner, list[2].Learner = true, true
	leave := s.group(a, 1).log.Last().Index + 2
	s.lose = func(_, to *node, m *raftpb.Message) bool {
		return (to == d || to == e) && Index(m.GetCommit()) >= leave
	}
	s.reconfigure(a, list)
	s.stepUntil(never, func() bool { return s.group(a, 1).raft.commit >= leave })
	// The leader's disk does nothing more, while its messages arrive.
	ended := func(nd *node) bool { return s.group(nd, 1).last.Index >= leave }
	s.pump(func(nd *node) bool { return nd != a })
	if !ended(b) || !ended(c) {
		t.Fatalf("the former voters have not seen the end: %+v", s.replication(b))
	}
	s.cutPower(a, d, e)
	s.down(b, true, memfs.KeepAll)
	s.down(c, true, memfs.KeepAll)
	s.lose = nil
	s.restart(s.nodes...)
	if slices.ContainsFunc([]*node{a, d, e}, ended) {
		t.Fatal("a voter knows of the end")
	}
	s.awaitLeader(a, d, e)
	s.finish(1)
}

// All groups of a node recover together, and the answer of each goes to its own replica.
func TestManyGroupsRecoverAfterBlackout(t *testing.T) {
	const groups = 20
	c := newClusterWith(t, 3, 1, HostOptions{Shards: 2, FlushTicks: never, ParkTicks: never})
	for g := GroupID(1); g <= groups; g++ {
		c.openAll(g, 3)
	}
	for _, key := range []string{"first", "k"} {
		for g := GroupID(1); g <= groups; g++ {
			m := c.leader(g).kvs[g]
			m.written = true
			m.must(put(key, fmt.Sprint("body ", g)))
		}
		c.tick(1)
	}
	for i, nd := range c.nodes {
		c.crash(nd, true, []memfs.Keep{memfs.KeepNone, memfs.KeepNone, memfs.KeepAll}[i])
	}
	for _, nd := range c.nodes {
		c.start(nd)
		for g := GroupID(1); g <= groups; g++ {
			c.open(nd, g, genesis(3))
		}
		c.tick(3)
	}
	c.tick(ElectionTicksDefault - 4) // the first voter campaigns before any election timeout
	for g := GroupID(1); g <= groups; g++ {
		if c.leads(g) == nil {
			t.Fatalf("group %d has no leader", g)
		}
		for _, nd := range c.nodes {
			if m := nd.kvs[g]; len(m.losses) != 1 || m.read("k") != fmt.Sprint("body ", g) {
				t.Errorf("group %d on node %d has the events %v", g, nd.id, m.losses)
			}
		}
	}
}
