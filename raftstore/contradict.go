package raftstore

import (
	"go.etcd.io/raft/v3/raftpb"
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
	own, err := r.log.Term(i)
	if err != nil { // trimmed, or damaged: terms never fall
		return theirs > r.last.Term
	}
	return own != theirs
}

// overstates says that a member confirms entries that this leader never had.
func (r *replica) overstates(m *raftpb.Message) bool {
	return Term(m.GetTerm()) == r.term && !m.GetReject() && Index(m.GetIndex()) > r.lastIndex()
}
