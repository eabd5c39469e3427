package raftstore

import "go.etcd.io/raft/v3"

// This file holds what a replica does when time passes, and when a node comes or goes.

// replicaTimer says when a replica gets its next tick. All times are ticks of the replica, unless they say otherwise.
type replicaTimer struct {
	seenAt  int64 // the host's tick when the shard last called the replica
	tickAt  int64 // 0 while the replica needs no ticks; its time then stands still
	raftAt  int64 // raft has the ticks up to this one
	heardAt int64 // when a follower last heard from its leader
	asked   bool  // it has asked for a heartbeat since then
	// unanswered counts the ticks that a leader's raft has got since the last response of any member.
	unanswered int64
}

// heard notes a message that resets raft's election timer.
func (t *replicaTimer) heard(now int64) { t.raftAt, t.heardAt, t.asked = now, now, false }

// passTime begins each call of the shard. It adds the ticks since the last one to the replica's time.
func (r *replica) passTime() {
	t := &r.timer
	if t.tickAt != 0 {
		r.now += r.shard.now - t.seenAt
	}
	t.seenAt = r.shard.now
	if r.quiescer.draining || r.raft.leader() == 0 {
		t.raftAt = r.now
	}
}

// deadline implements shardGroup.
func (r *replica) deadline() int64 {
	if r.repeatsStop() {
		return (r.shard.now/r.peers.election + 1) * r.peers.election
	}
	if r.state.ended() {
		return 0
	}
	at := earliest(r.parkAt(), earliest(r.writer.hard.flag.dueAt(r.host), r.flushes.lateAt()))
	r.drain()
	if r.timer.tickAt = r.nextTick(); r.timer.tickAt == 0 {
		return at
	}
	return earliest(at, r.shard.now+r.timer.tickAt-r.now)
}

// repeatsStop reports whether this is a halted leader whose followers may still be quiescent. Nothing else would wake
// them, because its node is alive.
func (r *replica) repeatsStop() bool {
	return r.state.halted() && r.state.phase == phaseOpen && r.sender.stopRepeats > 0
}

// nextTick returns when the replica needs a tick, or 0. A message that takes its usual time causes none.
//
//	state                                                    next tick
//	it has a repair, a missing body or other work to retry   the next one
//	it is quiescent                                          none; the beats of nodes replace it (liveness.go)
//	it has no leader                                         when its election has a step to take
//	it leads                                                 after two ticks; it then quiesces if nothing is left
//	it follows                                               after its patience, and then each one
func (r *replica) nextTick() int64 {
	q, t, next := &r.quiescer, &r.timer, r.now+1
	switch {
	case r.repairs.active() || r.writer.hard.paused || !r.members.recorded || r.bodies.needsTicks(r.raft.isLeader()):
		return next
	case q.quiescent, r.election.alone && !r.hasWork():
		return 0
	case q.draining:
		return max(next, q.drainedAt)
	case r.raft.leader() == 0 && !r.hasWork():
		return next + r.election.idleTicks(r.now)
	case r.raft.leader() == 0, r.recovering != nil, r.needsRound():
		return next
	case r.raft.isLeader():
		return max(next, t.raftAt+min(quiesceTicks, r.sender.heartbeat))
	}
	return max(next, t.heardAt+r.patience())
}

// patience is how long a follower waits for its leader's next message or quiesce frame without a tick.
func (r *replica) patience() int64 {
	return max(r.peers.election/2, r.sender.heartbeat+quiesceTicks+1)
}

// expired implements shardGroup. Raft gets at most one of the ticks by which the shard is late, so that a replica does
// not take that delay for a silent leader.
func (r *replica) expired() workSet {
	if r.repeatsStop() {
		r.sender.repeatStop()
	}
	if r.passTime(); r.state.ended() {
		return 0
	}
	r.rest()
	t := &r.timer
	if t.tickAt == 0 || r.now < t.tickAt {
		return 0
	}
	late := r.now - t.tickAt
	r.ticks = 1 + int(late)
	t.raftAt += max(late-1, 0)
	if (r.quiescer.draining || r.raft.leader() == 0) && !r.needsRound() {
		return workTick
	}
	return workAll
}

// rest does what follows the end of the appends: it gives up the unflushed flag, and parks the log.
func (r *replica) rest() {
	r.writer.hard.flag.tick(&r.flushes)
	if at := r.flushes.lateAt(); at != 0 && at <= r.shard.now {
		r.host.monitor.late.Store(true)
	}
	if r.handle.work != 0 || r.hasWork() || !r.mayPark() {
		return
	}
	// If the node restarts without reaching a peer, it still knows that the last entries are committed.
	r.log.Committed(r.writer.recordableCommit(r.raft.commit))
	if r.park(r.now); r.parking.parked {
		r.shrink()
	}
}

// hasWork reports whether something needs the open log.
func (r *replica) hasWork() bool {
	w := &r.writer
	return r.busy() || r.bodies.busy(r.raft.isLeader()) || w.hard.running != 0 || w.holding() ||
		len(w.responses.list) > 0 || r.repairs.active() || w.hard.flag.pending() || r.recovering.copying()
}

// needsRound reports whether a disk or the log is degraded, or something waits that a round would retry.
func (r *replica) needsRound() bool {
	w := &r.writer
	degraded := r.state.halted() || r.state.blocked(needsJob|diskFull) || r.state.noSpaceErr != nil || w.hard.paused ||
		r.repairs.active() || r.host.anyDiskDegraded() || w.responses.stalled(r.now-r.sender.heartbeat)
	writing := w.holding() || !w.hard.durable() || len(w.deferred) > 0 || len(r.gate.waiting) > 0 || r.proposePaused ||
		r.proposals.any() || r.flushes.extraUnflushed
	return degraded || writing || r.recovering.due(r.now) || r.state.phase != phaseOpen ||
		r.bodies.busy(r.raft.isLeader()) || r.members.removed || r.members.changing() || !r.members.recorded ||
		len(r.reads.waiting) > 0 || r.leaders.forgot()
}

// drain has the quiescer look whether this is a leader that waits for nothing.
func (r *replica) drain() {
	busy := !r.raft.isLeader() || !r.state.running() || r.proposals.any() || r.snap.request != notRequested ||
		len(r.reads.waiting) > 0 || r.disks.transferAt != 0
	r.quiescer.drain(busy, r.last.Index, r.now)
}

// tick passes the ticks of this round, if it has any, to the replica's parts and to raft.
func (r *replica) tick() {
	n := r.ticks
	if r.ticks = 0; n == 0 {
		return
	}
	if r.leaders.forgot() && r.now >= r.leaders.refused.haltAt {
		r.state.halt(ErrForgot)
		return
	}
	r.gate.now += n
	r.bodies.staged.Tick(n)
	if r.bodies.tickInstall(n) {
		r.reclaim()
	}
	for _, id := range r.bodies.tick(n) {
		r.raft.reportSnapshot(id, raft.SnapshotFailure)
	}
	r.requestBodies()
	r.writer.hard.paused, r.proposePaused = false, false
	if r.repairs.active() && r.raft.isLeader() && !r.raft.transferring() && r.repairs.transferDue(r.now) {
		r.quiescer.wake()
		r.transferForDamage()
	}
	r.tickRaft()
}

// tickRaft gives raft the ticks that it lacks, unless the replica is quiescent or about to be.
func (r *replica) tickRaft() {
	q, t := &r.quiescer, &r.timer
	n := r.now - t.raftAt
	t.raftAt = r.now
	if r.recovering != nil || q.suspended() || r.raft.leader() == 0 {
		return
	}
	if r.drain(); q.draining {
		if r.now >= q.drainedAt {
			q.draining, q.quiescent = false, true
			r.sender.sendQuiesce()
		}
		return
	}
	if !r.raft.isLeader() && !t.asked && r.now >= t.heardAt+r.patience() {
		t.asked = true
		r.askLeader()
	}
	if t.unanswered += n; !r.raft.isLeader() {
		t.unanswered = 0
	}
	for ; n > 0 && !r.state.halted(); n-- {
		r.raft.tick()
	}
	r.checkQuorumEarly()
	if !r.state.halted() && r.raft.transferring() {
		r.sender.repeatTimeoutNow()
	}
}

// checkQuorumEarly ends the leadership of a replica that no member has answered for over an election timeout. Raft
// gets no ticks while all goes well, so it would need two whole timeouts: its first check only forgets old responses.
func (r *replica) checkQuorumEarly() {
	if r.timer.unanswered < r.peers.election*4/3 || r.state.halted() {
		return
	}
	r.timer.unanswered = 0
	r.sender.announceEnd(r.now) // the members may still hear this leader
	for n := r.peers.election; n > 0 && r.raft.isLeader() && !r.state.halted(); n-- {
		r.raft.tick()
	}
}

// askLeader asks the leader for heartbeats.
func (r *replica) askLeader() {
	if leader, ok := r.members.conf.find(r.raft.leader()); ok {
		r.sender.sendCampaignRequest(leader)
	}
}

// nodeChanged implements shardGroup.
func (r *replica) nodeChanged(n NodeID) bool {
	r.passTime()
	diskChanged := n == r.host.o.Node || n == openingChanged
	switch {
	case r.state.ended():
		return false
	case r.recovering != nil:
		if !diskChanged {
			r.recovering.askBy(r.now)
		}
		return !diskChanged
	case r.raft.isLeader():
		if !diskChanged {
			if _, member := r.members.replicaOn(n); !member {
				return false
			}
			r.peers.unreachable(n)
		}
		if r.wakesInTurn(n) {
			return r.hasReturnedMember() && r.catchUp.claim.acquire(priorityIdle)
		}
		r.quiescer.wake()
		return true
	case r.election.phase != settled && (diskChanged || hasNode(r.members.conf.members, n)):
		r.election.nodeChanged(r.now)
		return true
	case diskChanged, !r.quiescer.wakesFollower(n):
		return false
	}
	r.quiescer.wake()
	if !off.forgetLeader {
		r.raft.forgetLeader()
	}
	return true
}

// shrink frees idle memory.
func (r *replica) shrink() {
	r.applies, r.inbound = nil, nil
	r.raft.storage.forget()
	r.writer.responses.shrink()
	r.pacer.shrink()
}
