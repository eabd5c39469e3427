package raftstore

import (
	"errors"
	"fmt"
	"syscall"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"weida/fsync"
	"weida/fsync/faultfs"
	"weida/raftstore/internal/codec"
)

// These tests check the messages that raftstore creates or filters against the rules of etcd raft.

// isolate cuts or restores every link of a node. No host is told.
func (c *cluster) isolate(nd *node, on bool) {
	for _, n := range c.rest(nd) {
		c.cut[[2]NodeID{nd.id, n.id}], c.cut[[2]NodeID{n.id, nd.id}] = on, on
	}
}

// staleLeader returns an isolated former leader with three uncommitted entries, and its successor, which has
// committed two other entries at those indexes.
func staleLeader(t *testing.T) (c *cluster, old, next *node) {
	t.Helper()
	c, old = threeNodes(t, 35)
	old.kvs[1].must(note("common"))
	c.settle()
	c.isolate(old, true)
	for _, s := range []string{"never1", "never2", "never3"} {
		old.kvs[1].must(note(s))
		c.settle()
	}
	for _, n := range c.rest(old) {
		n.host.PeerDown(old.id)
		old.host.PeerDown(n.id)
	}
	c.until("another node leads", func() bool { next = c.leads(1); return next != nil && next != old })
	next.kvs[1].must(note("real"))
	c.settle()
	return c, old, next
}

// reconnect restores the links of a node and tells the hosts.
func (c *cluster) reconnect(nd *node) {
	c.isolate(nd, false)
	for _, n := range c.rest(nd) {
		c.meet(nd, n)
	}
}

// The link to a former leader comes up in the tick in which the group quiesces. The leader must not send it a quiesce
// frame, which says that the receiver has acknowledged the entry.
func TestQuiesceSkipsUnmatchedMember(t *testing.T) {
	c, old, next := staleLeader(t)
	c.tick(quiesceTicks - 1)
	c.drop = func(p *packet) bool {
		for _, f := range p.frames {
			if p.kind == "raft" && p.to == old.id && withoutHistory(f)[0] == codec.QuiesceFrame {
				t.Error("a quiesce frame was sent to a member whose log does not match")
			}
		}
		return p.from == old.id // its heartbeats would wake the group
	}
	c.isolate(old, false)
	c.tick(1)
	if !c.replication(next).Quiesced {
		t.Fatal("the group did not quiesce in this tick")
	}
	c.drop = nil
	c.reconnect(old)
	c.tick(30)
	c.same(1, true)
}

// A leader of the first release sends its commit index to every member. The receiver commits only a matching entry.
func TestQuiesceFrameCommitsOnlyMatchingEntry(t *testing.T) {
	c, old, next := staleLeader(t)
	lead := c.group(next, 1)
	before := old.kvs[1].now().Committed
	notice := codec.Notice{From: lead.rid, To: replicaOn(old.id), Term: lead.raft.term, Commit: lead.raft.commit}
	frame := codec.AppendNotice(nil, notice)
	for range 2 { // the second frame finds the term and the leader known
		old.host.ReceiveRaft(next.id, []Frame{{Group: 1, Data: frame}})
		c.settle()
	}
	if now := old.kvs[1].now().Committed; now != before || c.replication(old).Quiesced {
		t.Errorf("commit index %d after %d, quiescent %v", now, before, c.replication(old).Quiesced)
	}
	c.reconnect(old)
	c.tick(30)
	c.same(1, true)
}

// A follower accepts entries that replace its own, and cannot write them. Raft's commit index then covers the new
// entries while the file holds the old ones. Neither the marks nor the log may call those committed.
func TestCommitIndexExcludesReplacedEntries(t *testing.T) {
	t.Run("held", func(t *testing.T) { replacedEntries(t, faultfs.OpOpen, syscall.EMFILE) })
	t.Run("buffered", func(t *testing.T) { replacedEntries(t, faultfs.OpWrite, fsync.ErrDiskFull) })
}

func replacedEntries(t *testing.T, op faultfs.Op, fault error) {
	c, old, _ := staleLeader(t)
	m, r := old.kvs[1], c.group(old, 1)
	common := m.now().Committed
	c.until("the log closes its file", func() bool { return r.log.Park() == nil })
	old.fs.Fail(faultfs.Match{Op: op, Path: "*.seg"}, 1, -1, fault)
	c.reconnect(old)
	for i := 0; len(r.writer.held) == 0 && !r.state.blocked(bufferRefused); i++ {
		if i == 10_000 {
			t.Fatal("no append was held back")
		}
		if len(c.net) == 0 {
			c.tickAll()
		}
		for len(c.net) > 0 {
			c.deliver(0)
		}
		for _, n := range c.nodes {
			n.host.Step()
			n.fl.Step()
		}
	}
	if now := m.now(); r.raft.commit <= common || now.Committed != common {
		t.Errorf("raft committed %d and the marks say %d, want %d in the marks", r.raft.commit, now.Committed, common)
	}
	m.group.Stop()
	old.fs.Heal()
	c.isolate(old, true)
	if got := fmt.Sprint(c.open(old, 1, nil).applied); got != "[ncommon]" {
		t.Errorf("applied after a restart: %s", got)
	}
	c.reconnect(old)
	c.tick(2 * diskRefusedTicks)
	c.same(1, true)
}

// After a node restarts, its match index is evidence only when it accepts an append of the present term.
func TestOnlyAcceptedAppendRenewsEvidence(t *testing.T) {
	for name, change := range map[string]func(*raftpb.Message){
		"rejection":    func(m *raftpb.Message) { m.Reject = new(true) },
		"earlier term": func(m *raftpb.Message) { m.Term = new(m.GetTerm() - 1) },
	} {
		t.Run(name, func(t *testing.T) {
			c, lead := threeNodes(t, 36)
			m, other := lead.kvs[1], c.rest(lead)[0]
			tag := m.must(note("x"))
			c.settle()
			index := m.appended(tag)
			c.isolate(other, true)
			lead.host.PeerUp(other.id, other.incarnation+1)
			c.settle()
			resp := &raftpb.Message{
				Type: raftpb.MsgAppResp.Enum(), From: new(uint64(replicaOn(other.id))), To: new(uint64(replicaOn(lead.id))),
				Term: new(uint64(m.term)), Index: new(uint64(index)),
			}
			change(resp)
			lead.host.ReceiveRaft(other.id, []Frame{{Group: 1, Data: codec.AppendMessage(nil, resp)}})
			c.settle()
			if now := m.now(); now.HeldBy(index) != 2 {
				t.Errorf("%d replicas count, want 2", now.HeldBy(index))
			}
		})
	}
}

// Raft reads eight bytes from the context of a heartbeat response, and panics if there are fewer.
func TestShortHeartbeatContextIsRefused(t *testing.T) {
	for _, kind := range []raftpb.MessageType{raftpb.MsgHeartbeat, raftpb.MsgHeartbeatResp} {
		for size, want := range map[int]error{0: nil, 1: codec.ErrFrame, 7: codec.ErrFrame, 8: nil} {
			m := &raftpb.Message{
				Type: kind.Enum(), From: new(uint64(1)), To: new(uint64(2)), Term: new(uint64(1)), Context: make([]byte, size),
			}
			if _, err := codec.ParseMessage(codec.AppendMessage(nil, m)); !errors.Is(err, want) {
				t.Errorf("%v with a context of %d bytes: %v, want %v", kind, size, err, want)
			}
		}
	}
}
