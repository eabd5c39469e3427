package raftstore

import (
	"errors"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"weida/fsync"
	"weida/raftstore/internal/codec"
	"weida/raftstore/internal/transfer"
	"weida/segment"
	"weida/wal"
)

// This file holds what a replica does in step 3 of a round with the messages, frames and bodies of its peers.

// receiveAll handles what has arrived since the last round. Outside of a routine round it also repairs damage.
func (r *replica) receiveAll(routine bool) (cost int) {
	r.handleBodyEvents()
	if !routine {
		r.repair()
	}
	r.inbound = r.received.take(r.inbound)
	for i := range r.inbound {
		if !r.state.halted() {
			cost += r.receive(&r.inbound[i])
		}
		r.heartbeatIfLate()
	}
	return cost
}

// handleBodyEvents passes the events of this round to the bodyReplicator, and its results to Raft.
func (r *replica) handleBodyEvents() {
	b := &r.bodies
	events := b.takeEvents()
	for i := range events {
		cannotServe := false // a body of an entry in the log is damaged
		switch e := &events[i]; e.Kind {
		case transfer.FrameReceived, transfer.BodyReceived, transfer.BodyLost:
			b.receive(e, &r.members)
			if e.Payload.Kind == codec.LackingFrame && !r.keepsHistory() {
				r.repairs.noteLacking(e.From, e.Payload.Refs)
			}
		case transfer.BodiesFetched:
			b.endFetch(e.Fetched)
			cannotServe = r.respond(e.Fetched)
		case transfer.BodyNotSent:
			cannotServe = r.respond(e.Fetched) && damaged(e.Fetched.Damaged[0].Err)
		case transfer.SnapshotReceived:
			if r.recovering.takesSnapshot(e.Snapshot) {
				r.beginInstall(e.Snapshot)
			} else {
				b.discardSnapshot(e.Snapshot, nil)
			}
		case transfer.SnapshotObsolete:
			if r.recovering.takesSnapshot(e.Snapshot) {
				r.answerOldSnapshot(e.Snapshot)
			}
		case transfer.SnapshotSent:
			if e.Err != nil {
				b.retrySnapshot(e.To, e.Err)
			} else {
				r.raft.reportSnapshot(e.To, raft.SnapshotFinish)
			}
		}
		if cannotServe {
			r.transferForDamage()
		}
	}
	r.stepInstall()
}

// respond answers a request for bodies, and has the damaged ones repaired. Its result is bodyReplicator.respond's.
func (r *replica) respond(f *transfer.Fetched) (cannotServe bool) {
	leader := (r.raft.isLeader() || r.source.copiedBy(f.From)) && !off.tombstones
	state := transfer.Responder{Leader: leader, CaughtUp: r.lead.active(), Applied: r.last.Index, Taken: r.writer.has}
	if len(f.Damaged) > 0 && r.keepsHistory() {
		state.OthersLack = func(ref BodyRef) bool { return r.bodies.othersLack(ref, f.From, &r.members) }
	}
	damage, cannotServe := r.bodies.respond(f, state, &r.members)
	for _, d := range damage {
		r.repairs.reportDamage(d)
	}
	return cannotServe
}

// requestBodies asks for the missing and damaged bodies. A damaged replica also finds out who else cannot read them.
func (r *replica) requestBodies() { r.bodies.request(r.raft.leader(), &r.members, r.repairs.active()) }

// keepsHistory reports whether the machine has bodies that no worker will ever remove. Only such a group builds new
// replicas without a body that is lost.
func (r *replica) keepsHistory() bool {
	_, history := r.snap.listed(0)
	return history
}

// transferForDamage passes the leadership on, but not to a replica that has the same damage.
func (r *replica) transferForDamage() {
	r.peers.transferToBestOf(r.now, func(pr memberProgress) bool {
		node, _ := r.members.nodeOf(pr.id)
		return r.repairs.mayDoBetter(node)
	})
}

// repair is a replica's repair work in step 3.
func (r *replica) repair() {
	r.repairs.takeReports(r.now)
	if !r.writer.holding() && r.repairs.step() {
		r.appended = true
	}
	if !r.repairs.active() || r.state.halted() || off.repair {
		return
	}
	if r.bodies.install == nil { // the state does not list the bodies of an install yet
		r.repairs.findDigests(r.machine, r.last.Index)
	}
	inline, replaced, err := r.repairs.fetchBodies(r.bodies.staged, r.last.Index)
	if r.appended = r.appended || replaced; err != nil {
		r.state.halt(err)
	}
	if len(inline) == 0 {
		return
	}
	if err := r.repairs.rewrite(inline, r.bodies.staged); err != nil {
		r.state.writeFailed(err)
		return
	}
	r.appended = true
	r.flushes.wroteExtra()
	r.log.Trim() // a compaction that met the damaged copy can finish
}

// receive passes one message from a peer on according to its kind.
func (r *replica) receive(in *inboundMessage) (cost int) {
	r.history.active = r.history.active || in.history.Terms != nil
	switch q := &in.notice; {
	case r.source.fenced(in):
	case in.hash != nil:
		if r.members.checkAddress(in.hash.To, in.hash.From, in.from) {
			r.states.receive(in.hash)
		}
	case in.recovering != nil:
		return r.receiveRecovery(in)
	case r.recovering != nil:
		if r.recovering.observe(in, r.now) {
			r.sendKnown(in.from, in.m)
		}
	case in.refused != 0:
		r.peers.unreachable(in.from)
		r.election.preVoteRefused()
	case in.m != nil:
		return r.receiveRaft(in)
	case !r.members.checkAddress(q.To, q.From, in.from):
	case q.Known:
		r.receiveKnown(in)
	case r.followsLeader(in, leaderTerm{q.From, q.Term}):
		r.receiveQuiesce(q.From, wal.Mark{Term: q.Term, Index: q.Commit})
	}
	return 0
}

// receiveRaft checks a Raft message. An append then goes to the gate, and any other message to raft.
func (r *replica) receiveRaft(in *inboundMessage) (cost int) {
	m := in.m
	if !r.members.checkMessage(m, in.from) {
		return 0
	}
	if !off.appendWakes || m.GetType() != raftpb.MsgApp {
		r.quiescer.wake()
	}
	switch m.GetType() {
	case raftpb.MsgApp:
		switch {
		case r.bodies.install != nil:
			return 0 // a snapshot is about to replace the log
		case !r.followsLeader(in, senderOf(m)):
			return 0
		case r.divergence.appendDiverges(m, r.last):
			r.refuseLeader(in.from, senderOf(m), r.afterApplied())
			return 0
		case Term(m.GetTerm()) >= r.raft.term: // raft stores nothing of a stale leader's append, but responds
			return r.receiveAppend(m)
		}
	case raftpb.MsgAppResp, raftpb.MsgHeartbeatResp:
		if r.distrusts(in.from, m) {
			return 0
		}
		if isCampaignRequest(m) {
			r.receiveCampaignRequest()
			return 0
		}
		r.timer.unanswered = 0
		took := r.peers.responded(m, in.epoch, r.now, r.host.clock.Load())
		r.disks.acknowledged(in.from, took, r.now)
		r.pacer.responded(in.from, m, r.raft.term)
	case raftpb.MsgHeartbeat:
		if !r.followsLeader(in, senderOf(m)) {
			return 0
		}
		if r.divergence.lostEntries(m) {
			r.suspectForgot(in.from, senderOf(m))
			return 0
		}
		if r.history.inUse() {
			r.leaders.limitCommit(m, r.raft.commit)
		}
		r.heard(Term(m.GetTerm()))
	case raftpb.MsgVote, raftpb.MsgPreVote:
		if r.leaders.forgot() {
			return 0
		}
		r.sendKnown(in.from, m)
		r.checkCandidate(in)
		r.receiveCandidate(in.from, m)
		return 0
	case raftpb.MsgPreVoteResp:
		if !r.countsPreVote(in.from, m) {
			return 0
		}
	default:
	}
	r.raft.step(m)
	return 0
}

// heard is called before raft gets an append or a heartbeat of a term.
func (r *replica) heard(term Term) {
	if term >= r.raft.term {
		r.timer.heard(r.now)
	}
}

// receiveAppend offers the gate an append of the leader, or of the log that a recovering replica copies.
func (r *replica) receiveAppend(m *raftpb.Message) (cost int) {
	r.machine.LeaderCommitted(Index(m.GetCommit()))
	if list := m.GetEntries(); len(list) > 0 && !beginsTerm(list[len(list)-1]) {
		r.quiescer.used()
	}
	return r.gate.offer(m, r.admit)
}

// beginsTerm reports whether an entry is the one that a new leader appends.
func beginsTerm(e *raftpb.Entry) bool {
	return len(e.GetData()) == 0 || e.GetType() == raftpb.EntryNormal && codec.TermID(e.GetData()) != 0
}

// retryGate admits the appends that no longer have to wait, and requests the bodies that the others lack.
func (r *replica) retryGate() (cost int) {
	if r.tasks.idle() {
		r.state.unblock(needsJob)
	}
	if r.state.halted() {
		return 0
	}
	cost = r.gate.retry(r.admit)
	if r.gate.claimAhead(r.log) {
		r.requestBodies()
	}
	return cost
}

// admit is the replica's admitFunc. It drops an append for which the disk is full.
func (r *replica) admit(m *raftpb.Message) (cost int, rest *raftpb.Message) {
	for m != nil {
		n, size := 0, int64(0)
		if len(m.GetEntries()) > 0 {
			if r.writer.holding() {
				return cost, m
			}
			if Index(m.GetIndex()) > r.log.Last().Index { // raft rejects it, so it needs no entries and no bodies
				size = segment.BatchOverhead + entryCost(m.GetEntries()[0])
				m = cutAppend(m, m.GetIndex(), m.GetLogTerm(), nil)
			} else if n, size = r.gate.storable(r.log, m); n == 0 {
				return cost, m
			}
			if err := r.reserve(min(size, segment.MediumBatchMax)); errors.Is(err, fsync.ErrDiskFull) {
				return cost, nil
			} else if err != nil {
				return cost, m
			}
		}
		head, tail := split(m, n)
		r.heard(Term(head.GetTerm()))
		r.raft.step(head)
		r.ready()
		if cost += int(size); r.state.halted() {
			break
		}
		m = tail
	}
	return cost, nil
}

// receiveQuiesce quiesces a follower whose log equals the leader's. The frame is stepped as a heartbeat. Only a
// follower that keeps ticking sends the response, which wakes the leader.
//
// The leader sends the frame only to members that have acknowledged the entry last. One that lacks it commits nothing,
// and asks for real heartbeats, which show whether it has lost entries.
func (r *replica) receiveQuiesce(from ReplicaID, last wal.Mark) {
	stored, commit := r.writer.stores(last), Index(0)
	if stored && !off.quiesceCommit {
		commit = last.Index
	}
	equal := (stored || off.quiesceEqual) && r.quiescer.followerMay(from, last, len(r.gate.waiting) > 0)
	r.sender.muted = equal
	r.heard(last.Term)
	r.raft.stepCommit(from, r.rid, last.Term, commit)
	r.ready()
	r.sender.muted = false
	r.quiescer.quiescent = equal && !r.state.halted()
	if !stored && !equal {
		r.askLeader()
	}
}

// sendKnown tells a candidate which configuration entry is applied here. A candidate that has missed the end of a joint
// configuration needs the votes of the removed replicas. Those may have longer logs, and then neither vote for it nor
// campaign, so only this frame lets it continue.
//
// The frame does not say in which term the entry was committed, and a leader of an earlier term may lack the entry. A
// candidate with a lower term is therefore first brought up to this replica's term, and is told when it asks again.
func (r *replica) sendKnown(from NodeID, vote *raftpb.Message) {
	conf := r.members.conf
	if conf.term == 0 || r.raft.isLeader() || off.known {
		return
	}
	r.ready()
	candidate, theirs := ReplicaID(vote.GetFrom()), Term(vote.GetTerm())
	if vote.GetType() == raftpb.MsgPreVote {
		theirs-- // a pre-vote names the next term
	}
	switch {
	case theirs >= r.raft.term:
		r.sender.sendKnown(from, candidate, wal.Mark{Term: conf.term, Index: conf.index})
	case r.writer.hard.want.Vote != vote.GetFrom(): // not the first member of a new group, nor a late message
		reject := newMessage(raftpb.MsgPreVoteResp, r.rid, candidate, r.raft.term)
		reject.Reject = new(true)
		r.sender.sendMessage(from, reject)
	}
}

// receiveKnown commits an entry that another member knows to be committed, if this replica has no leader and stores
// that entry. Raft sees a heartbeat of the sender, and then forgets it as leader.
func (r *replica) receiveKnown(in *inboundMessage) {
	from, entry := in.notice.From, wal.Mark{Term: in.notice.Term, Index: in.notice.Commit}
	if r.ready(); r.state.halted() {
		return
	}
	if r.divergence.knownDiverges(from, entry, r.last) {
		if from == r.raft.leader() || !r.history.inUse() {
			r.refuseLeader(in.from, leaderTerm{from, r.raft.term}, r.afterApplied())
		}
		return
	}
	if r.raft.leader() != 0 || entry.Index <= r.raft.commit || !r.writer.stores(entry) ||
		r.history.list.differsAt(in.history.Terms, entry.Index) {
		return
	}
	r.sender.muted = true
	r.raft.stepCommit(from, r.rid, r.raft.term, entry.Index)
	r.raft.forgetLeader()
	r.ready()
	r.sender.muted = false
}

// receiveRecovery handles a recovery frame. A request goes to the logSource, and a response to the recovery.
func (r *replica) receiveRecovery(in *inboundMessage) (cost int) {
	f := in.recovering
	if !r.members.checkAddress(f.To, f.From, in.from) {
		return 0
	}
	if f.Kind != codec.RecoveryAsk && f.Kind != codec.RecoveryPull {
		return r.receiveRecoveryResponse(in)
	}
	if r.source == nil {
		r.source = &logSource{
			groupEnv: r.groupEnv, state: &r.state, applied: &r.last, raft: &r.raft, writer: &r.writer, sender: &r.sender,
			members: &r.members, gate: &r.gate, bounds: &r.divergence.bounds,
			fences: map[NodeID]uint64{}, copiers: map[NodeID]int64{},
		}
	}
	if r.ready(); r.state.halted() {
		return 0
	}
	if f.Kind == codec.RecoveryPull {
		r.active() // reading may open files
		return r.source.servePull(in.from, f)
	}
	if r.recovering != nil {
		r.recovering.asked(f.From, r.now)
	}
	if _, member := r.members.conf.find(f.From); member && r.raft.isLeader() {
		r.confirmAsk(in.from, f)
	}
	r.source.sendReport(in.from, f, r.recovering != nil, false)
	return 0
}

// receiveRecoveryResponse handles the response to an ask or a pull. A recovering replica must not continue its log with
// one that has another leader in one of its terms.
func (r *replica) receiveRecoveryResponse(in *inboundMessage) (cost int) {
	if r.recovering == nil {
		r.receiveRefusedReport(in)
		return 0
	}
	m := r.recovering.receiveResponse(in, r.now)
	if c := r.recovering.copy; c != nil && c.source.Replica == in.recovering.From && in.recovering.Nonce == c.nonce {
		if at := r.history.contradiction(in.history.Terms, 0); at.Index != 0 {
			r.refuseLeader(in.from, leaderTerm{}, at)
			return 0
		}
	}
	if m == nil {
		return 0
	}
	return r.receiveAppend(m)
}

// confirmAsk begins a leader's ReadIndex for an ask. The log is reported again once a majority has responded.
func (r *replica) confirmAsk(from NodeID, ask *codec.Recovery) {
	r.quiescer.wake()
	// Until it responds again, its match index is no evidence, and no reason to transfer the leadership to it.
	*r.peers.of(ask.From) = peer{id: ask.From, heard: -1, caughtUp: -1}
	r.raft.reportUnreachable(ask.From)
	s, confirmed := r.source, confirmedAsk{from, ask, r.raft.term}
	switch {
	case off.recoverConfirm:
		s.confirmed = append(s.confirmed, confirmed)
	case ask.Term > r.raft.term:
		if !off.recoverStepDown { // the replica would have rejected the next append in the same way
			reject := newMessage(raftpb.MsgAppResp, ask.From, r.rid, ask.Term)
			reject.Reject = new(true)
			r.raft.step(reject)
			r.ready()
		}
	default:
		// After an error there is no confirmed report, and the replica asks again.
		_ = r.Confirm(func(err error) {
			if err == nil {
				s.confirmed = append(s.confirmed, confirmed)
				r.handle.enqueue()
			}
		})
	}
}
