package main

import (
	"slices"

	"weida/raftstore"
	"weida/wal"
)

// checkQuiescence judges the replicas of a node that have quiesced since the last look. A leader quiesces only at a
// tick, so the caller looks after the step that follows each tick.
func (k *checker) checkQuiescence(n *node) {
	for _, id := range sortedKeys(n.replicas) {
		r := n.replicas[id]
		s, was := r.queue.Group().Status(), r.quiescedAt
		r.quiescedAt = wal.Mark{}
		if s.Replication == nil || !s.Replication.Quiesced || s.ReadOnly != nil || !isMember(s.Replication) || r.isMember() {
			continue
		}
		r.quiescedAt = wal.Mark{Term: s.Marks.Term, Index: s.Marks.Written}
		if r.quiescedAt == was {
			continue
		}
		if s.Marks.Committed != s.Marks.Written {
			k.fail("N1 %v is quiescent at entry %d, and its commit index is %d", r, s.Marks.Written, s.Marks.Committed)
		}
		if s.Role == raftstore.LeaderRole {
			k.leaderQuiesced(r, &s)
		} else {
			k.stats.rule(followerQuiesced)
		}
	}
}

// isMember reports whether a replica is in its own configuration. A removed one is quiescent with any log.
func isMember(r *raftstore.Replication) bool {
	return slices.ContainsFunc(r.Current, func(m raftstore.Member) bool { return m.Replica == r.Self })
}

// leaderQuiesced compares a leader with the true logs of the members that it reaches.
func (k *checker) leaderQuiesced(r *replica, s *raftstore.Status) {
	k.stats.rule(leaderQuiesced)
	voters, reached := 0, 0
	for _, m := range s.Replication.Current {
		n, up := k.node(m.Node), m.Node == r.n.id || r.n.peers[m.Node]
		if !m.Learner {
			voters++
		}
		if !m.Learner && up {
			reached++
		}
		// An idle group does not wait for a node that is opening its logs.
		if !up || r.n.peerIncarnations[n.id] != n.incarnation || n.opensSlowly() {
			continue
		}
		if end, known := n.logEnd(r.id); known && end < s.Marks.Written {
			k.fail("N2 %v quiesces at entry %d, and the log of %v ends at %d", r, s.Marks.Written, n, end)
		}
	}
	if reached <= voters/2 {
		k.fail("N3 %v quiesces, and reaches %d of %d voters", r, reached, voters)
	}
}
