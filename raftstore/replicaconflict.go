package raftstore

import (
	"go.etcd.io/raft/v3/raftpb"

	"weida/raftstore/internal/codec"
	"weida/wal"
)

// This file holds what a replica does when another replica's log contradicts its own. One of the two has lost entries,
// and only a majority can say which log is the group's:
//
//	a candidate contradicts ─▶ it gets no vote
//	a leader contradicts ────▶ its messages are dropped ─▶ ask ─┬─▶ a majority confirms the leader ─▶ ErrDiverged
//	                                                            └─▶ the leader loses its quorum, and another is elected
//
// Only replicas whose logs agree with the leader's confirm it. The ask and the report are those of a recovery.
//
// If no side has a majority, all replicas stay open, the group has no leader, and the status names both sides.

// leaderTerm names one leadership.
type leaderTerm struct {
	leader ReplicaID
	term   Term
}

func senderOf(m *raftpb.Message) leaderTerm {
	return leaderTerm{ReplicaID(m.GetFrom()), Term(m.GetTerm())}
}

// leaderIndex is an index of one leader's log.
type leaderIndex struct {
	leaderTerm
	index Index
}

// refusedLeader is a leader whose messages a replica drops. The zero value is none.
type refusedLeader struct {
	leaderTerm
	node   NodeID
	termID uint64 // 0 if it is not known
	nonce  uint64 // of the asks
	askAt  int64  // tick of the next ask
	// haltAt is not 0 if this log lacks an entry that the leader has counted, and no contradiction is known yet. The
	// replica then neither votes nor campaigns. It halts with ErrForgot at this tick, or at the leader's report.
	haltAt int64
}

// leaderChecks is what a follower remembers to check the messages of leaders.
type leaderChecks struct {
	refused refusedLeader
	// acked is the last acknowledgement since the replica was opened. A heartbeat commits nothing beyond it, because an
	// earlier acknowledgement may have come from a newer state of this disk.
	acked leaderIndex
	// counted is the commit index of a heartbeat that went beyond acked. The leader's next append verifies it.
	counted leaderIndex
}

// sent notes a message that the replica sends.
func (c *leaderChecks) sent(m *raftpb.Message) {
	if m.GetType() != raftpb.MsgAppResp || m.GetReject() {
		return
	}
	to := leaderTerm{ReplicaID(m.GetTo()), Term(m.GetTerm())}
	if to != c.acked.leaderTerm || Index(m.GetIndex()) > c.acked.index {
		c.acked = leaderIndex{to, Index(m.GetIndex())}
	}
}

// limitCommit lowers the commit index of a heartbeat to what is known to match the leader's log. commit is raft's.
func (c *leaderChecks) limitCommit(m *raftpb.Message, commit Index) {
	if c.acked.leaderTerm == senderOf(m) {
		commit = max(commit, c.acked.index)
	}
	if Index(m.GetCommit()) > commit {
		c.counted = leaderIndex{senderOf(m), Index(m.GetCommit())}
		m.Commit = new(uint64(commit))
	}
}

// forgot reports whether the replica knows that it has lost entries which it had acknowledged.
func (c *leaderChecks) forgot() bool { return c.refused.haltAt != 0 }

// termsOf returns what a message says of the sender's terms. A sender without a history has no IDs in its log.
func termsOf(in *inboundMessage) termList {
	if in.history.Terms != nil || in.m.GetLogTerm() == 0 {
		return in.history.Terms
	}
	index, term := in.m.GetIndex(), in.m.GetLogTerm()
	if list := in.m.GetEntries(); len(list) > 0 {
		index, term = list[len(list)-1].GetIndex(), list[len(list)-1].GetTerm()
	}
	return termList{{Index: Index(index), Term: Term(term)}}
}

// contradiction compares the log of a message's sender with this one.
func (r *replica) contradiction(in *inboundMessage) wal.Mark {
	if in.history.Terms != nil {
		return r.history.contradiction(in.history.Terms, r.raft.commit)
	}
	if in.m != nil && r.history.active {
		return r.history.list.reusedTerm(termsOf(in))
	}
	return wal.Mark{}
}

// followsLeader reports whether raft may get a leader's append, heartbeat or quiesce notice.
func (r *replica) followsLeader(in *inboundMessage, from leaderTerm) bool {
	if from.term < r.raft.term {
		return true // raft only responds with its own term
	}
	if r.ready(); r.state.halted() {
		return false
	}
	c, theirs := &r.leaders, termList(in.history.Terms)
	id, _ := theirs.idOf(from.term)
	if c.refused.leaderTerm == from && id != 0 && c.refused.termID != 0 && id != c.refused.termID {
		c.refused = refusedLeader{} // the replica was elected twice in this term
	}
	switch at := r.contradiction(in); {
	case at.Index != 0:
		r.refuseLeader(in.from, from, at)
		c.refused.termID = id
	case c.refused.leaderTerm == from:
		r.askRefusedLeader()
	case c.counted.leaderTerm == from && r.history.list.differsAt(theirs, c.counted.index):
		r.suspectForgot(in.from, from)
	default:
		return true
	}
	return false
}

// refuseLeader handles a leader whose log contradicts this one from an entry on. Without histories no majority can be
// asked, and the replica halts at once.
func (r *replica) refuseLeader(node NodeID, from leaderTerm, at wal.Mark) {
	r.noteConflict(Conflict{Node: node, Index: at.Index, Term: at.Term})
	if !r.history.inUse() || r.recovering != nil {
		r.state.halt(ErrDiverged)
		return
	}
	if r.stopFollowing(node, from); r.leaders.refused.leaderTerm == from {
		r.leaders.refused.haltAt = 0
	}
}

// afterApplied is the place of a contradiction that only terms and indexes have shown: at the last applied entry or
// before it, where the other log has a later term.
func (r *replica) afterApplied() wal.Mark {
	return wal.Mark{Term: r.last.Term + 1, Index: r.last.Index}
}

// suspectForgot handles a leader that has counted an entry which this log lacks. The leader's report shows whether this
// log is only shorter, or contradicts the leader's.
func (r *replica) suspectForgot(node NodeID, from leaderTerm) {
	if !r.history.inUse() {
		r.state.halt(ErrForgot)
		return
	}
	if r.stopFollowing(node, from); !r.leaders.forgot() {
		r.leaders.refused.haltAt = r.now + r.peers.election
	}
}

// stopFollowing drops a leader's messages from now on, and asks it for a report.
func (r *replica) stopFollowing(node NodeID, from leaderTerm) {
	c := &r.leaders
	if c.refused.leaderTerm != from && !c.forgot() {
		c.refused = refusedLeader{leaderTerm: from, node: node, nonce: randomID()}
	}
	if r.raft.leader() == from.leader {
		r.gate.drop()
		r.raft.forgetLeader()
	}
	r.quiescer.wake()
	r.askRefusedLeader()
}

// askRefusedLeader asks the leader to have a majority confirm it.
func (r *replica) askRefusedLeader() {
	if l := &r.leaders.refused; r.now >= l.askAt {
		l.askAt = r.now + askTicksMin
		r.sender.sendRecovery(l.node, &codec.Recovery{Kind: codec.RecoveryAsk, To: l.leader, Nonce: l.nonce})
	}
}

// receiveRefusedReport handles the refused leader's response to an ask.
func (r *replica) receiveRefusedReport(in *inboundMessage) {
	l, f := &r.leaders.refused, in.recovering
	if r.ready(); r.state.halted() || f.Kind != codec.RecoveryReport || f.Nonce != l.nonce || f.From != l.leader {
		return
	}
	if id, _ := termList(in.history.Terms).idOf(l.term); l.termID != 0 && id != l.termID {
		return // the replica was elected twice in this term, and the other leadership is the refused one
	}
	if at := r.contradiction(in); at.Index != 0 && f.Term == l.term {
		r.noteConflict(Conflict{Node: in.from, Index: at.Index, Term: at.Term})
		l.haltAt = 0
	}
	switch {
	case r.leaders.forgot():
		r.state.halt(ErrForgot)
	case f.Confirmed && f.Term == l.term && f.Term >= r.raft.term:
		r.state.halt(ErrDiverged)
	}
}

// checkCandidate makes raft reject a candidate whose log contradicts this one. In a group that has lost nothing, such a
// candidate lacks a committed entry and cannot win anyway.
func (r *replica) checkCandidate(in *inboundMessage) {
	if r.ready(); r.contradiction(in).Index == 0 {
		return
	}
	// The candidate's uncommitted entries prove no conflict.
	at := r.history.contradiction(termsOf(in), min(r.raft.commit, in.history.Commit))
	if at.Index != 0 && r.raft.leader() == 0 {
		r.noteConflict(Conflict{Node: in.from, Index: at.Index, Term: at.Term})
	}
	in.m.LogTerm, in.m.Index = nil, nil
}

// noteConflict keeps a conflict for Status, until the replica follows a leader. It sends an event for a new one.
func (r *replica) noteConflict(c Conflict) {
	if old := r.conflict; old != nil && old.Node == c.Node && old.Index <= c.Index {
		return
	}
	r.conflict = &c
	if r.reportedConflict != c.Index {
		r.reportedConflict = c.Index
		r.report(Event{Kind: ReplicasDiffer, Node: c.Node, Index: c.Index})
	}
}

// distrusts reports whether a response comes from a member that has acknowledged entries which this leader never had.
// Its log has the same terms as this one with other entries, and no IDs that would show it. Its responses are dropped,
// and another voter takes over: the first entry of the next term contradicts the member's log.
func (r *replica) distrusts(node NodeID, m *raftpb.Message) bool {
	id, overstates := ReplicaID(m.GetFrom()), r.divergence.overstates(m)
	if !r.raft.isLeader() || !overstates && !r.peers.find(id).overstated() {
		return overstates
	}
	if p := r.peers.of(id); !p.overstates {
		p.overstates = true
		r.report(Event{Kind: ReplicasDiffer, Node: node, Index: Index(m.GetIndex())})
	}
	to := r.peers.bestTransferee(r.now, func(pr memberProgress) bool { return !r.peers.find(pr.id).overstated() })
	if to.id != 0 && !r.raft.transferring() {
		r.raft.transferLeadership(to.id)
	}
	return true
}
