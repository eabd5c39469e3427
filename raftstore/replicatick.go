package raftstore

import "go.etcd.io/raft/v3"

// This file holds what a replica does when time passes, and when a node comes or goes.

// ticked implements shardGroup. If nothing else is waiting, it ticks raft outside the round: with a thousand active
// groups, a round for each at every tick would cost more than their messages do.
func (r *replica) ticked(n int) bool {
	r.endSkip()
	r.now += int64(n)
	if r.quiescer.quiescent && !r.repairs.active() && !r.writer.hard.paused {
		return false
	}
	r.ticks += n
	periodic := r.now%roundEveryTicks == 0 && !r.shard.busy() && r.election.phase == settled
	if r.handle.work != 0 || periodic || r.needsRound() {
		return true
	}
	role, quiescent := r.lead.told, r.quiescer.quiescent
	r.tickRaft()
	r.ready()
	r.elect()
	r.peers.clearProbed()
	return r.state.halted() || r.appended || len(r.applies) > 0 || r.quiescer.quiescent != quiescent ||
		r.lead.role() != role
}

// endSkip counts the ticks that the shard has skipped. On a busy shard, a routine round lets it skip the rest too.
func (r *replica) endSkip() {
	h := r.handle
	r.now += int64(h.skipped)
	if r.saver.skipping && h.skipped > 0 {
		r.quiescer.idle += h.skipped
		r.writer.hard.flag.idle += h.skipped
		if !r.raft.isLeader() && !r.quiescer.quiescent {
			r.saver.withheld += h.skipped
		}
	}
	h.skipped = 0
	if !r.saver.skipping || !h.work.routine() {
		h.skip, r.saver.skipping = 0, false
	}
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
		len(r.reads.waiting) > 0
}

// tickRaft passes the elapsed ticks to raft and the replica's timers. Raft gets at most two at once, so that a replica
// whose shard was delayed does not take that for a silent leader.
func (r *replica) tickRaft() {
	n := r.ticks
	if r.ticks = 0; n == 0 {
		return
	}
	r.saver.saved = false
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
	if r.recovering != nil || r.quiescer.suspended() || r.raft.leader() == 0 {
		return
	}
	busy := r.state.halted() || r.proposals.any() || r.snap.request != notRequested || len(r.reads.waiting) > 0 ||
		r.disks.transferAt != 0
	if r.quiescer.leaderMay(busy, r.last.Index, r.now) {
		if r.quiescer.drain(n) {
			r.sender.sendQuiesce()
		}
		return
	}
	if n = min(n, 2); !r.raft.isLeader() {
		n = r.saver.followerTicks(n, r.now)
	} else if r.shard.busy() && len(r.reads.waiting) == 0 && // only a tick repeats the heartbeat of a read
		r.saver.leaderSkips(&r.peers, r.now, r.sender.heartbeat, r.log.Last().Index) {
		n = 0
	}
	r.saver.saved = n == 0
	for range n {
		if !r.state.halted() {
			r.raft.tick()
		}
	}
	if !r.state.halted() && r.raft.transferring() {
		r.sender.repeatTimeoutNow()
	}
}

// nodeChanged implements shardGroup.
func (r *replica) nodeChanged(n NodeID) bool {
	r.endSkip()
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
		r.quiescer.wakeForNode()
		return true
	case r.election.phase != settled && (diskChanged || hasNode(r.members.conf.members, n)):
		r.election.nodeChanged(r.now)
		return true
	case diskChanged, !r.quiescer.wakesFollower(n):
		return false
	}
	r.quiescer.wakeForNode()
	if !off.forgetLeader {
		r.raft.forgetLeader()
	}
	return true
}

// tick implements shardGroup. A replica needs ticks until it is parked, and quiescent or without any peer.
func (r *replica) tick(n int) bool {
	if r.state.ended() {
		return false
	}
	q, w := &r.quiescer, &r.writer
	if q.idle += n; q.idle > 1 && !q.parked {
		r.writeCommitIndex() // the quotas may have postponed it
	}
	w.hard.flag.tick(&r.flushes, n)
	if r.flushes.stalled(r.host.clock.Load() - backgroundLateTimeouts*r.peers.election) {
		r.host.monitor.late.Store(true)
	}
	busy := r.busy() || r.bodies.busy(r.raft.isLeader()) || w.hard.running != 0 || w.holding() ||
		len(w.responses.list) > 0 || r.repairs.active() || w.hard.flag.pending() || r.recovering.copying()
	due := !busy && q.parkDue(r.shard.parkTicks())
	if due && !r.mayPark() {
		if q.quiescent && !r.shard.busy() {
			r.handle.skip = r.idleWrites.pause(r.id, len(r.shard.awake), r.host.clock.Load())
		}
	} else if due {
		// If the node restarts without reaching a peer, it still knows that the last entries are committed.
		r.log.Committed(w.recordableCommit(r.raft.commit))
		if q.parked = r.park(r.now); q.parked {
			r.shrink()
		}
	}
	if q.parked && !busy {
		r.handle.skip = r.election.idleTicks(r.now)
	} else if r.shard.busy() && !r.needsRound() {
		r.handle.skip, r.saver.skipping = r.saver.skippable(r.now, q.quiescent), true
	}
	return !q.quiescent && !r.election.alone || !q.parked || busy
}

// shrink frees idle memory.
func (r *replica) shrink() {
	r.applies, r.inbound = nil, nil
	r.raft.storage.forget()
	r.writer.responses.shrink()
	r.pacer.shrink()
}
