package raftstore

import (
	"go.etcd.io/raft/v3/raftpb"

	"weida/raftstore/internal/codec"
	"weida/raftstore/internal/transfer"
	"weida/wal"
)

// Raft takes for granted that no disk forgets. This file holds what is asked of a message before raft gets it, so that
// where one did, no node panics and no evidence says too much.

// lastIndex is where the log ends, with what is held back.
func (r *replica) lastIndex() Index {
	last := r.log.Last().Index
	for i := range r.held {
		last = max(last, r.held[i].last)
	}
	return last
}

// forgot says that a leader goes by more than this log has: a heartbeat commits what its replica confirmed in the same
// term, and no more. Raft would panic, and the node with it.
func (r *replica) forgot(m *raftpb.Message) bool {
	return Term(m.GetTerm()) >= r.term && Index(m.GetCommit()) > r.lastIndex() && !off.forgot
}

// diverges says that an append has another entry than one that is applied here. Raft would not look: it answers with
// its commit index, and the leader counts that as held. Logs that agree in an entry agree in all before it.
func (r *replica) diverges(m *raftpb.Message) bool {
	i, theirs := Index(m.GetIndex()), Term(m.GetLogTerm())
	if Term(m.GetTerm()) < r.term || i >= r.last.Index {
		return false
	}
	if n := min(len(m.GetEntries()), int(r.last.Index-i)); n > 0 {
		i, theirs = i+Index(n), Term(m.GetEntries()[n-1].GetTerm())
	}
	return r.contradicts(wal.Mark{Term: theirs, Index: i})
}

// contradicts reports whether no log can hold both an entry and the entries that are applied here. Where this log does
// not have the index, it goes by the rule that terms never fall.
func (r *replica) contradicts(entry wal.Mark) bool {
	if entry.Index > r.last.Index {
		return entry.Term < r.last.Term
	}
	if own, err := r.log.Term(entry.Index); err == nil {
		return own != entry.Term
	}
	if base := r.log.First() - 1; entry.Index < base {
		if own, err := r.log.Term(base); err == nil {
			return entry.Term > own
		}
	}
	return entry.Term > r.last.Term
}

// refusesSnapshot reports whether a snapshot contradicts the entries that are applied here. It halts the replica unless
// the sender has been deposed.
func (r *replica) refusesSnapshot(a *transfer.Snapshot) bool {
	if r.halted != nil || r.stopping || r.closed() || r.bodies.committing() || !r.contradicts(a.Mark) {
		return false
	}
	if a.Term >= r.term && r.placed(a.Sender, a.Node) {
		r.halt(ErrDiverged)
	}
	return true
}

// knownDiverges reports whether a known frame shows that this replica has diverged. A diverged member sends such frames
// too, so a contradiction counts only if it comes from the leader or names a later term than any applied here.
func (r *replica) knownDiverges(q codec.Notice) bool {
	newer := q.From == ReplicaID(r.soft.Lead) || q.Term > r.last.Term
	return newer && r.contradicts(wal.Mark{Term: q.Term, Index: q.Commit})
}

// overstates says that a member confirms entries that this leader never had.
func (r *replica) overstates(m *raftpb.Message) bool {
	return Term(m.GetTerm()) == r.term && !m.GetReject() && Index(m.GetIndex()) > r.lastIndex()
}
