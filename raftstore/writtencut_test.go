package raftstore

import (
	"fmt"
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"weida/fsync/memfs"
	"weida/wal"
)

// The tests in this file cut the power of a minority, which must lose nothing.

// The leader still counts the entries that its follower has lost, and its heartbeats commit them.
func TestFollowerLosesPowerUnderSameLeader(t *testing.T) {
	s := newScenario(t, 3)
	a, b, _ := s.three()
	term, keys := a.kvs[1].term, numbered("k", 5)
	last := s.confirm(a, keys...)
	s.cutPower(b)
	s.restart(b)
	s.lacks(b, last)
	s.lose = func(_, to *node, m *raftpb.Message) bool { return to == b && m.GetType() == raftpb.MsgApp }
	if s.run(2 * HeartbeatTicksDefault); b.kvs[1].halted != nil {
		t.Fatalf("the follower halts: %v", b.kvs[1].halted)
	}
	s.finish(0)
	s.has(keys...)
	if m := a.kvs[1]; m.role != LeaderRole || m.term != term {
		t.Errorf("the leader of term %d is now %v in term %d", term, m.role, m.term)
	}
	if b.told(RecoveryBegan) != 1 || b.told(RecoveredFromLeader) != 1 {
		t.Errorf("the events are %+v", b.events)
	}
}

// Two of three confirm an entry. One of them loses it, and the other pauses. The first must not elect the third, which
// never had the entry.
func TestReplicaThatLostEntriesElectsNobody(t *testing.T) {
	s := newScenario(t, 3)
	a, b, c := s.three()
	s.pause(c)
	last := s.confirm(a, "k")
	s.cutPower(b)
	s.pause(a)
	s.resume(c)
	s.restart(b)
	s.lacks(b, last)
	s.hold = func(p *packet) bool {
		if p.from == b.id && len(messages(t, p)) > 0 {
			t.Errorf("the recovering replica sends %v", messages(t, p))
		}
		return false
	}
	s.run(5 * ElectionTicksDefault)
	if rec := s.replication(b).Recovering; rec == nil || !slices.Equal(rec.WaitingFor, []NodeID{a.id}) {
		t.Errorf("it has to wait for node %d: %+v", a.id, rec)
	}
	s.finish(0)
	s.has("k")
}

// A voter grants a vote, loses power and recovers. If it had forgotten the vote, it would grant another one in the
// same term, and a delayed request would then elect a second leader.
func TestVoteSurvivesPowerCutAndRecovery(t *testing.T) {
	s := newScenario(t, 5)
	a, b, c, d, e := s.five()
	s.confirm(a, "k")
	granted := false
	s.lose = func(from, to *node, m *raftpb.Message) bool {
		granted = granted || from == e && m.GetType() == raftpb.MsgVoteResp && !m.GetReject()
		return from == b && (to == a || to == d)
	}
	s.hold = func(p *packet) bool { return p.from == b.id && p.to == c.id }
	s.campaign(b)
	if s.pump(func(nd *node) bool { return nd != e }); !granted {
		s.settle() // the vote waits for the disk
	}
	if !granted {
		t.Fatal("node 5 does not vote")
	}
	s.lose, s.hold = nil, nil
	s.pause(b)
	s.cutPower(e)
	s.restart(e)
	s.awaitRecovery(e)
	s.awaitLeader(a, c, d, e)
	s.run(2 * HeartbeatTicksDefault)

	s.pause(c)
	s.campaign(d)
	s.settle()
	s.pause(a, d, e)
	s.resume(b, c)
	s.net = append(s.net, s.held...)
	s.settle()
	s.finish(0)
	s.has("k")
}

// The leader commits an entry with the acknowledgement that a follower gave before its power cut. The follower's copy
// must therefore include the entries that were not yet committed when it recovered.
func TestRecoveryCopiesUncommittedEntries(t *testing.T) {
	s := newScenario(t, 5)
	a, b, c, d, e := s.five()
	behind := []*node{c, d, e}
	s.lose = func(_, to *node, m *raftpb.Message) bool {
		return m.GetType() == raftpb.MsgApp && slices.Contains(behind, to)
	}
	i := s.offer(a, "k")
	s.cutPower(b)
	s.restart(b)
	s.lacks(b, i)
	s.awaitRecovery(b)
	if now := a.kvs[1].now(); now.Committed >= i {
		t.Fatalf("entry %d is committed too early: %+v", i, now)
	}
	s.pause(b)
	behind = []*node{d, e}
	s.await("the entry is committed", func() bool { return a.kvs[1].now().Applied >= i })
	s.pause(a, c)
	s.resume(b)
	s.lose = nil
	s.awaitLeader(b, d, e)
	s.finish(0)
	s.has("k")
}

// A replica recovers while it reaches only a leader that has been deposed and does not know it.
func TestDeposedLeaderEndsNoRecovery(t *testing.T) {
	s := newScenario(t, 3)
	a, b, c := s.three()
	s.pause(a)
	s.campaign(b)
	s.awaitLeader(b)
	last := s.confirm(b, "new", "k")
	s.cutPower(c)
	s.pause(b)
	s.resume(a)
	s.restart(c)
	s.lacks(c, last)
	if a.kvs[1].role != LeaderRole {
		t.Fatal("the old leader knows of the new one")
	}
	s.run(5 * ElectionTicksDefault)
	if !s.recovering(c) {
		t.Error("the replica has recovered without the only node that has the entry")
	}
	s.finish(0)
	s.has("new", "k")
}

// A replica has a later term than the leader, and one voter is down, so there is no best log either. The leader has to
// step down, so that a leader of a later term can answer.
func TestLeaderStepsDownForRecoveringReplicaWithLaterTerm(t *testing.T) {
	s := newScenario(t, 5)
	a, b, _, _, e := s.five()
	s.confirm(a, "k")
	s.down(e, false, 0)
	s.pause(b)
	s.campaign(b)
	s.settle()
	s.cutPower(b)
	s.resume(b)
	s.restart(b)
	if own, leaders := s.hardOn(b).Term, a.kvs[1].term; own <= leaders || !s.recovering(b) {
		t.Fatalf("the replica has term %d and the leader %d: %+v", own, leaders, s.replication(b))
	}
	s.awaitRecovery(b)
	s.finish(0)
	s.has("k")
}

// A follower stores the commit index and a snapshot while the entries that they cover are not flushed. Wherever the
// power fails, its log opens, and it applies only entries that it has.
func TestCommitIndexAndSnapshotAheadOfFlushedLog(t *testing.T) {
	for steps, done := 0, false; !done; steps += stride(2) {
		for _, keep := range []memfs.Keep{memfs.KeepNone, memfs.KeepRandom} {
			s := newScenario(t, 3)
			a, b, _ := s.three()
			last := s.confirm(a, "k0", "k1", "k2")
			s.run(2 * HeartbeatTicksDefault)
			r := s.group(b, 1)
			if err := r.log.WriteCommitIndex(r.raft.commit); err != nil {
				t.Fatal(err)
			}
			if r.log.CommitIndex() != last || r.log.Flushed().Index >= last {
				t.Fatalf("commit index %d, flushed %+v, last entry %d", r.log.CommitIndex(), r.log.Flushed(), last)
			}
			r.snap.want(ifNewer)
			r.handle.enqueue()
			done = s.stepUntil(steps, func() bool { return r.snap.done == last })
			s.down(b, true, keep)
			s.restart(b)
			if r = s.group(b, 1); r.raft.commit > r.log.Last().Index || done && r.last.Index != last {
				t.Errorf("commit index %d, applied %+v, last entry %+v", r.raft.commit, r.last, r.log.Last())
			}
			s.snapshotHolds(b, r.log)
			s.finish(0)
			if s.has("k0", "k1", "k2"); t.Failed() {
				t.Fatalf("after %d steps", steps)
			}
		}
	}
}

// staleSuffix leaves node 1 with a flushed suffix of its own term. It is longer than the log of the next leader, node
// 2, which has confirmed "k" with node 3. Node 1 is paused, and its unflushed flag is set.
func staleSuffix(t *testing.T) (s *scenario, stale wal.Mark) {
	s = newScenario(t, 3)
	a, b, _ := s.three()
	s.pause(a)
	a.kvs[1].written = false
	for _, key := range numbered("stale", 10) {
		s.offer(a, key)
	}
	stale = s.group(a, 1).log.Last()
	s.campaign(b)
	s.awaitLeader(b)
	s.confirm(b, "new", "k")
	return s, stale
}

// A power cut brings back a suffix that had been replaced in the page cache. The log is then longer than the leader's.
func TestReplacedSuffixComesBack(t *testing.T) {
	s, stale := staleSuffix(t)
	a, b, _ := s.three()
	s.resume(a)
	r := s.group(a, 1)
	s.stepUntil(never, func() bool { return r.log.Last().Term == b.kvs[1].term })
	r.shard.writer.Step()
	if !s.cacheHolds(a, r.log.Last()) {
		t.Fatal("the suffix is not replaced in the page cache")
	}
	s.cutPower(a)
	s.restart(a)
	if last := s.group(a, 1).log.Last(); last != stale || !s.recovering(a) {
		t.Fatalf("the log ends at %+v, want %+v: %+v", last, stale, s.replication(a))
	}
	s.awaitRecovery(a)
	if got, want := s.group(a, 1).log.Last(), s.group(b, 1).log.Last(); got != want {
		t.Errorf("the recovered log ends at %+v, the leader's at %+v", got, want)
	}
	s.finish(0)
	s.has("new", "k")
}

// Wherever a recovery from the leader is interrupted, the replica either has its copy or recovers again.
func TestCrashDuringRecoveryFromLeader(t *testing.T) {
	eachInterruption(t, func(t *testing.T, steps int, crash func(*scenario, *node)) (done bool) {
		s := newScenario(t, 3)
		a, b, c := s.three()
		s.pause(c)
		last := s.confirm(a, "k0", "k1")
		s.cutPower(b)
		s.resume(c)
		s.lose = func(_, to *node, m *raftpb.Message) bool { return to == c && m.GetType() == raftpb.MsgApp }
		s.restart(b)
		done = s.stepUntil(steps, func() bool { return s.endStored(b) })
		crash(s, b)
		s.restart(b)
		if end := s.group(b, 1).log.Last(); end.Index < last && !s.recovering(b) {
			t.Fatalf("it takes part with a log up to %+v, and had acknowledged entry %d", end, last)
		}
		s.finish(0)
		s.has("k0", "k1")
		return done
	})
}

// endStored reports whether the end of a node's recovery has reached its disk, which the replica may not know yet.
func (s *scenario) endStored(nd *node) bool {
	c := s.group(nd, 1).recovering
	return c == nil || c.stored && !s.flagged(nd)
}

// eachInterruption runs a scenario with each kind of crash after more and more steps, until the scenario reports that
// the crash came after its end.
func eachInterruption(t *testing.T, run func(t *testing.T, steps int, crash func(*scenario, *node)) (done bool)) {
	for _, kind := range []struct {
		name   string
		stride int
		crash  func(*scenario, *node)
	}{
		{"power cut", 5, func(s *scenario, nd *node) { s.cutPower(nd) }},
		{"kill", 13, func(s *scenario, nd *node) { s.down(nd, false, 0) }},
		{"stop", 17, func(s *scenario, nd *node) { s.stopNode(nd) }},
	} {
		t.Run(kind.name, func(t *testing.T) {
			steps := 0
			defer func() { t.Logf("the last crash came after %d steps", steps) }()
			for !run(t, steps, kind.crash) && !t.Failed() {
				steps += stride(kind.stride)
			}
		})
	}
}

// stopNode shuts a node down cleanly.
func (s *scenario) stopNode(nd *node) {
	nd.rig.stop()
	s.crash(nd, false, 0)
}

// The leader has compacted the entries that a replica lost. The replica gets a snapshot with inline and large bodies,
// and the entries after it.
func TestRecoveryThroughSnapshot(t *testing.T) {
	for _, blackout := range []bool{false, true} {
		t.Run(fmt.Sprint("blackout ", blackout), func(t *testing.T) {
			s := newScenarioWith(t, 3, 0, HostOptions{FlushTicks: never, ParkTicks: never, SnapshotBytes: 300_000})
			a, b, c := s.three()
			last := s.confirm(a, "k")
			s.cutPower(b)
			putLarge(t, a.kvs[1], "before", textOf(1, 200_000))
			s.settle()
			s.trimmed(a, last+1)
			putLarge(t, a.kvs[1], "after", textOf(2, 100_000))
			s.confirm(a, "tail")
			events := 0
			if blackout {
				s.down(a, true, memfs.KeepAll)
				s.down(c, true, memfs.KeepAll)
				s.restart(a, c)
				events = 1
			}
			s.restart(b)
			s.lacks(b, last)
			s.awaitRecovery(b)
			if b.told(SnapshotInstalled) == 0 || !s.diskHolds(b, 1, wal.Mark{Index: s.group(b, 1).log.Last().Index}) {
				t.Errorf("it has recovered without a flushed snapshot and log: %+v", b.events)
			}
			s.finish(events)
			s.has("k", "tail")
			if m := b.kvs[1]; m.read("before") != textOf(1, 200_000) || m.read("after") != textOf(2, 100_000) {
				t.Error("a large body differs")
			}
		})
	}
}

// The end of all processes leaves the page cache, so no replica recovers and a majority suffices.
func TestKillOfAllNeedsNoRecovery(t *testing.T) {
	s := newScenario(t, 3)
	a, b, c := s.three()
	last := s.confirm(a, "k0", "k1")
	if s.diskHolds(b, 1, wal.Mark{Index: last}) {
		t.Fatal("the entries are flushed")
	}
	for _, nd := range s.nodes {
		s.down(nd, false, 0)
	}
	s.restart(b, c)
	s.confirm(s.awaitLeader(b, c), "k2")
	s.restart(a)
	s.finish(0)
	s.has("k0", "k1", "k2")
	if s.power.recoveries > 0 {
		t.Errorf("%d replicas recovered", s.power.recoveries)
	}
}

// A replica that was killed and then loses power before it has written anything still has, or recovers, its entries.
func TestPowerCutAfterKill(t *testing.T) {
	s := newScenario(t, 3)
	a, b, _ := s.three()
	s.confirm(a, "k")
	s.down(b, false, 0)
	s.restart(b)
	s.cutPower(b)
	s.restart(b)
	s.finish(0)
	s.has("k")
}

// The first written entry after an idle time finds the unflushed flag cleared. Wherever the power fails, a replica
// that has acknowledged the entry either has it or recovers.
func TestFirstWrittenEntryAfterIdleTime(t *testing.T) {
	for steps, done := 0, false; !done && !t.Failed(); steps++ {
		s := newScenarioWith(t, 3, 0, HostOptions{FlushTicks: never, ParkTicks: 2})
		a, b, _ := s.three()
		s.await("the flags are cleared", func() bool { return !slices.ContainsFunc(s.nodes, s.flagged) })
		i, acked := s.group(a, 1).log.Last().Index+1, false
		s.lose = func(from, _ *node, m *raftpb.Message) bool {
			acked = acked || from == b && m.GetType() == raftpb.MsgAppResp && Index(m.GetIndex()) >= i
			return false
		}
		a.kvs[1].must(put("k", "body"))
		s.pump(func(nd *node) bool { return nd != b })
		done = s.stepUntil(steps, func() bool { return acked })
		s.cutPower(b)
		s.restart(b)
		if acked && s.group(b, 1).log.Last().Index < i && !s.recovering(b) {
			t.Fatalf("after %d steps it has acknowledged entry %d, lacks it, and takes part", steps, i)
		}
		s.finish(0)
	}
}

// flagged reports whether the unflushed flag is set on the disk of a node.
func (s *scenario) flagged(nd *node) bool { return s.hardOn(nd).Unflushed }
