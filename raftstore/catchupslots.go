package raftstore

// When a node returns, every quiescent leader with a member there must wake and bring that member up to date. A group
// that is awake sends heartbeats until then. If thousands woke at once, their heartbeats would delay each other's
// appends beyond the election timeout. A leader therefore waits for a slot, unless a proposal or a message wakes it.

const (
	// catchUpSlotsMax limits the leaders of a node that are awake only for a member that has returned. Each needs about
	// four ticks.
	catchUpSlotsMax = 512
	// catchUpTimeouts is for how many election timeouts a leader keeps its slot if the member does not catch up.
	catchUpTimeouts = 3
)

// catchUpSlot is a leader's claim to such a slot.
type catchUpSlot struct {
	claim slotClaim
	until int64 // tick at which the slot is released in any case; 0 until the leader has woken
}

func (s *catchUpSlot) release() {
	s.until = 0
	s.claim.release()
}

// wakesInTurn reports whether a leader may stay quiescent for now, although the state of node n has changed. It may not
// if it would still report a member there as responding.
func (r *replica) wakesInTurn(n NodeID) bool {
	if !r.quiescer.quiescent || r.election.prompt || n == r.host.o.Node {
		return false
	}
	assumedUp := false
	r.peers.each(func(m Member, _ memberProgress) {
		assumedUp = assumedUp || m.Node == n && r.peers.of(m.Replica).assumedUp
	})
	return !assumedUp
}

// hasReturnedMember reports whether a quiescent leader can reach a member that was absent when it quiesced.
func (r *replica) hasReturnedMember() (found bool) {
	r.peers.each(func(m Member, _ memberProgress) {
		_, up := r.host.epochOf(m.Node)
		found = found || up && !r.host.opening(m.Node) && !r.peers.of(m.Replica).assumedUp
	})
	return found
}

// stepCatchUp wakes a leader that has got its slot, and releases a slot that is no longer needed.
func (r *replica) stepCatchUp() {
	switch s, q := &r.catchUp, &r.quiescer; {
	case !s.claim.open:
	case !r.raft.isLeader():
		s.release()
	case s.until != 0:
		if q.quiescent || q.draining || q.inUse() || r.now >= s.until {
			s.release()
		}
	case !q.quiescent || !r.hasReturnedMember():
		s.release()
	case s.claim.held.Load():
		s.until = r.now + catchUpTimeouts*r.peers.election
		q.wake()
	}
}
