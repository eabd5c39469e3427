package raftstore

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"
)

// nodeView is what a replica reads about the nodes of the cluster. Host implements it.
type nodeView interface {
	epochOf(NodeID) (epoch uint64, up bool)
	DiskOf(NodeID) DiskState
	observedDisk(NodeID) DiskState
	opening(NodeID) bool // the node has groups left to open after its start
}

// peers tracks what the other members have told this replica in the current term. It combines that with raft's progress
// and the state of their nodes to count evidence and to choose a transferee.
//
// A parameter named now is the replica's tick count. One named clock is the host's, which also runs while the group is
// quiescent.
type peers struct {
	raft     *raftNode
	members  *membership
	nodes    nodeView
	election int64 // timeout, in ticks

	list []peer
}

// peer is one member as its leader sees it.
type peer struct {
	id      ReplicaID
	acked   uint64 // epoch of its node when it last accepted an append; 0 if it has not in this term
	heard   int64  // replica tick of its last response; -1 for none
	heardAt int64  // the same on the host's clock
	// caughtUp is the latest time on the host's clock whose whole log it has acknowledged; -1 for none.
	caughtUp int64
	// end was the leader's last index at endAt. A peer that reaches end was caught up at that time.
	end   Index
	endAt int64
	// sent is the last index of an unacknowledged append that was sent at sentAt; 0 for none. ackedSentAt is when the
	// last acknowledged one was sent.
	sent        Index
	sentAt      int64
	ackedSentAt int64
	assumedUp   bool // its node was up when the group quiesced, which counts as responding until the group wakes
	probed      bool // it responded to a heartbeat in this round, so raft's next append to it may be a probe
	overstates  bool // it has acknowledged entries that the leader never had
}

// overstated is overstates of a peer that may be nil.
func (p *peer) overstated() bool { return p != nil && p.overstates }

// sends notes an outgoing append.
func (p *peer) sends(last Index, now int64) {
	if p.sent == 0 {
		p.sent, p.sentAt = last, now
	}
}

// ackedSince reports whether the peer has acknowledged an append that was sent after a tick. Such an append replaces a
// heartbeat. Sending one is not enough: an append that waits at the peer's gate does not reset its election timer.
func (p *peer) ackedSince(tick int64) bool {
	return p != nil && p.ackedSentAt != 0 && p.ackedSentAt > tick
}

// reached updates caughtUp from the peer's match index. Under constant load a peer never holds the leader's last entry,
// so it counts as caught up at the latest time whose log it holds.
func (p *peer) reached(match, last Index, clock int64) {
	switch {
	case p.heard < 0:
		return
	case match >= last:
		p.caughtUp = p.heardAt
	case p.end != 0 && match >= p.end && !off.caughtUp:
		p.caughtUp = max(p.caughtUp, p.endAt)
	case p.end != 0:
		return
	}
	p.end, p.endAt = last, clock
}

func (p *peers) newTerm() { p.list = nil }

// find returns a peer, or nil if nothing is known of it. The result is valid until of adds another.
func (p *peers) find(id ReplicaID) *peer {
	for i := range p.list {
		if p.list[i].id == id {
			return &p.list[i]
		}
	}
	return nil
}

// of is like find, but adds an unknown peer.
func (p *peers) of(id ReplicaID) *peer {
	if one := p.find(id); one != nil {
		return one
	}
	p.list = append(p.list, peer{id: id, heard: -1, caughtUp: -1})
	return &p.list[len(p.list)-1]
}

// each calls fn for every other member of the applied configuration that raft tracks.
func (p *peers) each(fn func(Member, memberProgress)) {
	for _, pr := range p.raft.progress() {
		if m, ok := p.members.conf.find(pr.id); ok && pr.id != p.members.self {
			fn(m, pr)
		}
	}
}

// responded notes a response to an append or a heartbeat, which arrived in an epoch of the sender's node. If it
// acknowledges the append that was timed, the result is the ticks since that was sent.
func (p *peers) responded(m *raftpb.Message, epoch uint64, now, clock int64) (took int64) {
	id := ReplicaID(m.GetFrom())
	if _, ok := p.members.conf.find(id); !ok {
		return 0
	}
	one := p.of(id)
	one.heard, one.heardAt = now, clock
	if m.GetType() != raftpb.MsgAppResp {
		one.probed = true
		return 0
	}
	if !m.GetReject() && Term(m.GetTerm()) == p.raft.term {
		one.acked = epoch
	}
	if one.sent != 0 && Index(m.GetIndex()) >= one.sent {
		one.sent, one.ackedSentAt = 0, one.sentAt
		return now - one.sentAt
	}
	return 0
}

// responsive reports whether a peer has responded within an election timeout.
func (p *peers) responsive(one *peer, now int64) bool {
	return one.heard >= 0 && now-one.heard <= p.election
}

func (p *peers) clearProbed() {
	for i := range p.list {
		p.list[i].probed = false
	}
}

// streaming reports whether the leader sends to a member without probing it.
func (p *peers) streaming(id ReplicaID) bool {
	if one := p.find(id); one == nil || one.probed || !p.raft.isLeader() {
		return false
	}
	return slices.ContainsFunc(p.raft.progress(), func(pr memberProgress) bool { return pr.id == id && replicating(pr) })
}

// unreachable tells a leader's raft that messages to a node may have been lost.
func (p *peers) unreachable(n NodeID) {
	if !p.raft.isLeader() {
		return
	}
	for _, m := range p.members.conf.members {
		if m.Node == n && m.Replica != p.members.self {
			p.raft.reportUnreachable(m.Replica)
		}
	}
}

// heldBy computes a leader's Marks.Held from what it holds itself and the matches of the other voters. A match
// counts only if it was acknowledged in the current epoch of the voter's node: a node that restarted has to acknowledge
// again.
func (p *peers) heldBy(own, last Index, clock int64) (held [MaxVoters]Index) {
	conf := p.members.conf
	if !conf.votes(p.members.self) {
		return held
	}
	var match [2*MaxVoters + 1]Index
	var on [len(match)]NodeID
	n := 0
	p.each(func(m Member, pr memberProgress) {
		one := p.of(m.Replica)
		one.reached(pr.match, last, clock)
		if !conf.votes(m.Replica) || n == len(match) {
			return
		}
		if epoch, up := p.nodes.epochOf(m.Node); off.incarnation || up && epoch == one.acked {
			k := slices.Index(on[:n], m.Node) // a node counts once, also while one replica replaces another on it
			if k < 0 {
				k = n
				n++
			}
			on[k], match[k] = m.Node, max(match[k], pr.match)
		}
	})
	slices.Sort(match[:n])
	held[0] = own
	for k := 1; k < MaxVoters && k <= n; k++ {
		held[k] = min(own, match[n-k])
	}
	return held
}

// allCaughtUp reports whether a majority of the voters is up, and every member that is up has acknowledged the leader's
// last index in the current epoch of its node. An unopened member counts as down unless the group is in use: the
// leader's heartbeats then make its node open it first.
func (p *peers) allCaughtUp(last Index, inUse bool, now int64) bool {
	voters, upVoters, all := 0, 0, true
	for _, pr := range p.raft.progress() {
		m, ok := p.members.conf.find(pr.id)
		if !ok {
			continue
		}
		self := pr.id == p.members.self
		epoch, up := p.nodes.epochOf(m.Node)
		if !m.Learner {
			voters++
		}
		if !self && (!up || !inUse && p.unopened(m, epoch)) {
			continue
		}
		if !m.Learner {
			upVoters++
		}
		one := p.of(pr.id)
		all = all && pr.match == last && (self || one.acked == epoch && replicating(pr) && p.responsive(one, now))
	}
	return all && (upVoters > voters/2 || off.quiesceMajority)
}

// unopened reports whether a member's node is opening its groups, and the member has not responded in that epoch.
func (p *peers) unopened(m Member, epoch uint64) bool {
	return p.of(m.Replica).acked != epoch && p.nodes.opening(m.Node)
}

// wake credits the peers that were up during quiescence with a response.
func (p *peers) wake(clock int64) {
	for i := range p.list {
		one := &p.list[i]
		if one.assumedUp && one.heard >= 0 {
			one.heardAt, one.caughtUp = clock, clock
		}
		one.assumedUp = false
	}
}

// transferee is a voter that could take over the leadership. The zero value means that there is none.
type transferee struct {
	id   ReplicaID
	disk DiskState
}

// bestTransferee chooses among the eligible voters of the incoming configuration whose nodes are up. It prefers a
// responsive one, then the better disk, then the higher match index. A nil eligible admits all.
func (p *peers) bestTransferee(now int64, eligible func(memberProgress) bool) (best transferee) {
	bestMatch, bestResponsive := Index(0), false
	p.each(func(m Member, pr memberProgress) {
		if !slices.Contains(p.members.conf.state.Voters, m.Replica) || eligible != nil && !eligible(pr) {
			return
		}
		if _, up := p.nodes.epochOf(m.Node); !up {
			return
		}
		disk, responsive := p.nodes.observedDisk(m.Node), p.responsive(p.of(m.Replica), now)
		better := responsive
		if responsive == bestResponsive {
			better = disk < best.disk || disk == best.disk && pr.match > bestMatch
		}
		if best.id == 0 || better {
			best, bestMatch, bestResponsive = transferee{m.Replica, disk}, pr.match, responsive
		}
	})
	return best
}

// transferToBest starts a leadership transfer, if this replica leads and none is in progress.
func (p *peers) transferToBest(now int64) { p.transferToBestOf(now, nil) }

// transferToBestOf is transferToBest among the eligible voters.
func (p *peers) transferToBestOf(now int64, eligible func(memberProgress) bool) {
	if !p.raft.isLeader() || p.raft.transferring() {
		return
	}
	if to := p.bestTransferee(now, eligible); to.id != 0 {
		p.raft.transferLeadership(to.id)
	}
}

// countSpace counts the voters by what is known of their disks.
func (p *peers) countSpace() (c spaceCount) {
	for _, m := range p.members.conf.members {
		if m.Learner {
			continue
		}
		c.voters++
		switch _, up := p.nodes.epochOf(m.Node); {
		case m.Replica == p.members.self:
			c.self = 1
		case p.nodes.DiskOf(m.Node)&DiskNoSpace != 0:
			c.full++
		case up:
			c.free++
		}
	}
	return c
}
