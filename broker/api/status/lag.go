package status

import "cmp"

// attendance counts the voters of a group that answer, whether they are in sync or catching up.
type attendance struct {
	heard     int // that the leader has heard from recently
	answering int // of those, the ones whose nodes also answered this request
	reached   int // whose nodes answered this request, even if the leader does not hear the replica
}

// follow computes the voters' lag, and counts those that answer. A voter whose node did not answer this request is not
// in sync, however recently its leader heard from it.
func (c *Cluster) follow(s *GroupState, v *view) (a attendance) {
	g, unknown := v.leader, false
	for _, f := range g.Replication.Followers {
		if f.Learner {
			continue
		}
		if c.answers(f.Node) {
			a.reached++
		}
		if heardLately(g, f) && !v.recovers(f.Node) {
			a.heard++
			if f.Replica.Replica == g.Replication.Self || c.answers(f.Node) {
				a.answering++
			}
		}
		if c.inStep(v, f) {
			s.InStep++
		}
		if f.Replica.Replica == g.Replication.Self {
			continue
		}
		lag, ms := int64(-1), f.CaughtUpMS
		if f.HeardMS >= 0 {
			lag = max(int64(g.Written)-int64(f.Match), 0)
		}
		if g.Dormant && !v.holdsDormantLog(f.Node) {
			lag, ms = -1, -1
		}
		switch {
		case f.HeardMS > HeardMaxMS || !c.answers(f.Node): // its last known position may be out of date
			ms = max(ms, f.HeardMS)
			if lag == 0 {
				lag = -1
			}
		case lag == 0:
			ms = 0
		}
		unknown = unknown || lag < 0 || ms < 0
		s.BehindEntries, s.BehindMS = max(s.BehindEntries, lag), max(s.BehindMS, ms)
	}
	switch {
	case len(g.Replication.Followers) == 1:
		s.BehindEntries, s.BehindMS = 0, 0
	case unknown: // a known lag is still reported, but a lag of 0 proves nothing
		s.BehindEntries, s.BehindMS = cmp.Or(s.BehindEntries, -1), cmp.Or(s.BehindMS, -1)
	}
	return a
}

// inStep reports whether a member keeps up with its leader, its node answers, and it is not recovering.
func (c *Cluster) inStep(v *view, f Follower) bool {
	g := v.leader
	if g.Dormant && !v.holdsDormantLog(f.Node) {
		return false
	}
	return replicating(g, f) && (f.Replica.Replica == g.Replication.Self || c.answers(f.Node)) && !v.recovers(f.Node)
}

// holdsDormantLog reports whether a node has the log of a dormant leader. Such a leader hears from no member, so the
// node's own report decides. An open replica may have gone on since the leader has reported.
func (v *view) holdsDormantLog(node uint64) bool {
	own := v.on(node)
	if own != nil && own.Dormant {
		return own.Term == v.leader.Term && own.Written == v.leader.Written
	}
	return own != nil && own.Written >= v.leader.Written
}

// caughtUpMaxMS is how recently a member that lacks committed entries must have held the whole log to be in sync.
const caughtUpMaxMS = 2_000

// replicating reports whether the leader hears from a member and streams its latest entries to it, without probes or
// snapshots.
func replicating(g *Group, f Follower) bool {
	caughtUp := f.Match >= g.Committed || f.CaughtUpMS >= 0 && f.CaughtUpMS <= caughtUpMaxMS
	return heardLately(g, f) && (f.Replica.Replica == g.Replication.Self || f.State == "replicate" && caughtUp)
}

// heardLately says whether a leader hears a member. Raft's progress state does not matter: a follower that is probed
// answers, and its answers commit entries.
func heardLately(g *Group, f Follower) bool {
	if f.Replica.Replica == g.Replication.Self {
		return g.Trouble == ""
	}
	return f.HeardMS >= 0 && f.HeardMS <= HeardMaxMS
}
