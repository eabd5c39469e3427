package raftstore

import (
	"sync/atomic"

	"go.etcd.io/raft/v3"
)

// leadership tracks whether a replica may act as leader, and whom it names as leader otherwise. Raft's own state is not
// enough: a new leader takes requests only after it has applied an entry of its term.
type leadership struct {
	group   GroupID
	raft    *raftNode
	members *membership

	// used by any goroutine
	refs    atomic.Pointer[refs]           // allocates body refs while this replica leads; nil otherwise
	refusal atomic.Pointer[NotLeaderError] // names the leader in told

	told   roleState // what the machine was told last
	hidden bool      // the replica is recovering, and the one that raft follows is not known to lead
}

// roleState holds the arguments of Machine.Role.
type roleState struct {
	role   Role
	term   Term
	leader Leader
}

// active reports whether this replica is the leader and has applied an entry of its term.
func (l *leadership) active() bool {
	refs := l.refs.Load()
	return refs != nil && refs.term == l.raft.term
}

// applied begins the leadership when raft's leader applies the first entry of its term.
func (l *leadership) applied(t Term) {
	if l.raft.isLeader() && (t == l.raft.term || off.firstEntry) && !l.active() {
		l.refs.Store(&refs{term: l.raft.term})
	}
}

// lost reports whether raft has stopped leading in the term of the current leadership.
func (l *leadership) lost() bool {
	refs := l.refs.Load()
	return refs != nil && (!l.raft.isLeader() || refs.term != l.raft.term)
}

// notLeader returns the error for a request to a replica that does not lead. Any goroutine may call it.
func (l *leadership) notLeader() error {
	if e := l.refusal.Load(); e != nil {
		return e
	}
	return &NotLeaderError{Group: l.group}
}

// role returns this replica's current role and the leader that it knows.
func (l *leadership) role() roleState {
	now := roleState{role: Follower, term: l.raft.term}
	switch {
	case l.active():
		now.role, now.leader = LeaderRole, Leader{Replica: l.members.self, Node: l.members.node}
		return now
	case l.raft.soft.RaftState != raft.StateFollower: // includes a leader that is not active yet
		now.role = Candidate
		return now
	}
	if m, ok := l.members.conf.find(l.members.self); ok && m.Learner {
		now.role = Learner
	}
	if id := l.raft.leader(); id != 0 && !l.hidden {
		if n, ok := l.members.nodeOf(id); ok {
			now.leader = Leader{Replica: id, Node: n}
		}
	}
	return now
}

// update sets told to the current role, and reports whether that changed it.
func (l *leadership) update() bool {
	now := l.role()
	if now == l.told {
		return false
	}
	l.told = now
	l.refusal.Store(&NotLeaderError{Group: l.group, Leader: now.leader, Term: now.term})
	return true
}
