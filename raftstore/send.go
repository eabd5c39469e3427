package raftstore

import (
	"go.etcd.io/raft/v3/raftpb"

	"weida/raftstore/internal/codec"
	"weida/wal"
)

// sender encodes a replica's outgoing messages into the shard's outbox, and leaves out those that are redundant.
type sender struct {
	group     GroupID
	log       *wal.Log
	raft      *raftNode
	members   *membership
	peers     *peers
	history   *termHistory
	out       *outbox
	beats     *beats
	heartbeat int64 // interval, in ticks
	prompt    bool  // ReplicaOptions.Prompt

	muted         bool // responses to heartbeats are dropped
	stopAnnounced bool // announceStop has run
	stopRepeats   int  // calls of repeatStop that are left
}

// sendRaft sends a message from a Ready, other than a snapshot, to another node.
func (s *sender) sendRaft(to NodeID, m *raftpb.Message, now int64) {
	id := ReplicaID(m.GetTo())
	switch {
	case s.commitOnly(m), s.muted && m.GetType() == raftpb.MsgHeartbeatResp:
	case m.GetType() == raftpb.MsgHeartbeat && len(m.GetContext()) == 0: // a read waits for one with a context
		if !s.peers.find(id).ackedSince(now - s.heartbeat) {
			s.beats.add(to, s.group, m)
		}
	default:
		if list := m.GetEntries(); len(list) > 0 {
			s.peers.of(id).sends(Index(list[len(list)-1].GetIndex()), now)
		}
		s.sendMessage(to, m)
	}
}

// commitOnly reports whether an append carries only the commit index and can be dropped, because the next append or
// heartbeat carries it too. Two kinds of empty append are needed. After a heartbeat response, raft uses one to detect a
// lost append. And a member must learn at once that a configuration change is committed, because until then it needs
// the votes of replicas that may soon be gone.
func (s *sender) commitOnly(m *raftpb.Message) bool {
	if off.commitOnly || len(s.members.pending) > 0 || m.GetType() != raftpb.MsgApp || len(m.GetEntries()) > 0 {
		return false
	}
	if s.prompt && Index(m.GetCommit()) == s.log.Last().Index {
		return false
	}
	return s.peers.streaming(ReplicaID(m.GetTo()))
}

func (s *sender) sendMessage(to NodeID, m *raftpb.Message) {
	var terms termList
	switch m.GetType() {
	case raftpb.MsgApp:
		terms = s.history.since(Index(m.GetIndex()))
	case raftpb.MsgVote, raftpb.MsgPreVote, raftpb.MsgHeartbeat:
		terms = s.history.recent()
	default:
	}
	s.sendFrame(to, func(dst []byte) []byte { return codec.AppendMessage(s.appendHistory(dst, terms), m) })
}

// appendHistory begins a frame with some of this log's terms, if the group compares them.
func (s *sender) appendHistory(dst []byte, terms termList) []byte {
	if len(terms) == 0 || !s.history.inUse() {
		return dst
	}
	return codec.AppendHistory(dst, codec.History{Terms: terms, Commit: s.raft.commit})
}

// sendNotice sends a notice with the terms from that of its entry on.
func (s *sender) sendNotice(to NodeID, q codec.Notice) {
	terms := s.history.since(q.Commit)
	s.sendFrame(to, func(dst []byte) []byte { return codec.AppendNotice(s.appendHistory(dst, terms), q) })
}

// sendFrame drops frames to this node: the configuration may still name an earlier replica here, which is gone.
func (s *sender) sendFrame(to NodeID, encode func(dst []byte) []byte) {
	if to != s.members.node {
		g := s.out.to(to)
		g.raft = append(g.raft, Frame{Group: s.group, Data: s.out.add(encode)})
	}
}

// sendKnown tells a replica that entries are committed.
func (s *sender) sendKnown(node NodeID, to ReplicaID, entries ...wal.Mark) {
	for _, e := range entries {
		s.sendNotice(node, codec.Notice{Known: true, From: s.members.self, To: to, Term: e.Term, Commit: e.Index})
	}
}

// sendQuiesce tells the followers to quiesce. The frame carries the commit index, so it goes only to members whose
// match index has reached it, as raft's heartbeats do. Any other member's node is down, and its return wakes the
// leader.
func (s *sender) sendQuiesce() {
	last := s.log.Last().Index
	s.peers.each(func(m Member, pr memberProgress) {
		if pr.match != last {
			return
		}
		epoch, up := s.peers.nodes.epochOf(m.Node)
		s.peers.of(m.Replica).assumedUp = up && !s.peers.unopened(m, epoch)
		s.sendNotice(m.Node, codec.Notice{From: s.members.self, To: m.Replica, Term: s.raft.term, Commit: last})
	})
}

// repeatTimeoutNow tells the transferee again to campaign, if it has the whole log. Raft tells it only once, and
// refuses proposals for an election timeout if that has no effect. A replica ignores the message until it has applied
// the configuration change that makes it a voter.
func (s *sender) repeatTimeoutNow() {
	transferee, last := ReplicaID(s.raft.raw.BasicStatus().LeadTransferee), s.log.Last().Index
	s.peers.each(func(m Member, pr memberProgress) {
		if m.Replica == transferee && pr.match >= last {
			s.sendMessage(m.Node, newMessage(raftpb.MsgTimeoutNow, s.members.self, m.Replica, s.raft.term))
		}
	})
}

// announceStop is called when a replica stops or halts. A leader calls announceEnd once, which also wakes the
// members.
func (s *sender) announceStop(now int64) {
	if !s.raft.isLeader() || s.stopAnnounced || off.announceStop {
		return
	}
	s.stopAnnounced, s.stopRepeats = true, stopRepeats
	s.announceEnd(now)
}

// announceEnd tells the members of a leader its commit index, and tells the best transferee to campaign.
func (s *sender) announceEnd(now int64) {
	next := s.peers.bestTransferee(now, nil).id
	s.peers.each(func(m Member, pr memberProgress) {
		beat := newMessage(raftpb.MsgHeartbeat, s.members.self, m.Replica, s.raft.term)
		beat.Commit = new(uint64(min(s.raft.commit, pr.match)))
		s.sendMessage(m.Node, beat)
		if m.Replica == next {
			s.sendMessage(m.Node, newMessage(raftpb.MsgTimeoutNow, s.members.self, m.Replica, s.raft.term))
		}
	})
}

// stopRepeats is how often a halted leader calls repeatStop.
const stopRepeats = 3

// repeatStop wakes the members, in case announceStop's messages were lost. Their own timers then replace the leader.
func (s *sender) repeatStop() {
	s.stopRepeats--
	for _, m := range s.members.conf.members {
		s.sendCampaignRequest(m)
	}
}

// sendCampaignRequest asks a voter to campaign, or a leader to send heartbeats. The request is a heartbeat response
// with Reject set, which Raft never sends. To an older release it is an ordinary response, which only wakes a leader.
func (s *sender) sendCampaignRequest(to Member) {
	m := newMessage(raftpb.MsgHeartbeatResp, s.members.self, to.Replica, s.raft.term)
	m.Reject = new(true)
	s.sendMessage(to.Node, m)
}

func isCampaignRequest(m *raftpb.Message) bool {
	return m.GetType() == raftpb.MsgHeartbeatResp && m.GetReject()
}

// sendRecovery sends a recovery frame in this replica's name and term.
func (s *sender) sendRecovery(to NodeID, f *codec.Recovery) {
	f.From, f.Term = s.members.self, s.raft.term
	var terms termList
	if f.Kind == codec.RecoveryReport {
		terms = s.history.recent()
	} else if f.Append != nil {
		terms = s.history.since(Index(f.Append.GetIndex()))
	}
	s.sendFrame(to, func(dst []byte) []byte { return codec.AppendRecovery(s.appendHistory(dst, terms), f) })
}

// logReport describes this replica's log.
func (s *sender) logReport(recovering bool) *codec.Recovery {
	return &codec.Recovery{
		Kind: codec.RecoveryReport, From: s.members.self, Term: s.raft.term, Last: s.log.Last(), Recovering: recovering,
		Applied: s.members.conf.index, Voters: s.members.voterSets(),
	}
}
