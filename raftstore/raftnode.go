package raftstore

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"weida/raftstore/internal/codec"
	"weida/wal"
)

const (
	// applyBytes bounds the entries that are applied at a time.
	applyBytes = 1 << 20
	// uncommittedBytes bounds the entries that a leader has appended and that are not committed.
	uncommittedBytes = 16 << 20
	// inflightMessages and inflightBytes bound the unacknowledged appends to one follower. The bytes fit the entries of
	// a pacer's window. More would overflow the gates of a node that is behind in many groups, and be sent twice.
	inflightMessages = 256
	inflightBytes    = 3 << 19
)

// raftNode wraps raft's RawNode and its storage. It turns a failed read of the log, on which raft panics, into a call
// of onFailure. Only the shard goroutine uses it.
type raftNode struct {
	raw     *raft.RawNode
	storage raftLog
	// onFailure receives the error of a failed read. The node must not be used afterwards.
	onFailure func(error)

	// soft, term and commit are as of the last Ready.
	soft   raft.SoftState
	term   Term
	commit Index
	// mayHaveReady is set by every call that can change raft's state, so that an idle group never polls HasReady.
	mayHaveReady bool

	// tracked is a copy of raft's progress, in order of replica, which is costly to read from raft. It is valid while
	// trackedValid is set. Only the calls on the path of a message keep it so.
	tracked      []memberProgress
	trackedValid bool
	trackedTerm  Term // in which raft was the leader when tracked was copied; 0 if it was not
	mayTransfer  bool // a leadership transfer was begun, and transferring has not seen its end
}

// memberProgress is raft's progress of one member.
type memberProgress struct {
	id    ReplicaID
	match Index
	state tracker.StateType
}

// replicating reports whether the leader sends to the member without probing it.
func replicating(pr memberProgress) bool { return pr.state == tracker.StateReplicate }

// start creates the RawNode from the storage's initial state.
func (n *raftNode) start(self ReplicaID, applied Index, o *HostOptions) {
	n.term, n.commit = n.storage.hard.Term, n.storage.hint
	n.call(func() {
		var err error
		n.raw, err = raft.NewRawNode(&raft.Config{
			ID:                        uint64(self),
			ElectionTick:              o.ElectionTicks,
			HeartbeatTick:             o.HeartbeatTicks,
			Storage:                   &n.storage,
			Applied:                   uint64(applied),
			AsyncStorageWrites:        true,
			MaxSizePerMsg:             codec.MessageBytes,
			MaxCommittedSizePerReady:  applyBytes,
			MaxUncommittedEntriesSize: uncommittedBytes,
			MaxInflightMsgs:           inflightMessages,
			MaxInflightBytes:          inflightBytes,
			CheckQuorum:               true,
			PreVote:                   true,
			Logger:                    discardLogger{},
			DisableProposalForwarding: true,
			StepDownOnRemoval:         true,
		})
		if err != nil {
			panic("bug: raftstore: invalid raft configuration: " + err.Error())
		}
	})
}

// call runs fn, which may change raft's state.
func (n *raftNode) call(fn func()) {
	n.trackedValid = false
	n.callKeepingProgress(fn)
}

// callKeepingProgress is call for an fn that changes the progress of no member, unless it makes raft send a snapshot.
func (n *raftNode) callKeepingProgress(fn func()) {
	n.mayHaveReady = true
	n.query(fn)
}

// query runs fn and recovers the panic that a failed read of the log causes. Any other panic is a bug and propagates.
func (n *raftNode) query(fn func()) {
	defer func() {
		if n.storage.failed != nil {
			_ = recover()
			n.onFailure(n.storage.failed)
		}
	}()
	fn()
}

func (n *raftNode) hasReady() (has bool) {
	if n.mayHaveReady {
		n.query(func() { has = n.raw.HasReady() })
	}
	return has
}

// nextReady stores the next Ready in rd, and reports whether there was one.
func (n *raftNode) nextReady(rd *raft.Ready) (ok bool) {
	if n.hasReady() {
		n.query(func() { *rd, ok = n.raw.Ready(), true })
	}
	if !ok {
		n.mayHaveReady = false
		return false
	}
	// Only a limit on the committed entries leaves something for another Ready, unless raft is called again.
	n.mayHaveReady = len(rd.CommittedEntries) > 0
	for _, m := range rd.Messages {
		n.trackedValid = n.trackedValid && m.GetType() != raftpb.MsgSnap
	}
	if rd.SoftState != nil {
		n.soft = *rd.SoftState
	}
	if rd.HardState != nil {
		n.term, n.commit = Term(rd.HardState.GetTerm()), max(n.commit, Index(rd.HardState.GetCommit()))
	}
	return true
}

func (n *raftNode) isLeader() bool { return n.soft.RaftState == raft.StateLeader }

// leader is the replica that raft takes for the leader, or 0.
func (n *raftNode) leader() ReplicaID { return ReplicaID(n.soft.Lead) }

// transferring reports whether a leadership transfer is in progress.
func (n *raftNode) transferring() bool {
	n.mayTransfer = n.mayTransfer && n.raw.BasicStatus().LeadTransferee != raft.None
	return n.mayTransfer
}

// progress returns the members that raft tracks, in order of replica. The result is valid until raft is called again.
func (n *raftNode) progress() []memberProgress {
	if !n.trackedValid {
		n.tracked, n.trackedValid = n.tracked[:0], true
		n.raw.WithProgress(func(id uint64, _ raft.ProgressType, pr tracker.Progress) {
			n.tracked = append(n.tracked, memberProgress{ReplicaID(id), Index(pr.Match), pr.State})
		})
		n.trackedTerm = 0
		if st := n.raw.BasicStatus(); st.RaftState == raft.StateLeader {
			n.trackedTerm = Term(st.GetTerm())
		}
	}
	return n.tracked
}

// step gives raft a message. A message that raft rejects counts as lost.
func (n *raftNode) step(m *raftpb.Message) {
	n.trackedValid = n.trackedValid && n.track(m)
	n.callKeepingProgress(func() { _ = n.raw.Step(m) })
}

// track applies to tracked what a message will do to a leader's progress. It returns false if only raft can tell.
func (n *raftNode) track(m *raftpb.Message) bool {
	switch kind := m.GetType(); {
	case n.trackedTerm == 0:
		return false
	case kind == raftpb.MsgStorageApplyResp:
		return true
	case Term(m.GetTerm()) != n.trackedTerm:
		return false
	case kind == raftpb.MsgStorageAppendResp, kind == raftpb.MsgHeartbeatResp:
		return true
	case kind != raftpb.MsgAppResp || m.GetReject():
		return false
	}
	for i := range n.tracked {
		if pr := &n.tracked[i]; pr.id == ReplicaID(m.GetFrom()) && replicating(*pr) {
			pr.match = max(pr.match, Index(m.GetIndex()))
			return true
		}
	}
	return false
}

// stepCommit advances the commit index by stepping a heartbeat that no peer sent as such.
func (n *raftNode) stepCommit(from, to ReplicaID, term Term, commit Index) {
	m := newMessage(raftpb.MsgHeartbeat, from, to, term)
	m.Commit = new(uint64(commit))
	n.step(m)
}

// stepSnapshot tells raft of a received snapshot. A snapshot holds only committed entries, so the current leader could
// have sent it: the message names that leader and the current term.
func (n *raftNode) stepSnapshot(mark wal.Mark, conf *raftpb.ConfState) {
	st := n.raw.BasicStatus()
	m := newMessage(raftpb.MsgSnap, ReplicaID(st.Lead), ReplicaID(st.ID), Term(st.GetTerm()))
	m.Snapshot = snapshotMetadata(mark, conf)
	n.step(m)
}

func (n *raftNode) tick() { n.call(n.raw.Tick) }

// campaign starts an election. If raft refuses, the election timeout starts one later.
func (n *raftNode) campaign() { n.call(func() { _ = n.raw.Campaign() }) }

// forgetLeader lets a follower vote without waiting for the election timeout. Without a leader it does nothing.
func (n *raftNode) forgetLeader() { n.call(func() { _ = n.raw.ForgetLeader() }) }

func (n *raftNode) transferLeadership(to ReplicaID) {
	n.mayTransfer = true
	n.call(func() { n.raw.TransferLeader(uint64(to)) })
}

// propose reports whether raft accepted the entry. Raft copies data.
func (n *raftNode) propose(data []byte) (ok bool) {
	n.callKeepingProgress(func() { ok = n.raw.Propose(data) == nil })
	return ok
}

// proposeChange proposes a configuration change. Status shows whether raft accepted it.
func (n *raftNode) proposeChange(c *raftpb.ConfChangeV2) {
	n.call(func() { _ = n.raw.ProposeConfChange(c) })
}

// applyChange returns the configuration after a committed change, or nil if a read of the log failed.
func (n *raftNode) applyChange(c *raftpb.ConfChangeV2) (state *raftpb.ConfState) {
	n.call(func() { state = n.raw.ApplyConfChange(c) })
	return state
}

func (n *raftNode) readIndex(context []byte) { n.call(func() { n.raw.ReadIndex(context) }) }

func (n *raftNode) reportUnreachable(id ReplicaID) {
	n.call(func() { n.raw.ReportUnreachable(uint64(id)) })
}

func (n *raftNode) reportSnapshot(id ReplicaID, status raft.SnapshotStatus) {
	n.call(func() { n.raw.ReportSnapshot(uint64(id), status) })
}

func newMessage(kind raftpb.MessageType, from, to ReplicaID, term Term) *raftpb.Message {
	return &raftpb.Message{Type: kind.Enum(), From: new(uint64(from)), To: new(uint64(to)), Term: new(uint64(term))}
}

func snapshotMetadata(mark wal.Mark, conf *raftpb.ConfState) *raftpb.Snapshot {
	return &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{
		ConfState: conf, Index: new(uint64(mark.Index)), Term: new(uint64(mark.Term)),
	}}
}
