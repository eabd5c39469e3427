package raftstore

import (
	"cmp"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// This file connects a replica's election to Raft and to the messages of the other voters.

func (r *replica) initElection(o *ReplicaOptions) {
	e := &r.election
	e.timeout, e.prompt = r.peers.election, o.Prompt
	e.jitter = replicaHash(r.id, o.Self)
	e.claim.slots, e.claim.wake = &r.host.elections, r.handle.enqueue
	r.transfer.claim.slots, r.transfer.claim.wake = e.claim.slots, e.claim.wake
	r.catchUp.claim.slots, r.catchUp.claim.wake = &r.host.catchUps, e.claim.wake
	r.ranking = ranking{group: r.id, members: &r.members, nodes: r.host, preferred: o.Preferred}
}

// elect advances the election. It is called at every tick and round, after Raft's Readys are handled.
func (r *replica) elect() {
	if r.state.halted() {
		return
	}
	r.transfer.step(r.raft.leader() == 0 || r.raft.transferring(), r.now)
	r.stepCatchUp()
	e := &r.election
	if !r.updateElection() {
		return
	}
	if e.owesPreVote {
		r.grantFirstPreVote()
	}
	if r.expedited.Load() && e.request(r.now) {
		r.sender.sendCampaignRequest(e.candidate)
	}
	if !e.needsStep(r.now) {
		return
	}
	r.ranking.idle = !e.prompt && !e.requested && !e.inUse && !e.outOfTurn
	t := r.ranking.turn()
	t.firstBusy = t.rank > 0 && r.host.electing(t.first.Node)
	switch e.step(r.now, t) {
	case doCampaign:
		r.raft.campaign()
		r.ready()
		r.releaseResponses() // its own pre-vote
		r.ready()
		r.updateElection()
	case doRequest:
		r.sender.sendCampaignRequest(t.first)
	case doNothing:
	}
}

// grantFirstPreVote answers the pre-vote of a new group's first member, for which this replica was created with its
// vote. The request was lost if that member opened its log first, and it would be repeated only after preVoteTicks.
func (r *replica) grantFirstPreVote() {
	r.election.owesPreVote = false
	if first := r.ranking.preferred; first != 0 && r.writer.hard.want.Vote == uint64(first) {
		r.send(newMessage(raftpb.MsgPreVoteResp, r.rid, first, r.raft.term))
	}
}

// updateElection brings the election in line with Raft's state, and reports whether this replica may have to campaign.
func (r *replica) updateElection() bool {
	e, state := &r.election, r.raft.soft.RaftState
	switch {
	case r.state.halted():
		return false
	case r.raft.isLeader() && !r.lead.active():
		e.awaitVotes(r.now, len(r.writer.responses.list) > 0) // its first entry is being flushed
		return false
	case r.raft.leader() != 0:
		r.leaderKnown()
		return false
	case r.recovering != nil || r.leaders.forgot() || !r.members.conf.votes(r.rid):
		e.end()
		return false
	case e.phase == settled:
		e.begin(r.now)
		e.inUse = r.quiescer.inUse()
		if state == raft.StatePreCandidate { // Raft's timer has run out
			e.beginPreVote(r.now)
		}
	}
	e.slowFlush = r.host.monitor.slowFlush(r.host.clock.Load())
	if state == raft.StateCandidate && e.votedIn != r.raft.term {
		e.beginVote(r.now, r.raft.term)
	}
	e.awaitVotes(r.now, r.writer.hard.running != 0)
	return true
}

// leaderKnown ends the election, if there is one.
func (r *replica) leaderKnown() {
	r.ranking.preferred, r.ranking.former = 0, r.raft.leader()
	if (leaderTerm{r.raft.leader(), r.raft.term}) != r.leaders.refused.leaderTerm {
		r.conflict = nil
	}
	if r.election.phase != settled {
		r.election.end()
	}
	if r.expedited.Load() {
		r.expedited.Store(false)
	}
}

// receiveCandidate gives Raft a request for a vote or a pre-vote, and tells the election of it.
func (r *replica) receiveCandidate(from NodeID, m *raftpb.Message) {
	if r.ready(); r.state.halted() {
		return
	}
	term, vote := r.raft.term, r.writer.hard.want.Vote
	if ReplicaID(m.GetFrom()) == r.raft.leader() && Term(m.GetTerm()) > term {
		r.raft.forgetLeader() // it was closed, and has opened again
		r.ready()
	}
	r.raft.step(m)
	r.ready()
	electing, candidate := r.updateElection(), Member{Replica: ReplicaID(m.GetFrom()), Node: from}
	switch {
	case m.GetType() == raftpb.MsgVote:
		r.host.sawElection(from)
		if electing && (r.raft.term != term || r.writer.hard.want.Vote != vote) {
			r.election.voteSeen(r.now, candidate)
		}
	case electing:
		last := r.log.Last()
		order := cmp.Or(cmp.Compare(Term(m.GetLogTerm()), last.Term), cmp.Compare(Index(m.GetIndex()), last.Index))
		if order < 0 || Term(m.GetTerm()) > term {
			r.election.preVoteSeen(r.now, candidate, order, candidate.Replica < r.rid)
		}
	case !r.raft.isLeader():
		// The pre-vote has woken this follower. A leader that is alive must wake too, or the follower would time out.
		r.askLeader()
	}
}

// countsPreVote reports whether Raft gets a response to a pre-vote.
func (r *replica) countsPreVote(from NodeID, m *raftpb.Message) bool {
	if m.GetReject() {
		r.election.preVoteRefused()
		if r.election.requested { // the voter has the better log, and is the one to campaign
			r.sender.sendCampaignRequest(Member{Replica: ReplicaID(m.GetFrom()), Node: from})
		}
		return true
	}
	r.ready()
	return r.updateElection() && r.raft.soft.RaftState == raft.StatePreCandidate && r.election.preVoteGranted(r.now)
}

// receiveCampaignRequest handles the request of a voter at whose node a client waits, or of a follower that wants
// heartbeats.
func (r *replica) receiveCampaignRequest() {
	if r.raft.isLeader() {
		r.quiescer.askedUntil = r.now + 2*r.sender.heartbeat
	}
	if r.ready(); r.updateElection() {
		r.election.request(r.now)
		r.election.takeTurn(r.now)
	}
}

// mayTransfer reports whether a leadership transfer may begin now. Otherwise the group gets a round when it may.
func (r *replica) mayTransfer(p priority) bool {
	if r.election.prompt {
		p = priorityControl
	}
	return r.transfer.begin(p, r.now+r.peers.election)
}

// canTakeOver repeats the checks of Reconfigure for a transfer, which may have waited for its slot.
func (r *replica) canTakeOver(to ReplicaID) bool {
	r.published.mu.Lock()
	status := r.published.readLocked(r.host)
	r.published.mu.Unlock()
	v := changeValidator{status: &status, nodes: r.host, node: r.host.o.Node}
	return v.checkTransferee(to) == nil
}

// releaseSlots is called when the replica halts or stops.
func (r *replica) releaseSlots() {
	r.election.end()
	r.transfer.claim.release()
	r.catchUp.release()
}
