package raftstore

import (
	"bytes"
	"errors"
	"fmt"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"weida/fsync/memfs"
	"weida/raftstore/internal/codec"
	"weida/raftstore/internal/transfer"
	"weida/segment"
	"weida/wal"
)

// outvote lets the leader and one follower run confirm, and kills both at once. The follower then starts from an older
// copy of its disk and elects a leader with the third node, which was down. The full replica stays down.
func outvote(t *testing.T, confirm func(c *cluster, m *kv)) (c *cluster, full, next *node) {
	t.Helper()
	return outvoteWith(t, true, confirm)
}

// outvoteWith is outvote in a cluster that compares its replicas, or in one of an earlier version.
func outvoteWith(t *testing.T, compare bool, confirm func(c *cluster, m *kv)) (c *cluster, full, next *node) {
	t.Helper()
	c = newClusterWith(t, 3, 2, HostOptions{Shards: 1, SnapshotBytes: 300_000, Compare: func() bool { return compare }})
	c.openAll(1, 3)
	full = c.leader(1)
	c.tick(4)
	second, third := c.rest(full)[0], c.rest(full)[1]
	backup := second.disk.Clone()
	c.crash(third, false, 0)
	confirm(c, full.kvs[1])
	c.crash(full, false, 0)
	c.crash(second, false, 0)
	second.disk = backup
	second.disk.Kill()
	for _, n := range c.rest(full) {
		c.start(n)
		c.open(n, 1, nil)
	}
	return c, full, c.leader(1)
}

// reopen starts a node that is down and gives it time to hear from the leader.
func (c *cluster) reopen(n *node) *kv {
	c.t.Helper()
	c.start(n)
	m := c.open(n, 1, nil)
	c.tick(40)
	return m
}

// putEach commits the keys k0, k1, … one entry at a time, without a tick in between.
func putEach(c *cluster, m *kv, n int) {
	for i := range n {
		m.must(put(fmt.Sprint("k", i), "confirmed"))
		c.settle()
	}
}

// No later append carries the commit index of a burst, and no tick passes before the kill.
func TestDivergenceIsNoticedAfterBurstAndKill(t *testing.T) {
	c, full, _ := outvote(t, func(c *cluster, m *kv) {
		for i := range 20 {
			m.must(put(fmt.Sprint("k", i), "confirmed"))
		}
		c.settle()
	})
	if m := c.reopen(full); !errors.Is(m.halted, ErrDiverged) || m.read("k19") != "confirmed" {
		t.Errorf("the full replica says %v", m.halted)
	}
}

// The leader has not written its last commit index, because it has not parked.
func TestDivergenceIsNoticedAfterKillUnderLoad(t *testing.T) {
	c, full, _ := outvote(t, func(c *cluster, m *kv) {
		putEach(c, m, 1)
		if stored, want := c.group(c.leader(1), 1).log.CommitIndex(), m.now().Committed-1; stored != want {
			t.Fatalf("the log has commit index %d, want %d", stored, want)
		}
	})
	if m := c.reopen(full); !errors.Is(m.halted, ErrDiverged) || m.read("k0") != "confirmed" {
		t.Errorf("the full replica says %v", m.halted)
	}
}

// A busy group writes no batch for its commit index alone, and still knows that index after a kill.
func TestCommitIndexIsNotWrittenAlone(t *testing.T) {
	c, lead := threeNodes(t, 3)
	m, r := lead.kvs[1], c.group(lead, 1)
	for i := range 50 {
		putEach(c, m, 1)
		if r.log.FlushedEnd().Less(r.log.End()) {
			t.Fatalf("entry %d was followed by an unflushed batch", i)
		}
	}
	c.tick(2)
	want := m.now().Committed
	c.crash(lead, false, 0)
	c.start(lead)
	if got := c.open(lead, 1, nil).now().Committed; got != want {
		t.Errorf("commit index %d after the kill, %d before", got, want)
	}
}

// Whatever a crash keeps of the unflushed batches, a stale leader's own entries do not come back as committed.
func TestStoredCommitIndexCausesNoFalseAlarm(t *testing.T) {
	for _, keep := range []memfs.Keep{memfs.KeepNone, memfs.KeepAll} {
		c, old, next := staleLeader(t)
		c.crash(old, true, keep)
		c.crash(next, true, keep)
		c.isolate(old, false)
		for _, n := range []*node{old, next} {
			if m := c.reopen(n); m.halted != nil {
				t.Errorf("node %d: %v", n.id, m.halted)
			}
		}
		c.tick(30)
		c.same(1, true)
	}
}

// The new leader has compacted its log and sends a snapshot, which ends before or after the full replica's log.
func TestSnapshotDoesNotReplaceCommittedEntries(t *testing.T) {
	for _, entries := range []int{1, 60} {
		t.Run(fmt.Sprint(entries, " lost entries"), func(t *testing.T) {
			c, full, next := outvote(t, func(c *cluster, m *kv) {
				putEach(c, m, entries)
				c.tick(15)
			})
			c.trimmed(next, next.kvs[1].lastI+1)
			if m := c.reopen(full); !errors.Is(m.halted, ErrDiverged) || m.read("k0") != "confirmed" {
				t.Errorf("the full replica says %v", m.halted)
			}
		})
	}
}

// The snapshot's own term and index contradict the replica, and the frames that precede it are lost.
func TestOlderSnapshotShowsDivergence(t *testing.T) {
	for _, compare := range []bool{false, true} {
		c, full, next := outvoteWith(t, compare, func(c *cluster, m *kv) { putEach(c, m, 60) })
		c.trimmed(next, next.kvs[1].lastI+1)
		c.drop = func(p *packet) bool { return p.kind == "raft" && p.to == full.id }
		m := c.reopen(full)
		if m.group.Status().Replication.Conflict == nil || m.read("k0") != "confirmed" {
			t.Errorf("the full replica has the status %+v", m.group.Status().Replication)
		}
		if compare { // it halts only when the leader says that a majority follows it
			c.drop = nil
			c.tick(10)
		}
		if !errors.Is(m.halted, ErrDiverged) {
			t.Errorf("the full replica says %v", m.halted)
		}
	}
}

// A former leader whose tail was never committed installs the snapshot.
func TestSnapshotReplacesUncommittedEntries(t *testing.T) {
	c, old, next := staleLeader(t)
	c.group(next, 1).host.o.SnapshotBytes = 300_000
	c.trimmed(next, next.kvs[1].lastI+3)
	c.reconnect(old)
	c.tick(40)
	if m := old.kvs[1]; m.halted != nil || m.lastI != next.kvs[1].lastI {
		t.Errorf("applied %d of %d: %v", m.lastI, next.kvs[1].lastI, m.halted)
	}
}

// An entry can be committed in a later term than its own, and a leader of a term in between may have another entry at
// its index (figure 8 of the Raft paper). A replica that learns of the commit must therefore refuse that leader.
func TestKnownFrameThenStaleAppend(t *testing.T) {
	c, lead := threeNodes(t, 4)
	slow, other := c.rest(lead)[0], c.rest(lead)[1]
	r := c.group(slow, 1)
	term, before := r.raft.term, r.last
	lead.kvs[1].must(note("committed later"))
	c.settle()
	entry := r.log.Last()
	if r.raft.commit != before.Index || entry.Index != before.Index+1 {
		t.Fatalf("commit index %d, last entry %+v", r.raft.commit, entry)
	}
	// The old leader advances two terms. Its configuration is edited as if the entry were a change.
	c.isolate(slow, true)
	c.crash(other, false, 0)
	deliver := func(from, to *node, m *raftpb.Message) {
		m.From, m.To = new(uint64(replicaOn(from.id))), new(uint64(replicaOn(to.id)))
		to.host.ReceiveRaft(from.id, []Frame{{Group: 1, Data: codec.AppendMessage(nil, m)}})
		c.settle()
	}
	deliver(other, lead, &raftpb.Message{Type: raftpb.MsgAppResp.Enum(), Term: new(uint64(term + 2))})
	conf := *c.group(lead, 1).members.conf
	conf.index, conf.term = entry.Index, entry.Term
	c.group(lead, 1).members.conf = &conf
	c.isolate(slow, false)
	c.drop = func(p *packet) bool { // what is sent together with a known frame is lost
		var known []Frame
		for _, f := range p.frames {
			if p.kind == "raft" && withoutHistory(f)[0] == codec.KnownFrame {
				known = append(known, f)
			}
		}
		if len(known) > 0 {
			p.frames = known
		}
		return false
	}
	slow.host.PeerDown(lead.id) // it forgets the leader
	c.meet(slow, lead)
	for i := 0; r.raft.commit < entry.Index; i++ {
		if i == 100 {
			t.Fatal("the replica does not learn of the commit")
		}
		slow.host.Tick()
		c.settle()
	}
	stale := wal.Mark{Term: term + 1, Index: entry.Index}
	deliver(other, slow, &raftpb.Message{
		Type: raftpb.MsgApp.Enum(), Term: new(uint64(stale.Term)), Index: new(uint64(before.Index)),
		LogTerm: new(uint64(before.Term)),
		Entries: []*raftpb.Entry{{Term: new(uint64(stale.Term)), Index: new(uint64(stale.Index))}},
	})
	if err := slow.kvs[1].halted; err != nil || !r.writer.stores(entry) {
		t.Errorf("the sound replica says %v", err)
	}
}

// A replica stops while the event of an obsolete snapshot still waits for its shard.
func TestStopWithKnownSnapshotWaiting(t *testing.T) {
	c, lead := threeNodes(t, 5)
	n := c.rest(lead)[0]
	r := c.group(n, 1)
	old := &transfer.Snapshot{Mark: r.last}
	r.bodies.deliver(transfer.Event{Kind: transfer.SnapshotObsolete, From: lead.id, Snapshot: old})
	c.close(n, 1)
	if err := r.tasks.closeErr; err != nil || r.state.phase != phaseFinished {
		t.Errorf("finished %v: %v", r.state.phase == phaseFinished, err)
	}
}

// twoOfThree has a leader and one follower confirm entries that the third, which is down, does not have.
func twoOfThree(c *cluster, lead *node) (second, third *node) {
	second, third = c.rest(lead)[0], c.rest(lead)[1]
	c.crash(third, false, 0)
	for i := range 50 {
		lead.kvs[1].must(put(fmt.Sprint("k", i), textOf(i, 3000)))
		c.settle()
	}
	return second, third
}

// The active segment is cut short while its node is down, which also removes the records of what was flushed. That must
// not pass for a torn tail: the replica would vote as if it had never acknowledged the lost entries.
func TestCutFileIsNoTornTail(t *testing.T) {
	const path = rigDir + "/groups/1/00000001.seg"
	for _, x := range []struct {
		name  string
		power bool
		size  int64 // 0: at the end of a batch
	}{
		{"killed, anywhere", false, 100_001},
		{"killed, at a size it had", false, 128 << 10},
		{"killed, between batches", false, 0},
		{"power cut, anywhere", true, 100_001},
		{"power cut, below its first size", true, 32 << 10},
	} {
		t.Run(x.name, func(t *testing.T) {
			c, lead := threeNodes(t, 1)
			if x.size == 0 {
				b, err := c.rest(lead)[0].disk.Bytes(path)
				if err != nil {
					t.Fatal(err)
				}
				x.size = int64(len(bytes.TrimRight(b, "\x00")))
			}
			n, _ := twoOfThree(c, lead)
			c.crash(n, x.power, memfs.KeepNone)
			if err := n.disk.Truncate(path, x.size); err != nil {
				t.Fatal(err)
			}
			c.start(n)
			_, err := n.host.OpenReplica(1, newKV(t, "cut"), ReplicaOptions{Self: replicaOn(n.id)})
			if corrupt, ok := errors.AsType[*segment.CorruptError](err); !ok || corrupt.Path != path {
				t.Fatalf("it opens: %v", err)
			}
		})
	}
}

// A majority has lost committed entries and continues with others. The one replica that still has them is not counted
// as holding the new entries, reports ErrDiverged, and keeps its log.
func TestDivergedReplicaIsNotCounted(t *testing.T) {
	c, lead := threeNodes(t, 2)
	old := c.rest(lead)[0].disk.Clone()
	second, third := twoOfThree(c, lead)
	c.crash(lead, false, 0)
	c.crash(second, false, 0)
	second.disk = old
	second.disk.Kill()
	for _, n := range []*node{second, third} {
		c.start(n)
		c.open(n, 1, nil)
	}
	next := c.leader(1).kvs[1]
	c.start(lead)
	m := c.open(lead, 1, nil)
	c.tick(10)
	tag := next.must(put("other", "of two"))
	c.tick(10)
	if at, now := next.appended(tag), next.now(); now.Held[1] < at || now.Held[2] >= at {
		t.Errorf("entry %d is on two disks: %+v", uint64(at), now)
	}
	if !errors.Is(m.halted, ErrDiverged) || m.read("k40") != textOf(40, 3000) {
		t.Errorf("who remembers says %v", m.halted)
	}
}

// A follower's disk is restored to an older state while its leader keeps running. Raft would panic. The replica halts
// and does not vote, its node stays up, and the others keep serving.
func TestDirectoryPutBack(t *testing.T) {
	c, lead := threeNodes(t, 33)
	back := c.rest(lead)[0]
	old := back.disk.Clone()
	for k := range 5 {
		lead.kvs[1].must(put(fmt.Sprint("k", k), "confirmed by all"))
		c.settle()
	}
	c.crash(back, false, memfs.Keep(0))
	back.disk = old
	c.start(back)
	// The leader's appends begin after the acknowledged index, and are rejected until a heartbeat arrives.
	c.drop = func(p *packet) bool { return p.kind == "raft" && p.to == back.id }
	m := c.open(back, 1, genesis(3))
	c.tick(20)
	if !errors.Is(m.halted, ErrForgot) || back.told(GroupReadOnly) != 1 {
		t.Errorf("%s goes on with less than it confirmed: %v", m.name, m.halted)
	}
	if c.leads(1) != lead {
		t.Error("the leader is gone")
	}
	c.drop = nil
	tag := lead.kvs[1].must(put("after", "of two"))
	c.settle()
	if at := lead.kvs[1].appended(tag); lead.kvs[1].now().Committed < at {
		t.Errorf("two of three do not go on: entry %d is not committed", uint64(at))
	}
}
