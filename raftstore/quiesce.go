package raftstore

import (
	"sync/atomic"

	"weida/wal"
)

// A replica is working or quiescent. A quiescent one gets no ticks and sends nothing.
//
//	leader                                                follower
//	has waited for nothing for two ticks: all is applied,
//	every member that is up has it all ──▶ quiesce{term, last} ──▶ same log? yes: commits it, and is quiescent
//	is quiescent                       ◀── a response ◀─────────────────────  no: that wakes the leader
//	                                   ◀── a request ◀─────────────────────── no frame for half an election timeout
//
// A raft message, a proposal or a configuration change wakes a replica. So does a node that comes, goes or is silent:
// the liveness of nodes replaces the heartbeats of all their groups. When the leader's node is gone, the followers
// forget the leader, because they would refuse to vote otherwise. Their elections then choose the one that campaigns.

const (
	// quiesceTicks is how long a leader waits for nothing before it quiesces. A busy queue has its next message by then.
	// Raft gets no ticks meanwhile, so that the last heartbeats, which leave at the next tick, get their responses first.
	quiesceTicks = 2
	// inUseTimeouts is for how many election timeouts a group counts as in use after a proposal.
	inUseTimeouts = 3
)

// quiescer decides whether a replica is quiescent. All times are ticks of the replica, unless they say otherwise.
type quiescer struct {
	raft    *raftNode
	writer  *logWriter
	members *membership
	peers   *peers
	lead    *leadership
	clock   *atomic.Int64 // the host's

	quiescent  bool
	inUseUntil int64 // a tick of the host

	// of a leader
	draining   bool  // it waits for nothing, and is not quiescent yet
	drainedAt  int64 // when it may quiesce
	drainIndex Index // its last index when it began to drain
	askedUntil int64 // a member has asked for heartbeats, so it does not drain before this
}

// used notes a proposal, or an append that holds one.
func (q *quiescer) used() { q.inUseUntil = q.clock.Load() + inUseTimeouts*q.peers.election }

// inUse reports whether the group has had a proposal lately, so that a client may soon wait for it.
func (q *quiescer) inUse() bool { return q.clock.Load() < q.inUseUntil }

// priority returns the priority of a transfer that cannot wait long.
func (q *quiescer) priority() priority {
	if q.inUse() {
		return priorityInUse
	}
	return priorityIdle
}

// suspended reports whether raft gets no ticks. A removed replica becomes quiescent at once.
func (q *quiescer) suspended() bool {
	q.quiescent = q.quiescent || q.members.removed
	return q.quiescent
}

// drain updates draining. busy says that the replica has other work in progress.
func (q *quiescer) drain(busy bool, applied Index, now int64) {
	was := q.draining
	q.draining = !q.quiescent && !busy && now >= q.askedUntil && q.leaderMay(applied, now)
	if q.draining && (!was || q.drainIndex != applied) {
		q.drainedAt, q.drainIndex = now+quiesceTicks, applied
	}
}

// leaderMay reports whether this replica leads, and has replicated and applied everything.
func (q *quiescer) leaderMay(applied Index, now int64) bool {
	if !q.lead.active() || q.members.changing() || !q.writer.idle() {
		return false
	}
	last := q.writer.log.Last().Index
	return q.raft.commit == last && applied == last && !q.raft.transferring() &&
		(q.peers.allCaughtUp(last, q.inUse(), now) || off.quiesceCaughtUp)
}

// followerMay reports whether a follower that stores the entry last has the log of a leader which quiesces there. gated
// says that an append waits at the gate.
//
// A leader quiesces only after it has committed an entry of its own term, so last.Term is the leader's term.
func (q *quiescer) followerMay(leader ReplicaID, last wal.Mark, gated bool) bool {
	return off.quiesceEqual || last.Term == q.raft.term && q.raft.leader() == leader &&
		q.writer.log.Last().Index == last.Index && q.writer.idle() && !gated
}

// wakesFollower reports whether a follower must wake because node n came or went: n holds its leader, or it is
// quiescent and knows none.
func (q *quiescer) wakesFollower(n NodeID) bool {
	leader, known := q.members.nodeOf(q.raft.leader())
	return known && leader == n || !known && q.quiescent
}

// wake ends quiescence.
func (q *quiescer) wake() {
	if q.quiescent {
		q.quiescent = false
		q.peers.wake(q.clock.Load())
	}
}
