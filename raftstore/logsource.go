package raftstore

import (
	"go.etcd.io/raft/v3/raftpb"

	"weida/raftstore/internal/codec"
)

// copierTicks is how long a node counts as copying this log after its last pull.
const copierTicks = 5 * pullTicks

// logSource is the side of a replica that serves recovering replicas: it reports its log and lets them copy it. A
// replica has none until the first one asks. Only the shard goroutine uses it.
type logSource struct {
	r *replica
	// fences holds the epochs of the nodes at the latest report. What arrived in an earlier epoch is dropped: it may hold
	// entries that the sender has lost since and that the report does not include.
	fences    map[NodeID]uint64
	copiers   map[NodeID]int64 // the host's tick of each node's last pull
	confirmed []confirmedAsk   // wait for their report
}

// confirmedAsk is an ask after which a majority has confirmed this replica as the leader of a term.
type confirmedAsk struct {
	from NodeID
	ask  *codec.Recovery
	term Term
}

// receiveRecovery handles a recovery frame.
func (r *replica) receiveRecovery(in *inboundMessage) (cost int) {
	f := in.recovery
	if !r.members.checkAddress(f.To, f.From, in.from) {
		return 0
	}
	if f.Kind != codec.RecoveryAsk && f.Kind != codec.RecoveryPull {
		if r.recovery == nil {
			return 0
		}
		return r.recovery.receiveResponse(in)
	}
	if r.source == nil {
		r.source = &logSource{r: r, fences: map[NodeID]uint64{}, copiers: map[NodeID]int64{}}
	}
	if r.ready(); r.halted != nil {
		return 0
	}
	if f.Kind == codec.RecoveryPull {
		return r.source.servePull(in.from, f)
	}
	r.source.serveAsk(in.from, f)
	return 0
}

// sendRecovery sends a recovery frame in this replica's name and term.
func (s *sender) sendRecovery(to NodeID, f *codec.Recovery) {
	f.From, f.Term = s.members.self, s.raft.term
	s.sendFrame(to, func(dst []byte) []byte { return codec.AppendRecovery(dst, f) })
}

// logReport describes this replica's log.
func (r *replica) logReport() *codec.Recovery {
	return &codec.Recovery{
		Kind: codec.RecoveryReport, From: r.rid, Term: r.raft.term, Last: r.log.Last(), Recovering: r.recovery != nil,
		Applied: r.members.conf.index, Voters: r.members.voterSets(),
	}
}

// fenced reports whether a message arrived before the latest report, from a node that has come or gone since.
// A refusal has no epoch.
func (s *logSource) fenced(in *inboundMessage) bool {
	return s != nil && in.epoch < s.fences[in.from] && in.refused == 0
}

// copiedBy reports whether a node is copying this log. s may be nil.
func (s *logSource) copiedBy(n NodeID) bool {
	if s == nil {
		return false
	}
	at, ok := s.copiers[n]
	return ok && s.r.host.clock.Load()-at <= copierTicks
}

// serveAsk reports the log. A leader reports it again once a majority has confirmed its leadership.
func (s *logSource) serveAsk(from NodeID, ask *codec.Recovery) {
	r := s.r
	if r.recovery != nil {
		r.recovery.asked(ask.From)
	}
	if _, member := r.members.conf.find(ask.From); member && r.raft.isLeader() {
		s.confirm(from, ask)
	}
	s.report(from, ask, false)
}

// confirm begins a leader's ReadIndex for an ask.
func (s *logSource) confirm(from NodeID, ask *codec.Recovery) {
	r := s.r
	r.wake()
	// Until it responds again, its match index is no evidence, and no reason to transfer the leadership to it.
	*r.peers.of(ask.From) = peer{id: ask.From, heard: -1, caughtUp: -1}
	r.raft.reportUnreachable(ask.From)
	confirmed := confirmedAsk{from, ask, r.raft.term}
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
				r.shard.enqueue(r)
			}
		})
	}
}

// sendConfirmed sends the reports of a confirmed leader. s may be nil.
func (s *logSource) sendConfirmed() {
	if s == nil || len(s.confirmed) == 0 || s.r.writer.holding() {
		return
	}
	for _, c := range s.confirmed {
		if s.r.halted == nil && s.r.lead.active() && s.r.raft.term == c.term {
			s.report(c.from, c.ask, true)
		}
	}
	s.confirmed = nil
}

// report sends a report, unless raft has entries that the log has not taken yet. A leader may have sent those, and
// counts the acknowledgements that it got for them.
func (s *logSource) report(to NodeID, ask *codec.Recovery, confirmed bool) {
	r := s.r
	if r.writer.holding() || r.halted != nil {
		return
	}
	f := r.logReport()
	f.To, f.Nonce, f.Confirmed = ask.From, ask.Nonce, confirmed
	if confirmed && off.recoverToLast {
		f.Last = r.last
	}
	s.fence(to)
	for _, n := range ask.Nodes {
		f.Nodes = append(f.Nodes, codec.NodeIncarnation{Node: n.Node, Incarnation: s.fence(n.Node)})
	}
	r.sender.sendRecovery(to, f)
}

// fence drops what has arrived from a node before its current epoch. It returns the node's incarnation.
func (s *logSource) fence(n NodeID) (incarnation uint64) {
	state := s.r.host.stateOf(n)
	if state.epoch > s.fences[n] && !off.recoverFence {
		s.fences[n] = state.epoch
		s.r.gate.drop()
	}
	return state.incarnation
}

// servePull sends the next entries up to the pull's target, or a snapshot if they are compacted. Any log that holds the
// target has the same entries before it. A snapshot beyond the target holds all of them that can ever be committed.
func (s *logSource) servePull(from NodeID, pull *codec.Recovery) (cost int) {
	r := s.r
	response := &codec.Recovery{Kind: codec.RecoveryWait, To: pull.From, Nonce: pull.Nonce}
	first, _ := r.raft.storage.FirstIndex()
	switch {
	case pull.Last.Index >= Index(first) && !r.writer.stores(pull.Last):
		response.Kind = codec.RecoveryGone
	case pull.After >= pull.Last.Index: // the replica is busy with bodies
	case pull.After+1 < Index(first):
		s.sendSnapshot(from, pull.From)
	default:
		if response.Append = s.entries(pull); response.Append != nil {
			response.Kind, cost = codec.RecoveryEntries, messageSize(response.Append)
		}
	}
	if r.halted == nil {
		s.copiers[from] = r.host.clock.Load()
		r.quiescer.active() // reading may have opened files
		r.sender.sendRecovery(from, response)
	}
	return cost
}

// entries returns an append for a pull, or nil if the log cannot be read.
//
// Only a leader passes on its commit index. Another log may be the best for this recovering replica alone, if the
// others have not asked its holder. The index then covers only the configuration changes, which raft relies on.
func (s *logSource) entries(pull *codec.Recovery) (m *raftpb.Message) {
	r := s.r
	commit := r.raft.commit
	if !r.raft.isLeader() {
		commit = min(commit, max(r.members.conf.index, r.members.impliedCommit()))
	}
	r.raft.query(func() {
		term, err := r.raft.storage.Term(uint64(pull.After))
		if err != nil {
			return
		}
		list, err := r.raft.storage.Entries(uint64(pull.After)+1, uint64(pull.Last.Index)+1, codec.MessageBytes)
		if err != nil || len(list) == 0 {
			return
		}
		m = newMessage(raftpb.MsgApp, r.rid, pull.From, r.raft.term)
		m.Index, m.LogTerm, m.Commit, m.Entries = new(uint64(pull.After)), new(term), new(uint64(commit)), list
	})
	return m
}

// sendSnapshot streams the newest snapshot, or has a usable one taken. Raft is not told of the result: the replica
// pulls again, and a transfer that is still running is not repeated.
func (s *logSource) sendSnapshot(node NodeID, to ReplicaID) {
	r := s.r
	if _, err := r.raft.storage.Snapshot(); err != nil {
		return
	}
	r.sender.sendKnown(node, to, r.divergence.bounds...)
	head := codec.StreamHead{Group: r.id, From: r.rid, To: to, Term: r.raft.term}
	r.host.transfers.SendSnapshot(node, r.log, head, func(error) {})
}
