package raftstore

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"

	"weida/raftstore/internal/codec"
	"weida/segment"
	"weida/wal"
)

var (
	errGenesis = errors.New("invalid genesis")
	errNoHead  = errors.New("the log ends before the snapshot")
)

// OpenReplica opens this node's replica of a group, in these steps:
//
//  1. The log is opened. A new log begins with a flushed snapshot that holds the members of the Genesis and an empty
//     machine. If the Genesis has no members, the log is empty and waits for the leader's snapshot.
//  2. The machine gets the newest snapshot, and every entry up to the commit index in the log. That index may lag;
//     the leader decides about the entries after it.
//  3. The machine gets Role and Moved, and the group joins its shard. The voter that is first in turn campaigns
//     in its first round, unless it is recovering.
//
// All of it runs on the caller's goroutine; open many groups from many goroutines. Errors: ErrOpen, ErrNoSuchGroup,
// ErrStopped, an invalid Genesis. A log that is corrupt or of another version is refused with a *segment.CorruptError
// or *segment.VersionError, and no other group is affected.
func (h *Host) OpenReplica(id GroupID, m Machine, o ReplicaOptions) (Group, error) {
	if h.o.Transport == nil {
		panic("bug: raftstore: OpenReplica without a Transport")
	}
	return h.openGroup(id, func() (Group, error) {
		log, created, err := openReplicaLog(h.o.Store, id, &o)
		if err != nil {
			return nil, err
		}
		r := newReplica(h, id, log, m, &o)
		return r, h.join(r, r.start(o.Genesis, created))
	})
}

// openReplicaLog is step 1 of OpenReplica.
func openReplicaLog(store *wal.Store, id GroupID, o *ReplicaOptions) (log *wal.Log, created bool, err error) {
	if o.Self == 0 || codec.IsLocalID(uint64(o.Self)) {
		return nil, false, fmt.Errorf("%w: %d is not a valid replica ID", errGenesis, uint64(o.Self))
	}
	exists, err := store.HasLog(id)
	if err != nil || !exists && o.Genesis == nil {
		return nil, false, cmp.Or(err, ErrNoSuchGroup)
	}
	origin, err := o.Genesis.origin(o.Self)
	if err != nil {
		return nil, false, err
	}
	if log, err = store.OpenLogFrom(id, origin); err != nil {
		return nil, false, err
	}
	if o.Shared {
		log.ShareAmongMany()
	}
	if o.Stored != nil {
		if err := o.Stored(); err != nil {
			return nil, false, errors.Join(err, log.Close())
		}
	}
	return log, !exists, nil
}

// founds reports whether the replica is one of a new group's first members.
func (g *Genesis) founds() bool { return g != nil && len(g.Members) > 0 }

// origin validates g and returns the snapshot with which every replica of a new group begins, or nil for a replica that
// joins later. All members but the first begin with a vote for the first, in the term in which it will campaign. Raft
// allows a vote before its request, and this one costs no flush of its own. If the first member never campaigns, the
// term has no leader.
func (g *Genesis) origin(self ReplicaID) (*wal.Origin, error) {
	if !g.founds() {
		return nil, nil
	}
	if err := codec.CheckMembers(g.Members); err != nil {
		return nil, fmt.Errorf("%w: %w", errGenesis, err)
	}
	if g.Term == 0 || g.Index == 0 {
		return nil, fmt.Errorf("%w: term %d and index %d must both be at least 1", errGenesis, g.Term, g.Index)
	}
	conf := newConfig(g.Index, g.Members)
	if _, ok := conf.find(self); !ok {
		return nil, fmt.Errorf("%w: replica %d is not among its members; to join later, list none", errGenesis, self)
	}
	head := conf.head()
	head.Empty = true
	var b bytes.Buffer
	_, err := codec.WriteSnapshot(&b, &head, nil)
	o := &wal.Origin{Mark: wal.Mark{Term: g.Term, Index: g.Index}, Snapshot: b.Bytes()}
	if first := g.Members[0].Replica; first != self {
		o.HardState = wal.HardState{Term: g.Term + 1, Vote: uint64(first)}
	}
	return o, err
}

// newReplica connects the parts of a replica.
func newReplica(h *Host, id GroupID, log *wal.Log, m Machine, o *ReplicaOptions) *replica {
	r := &replica{rid: o.Self}
	r.init(newGroupEnv(h, r, id, log, m), r.onHalt)
	r.repairs.members = &r.members
	r.members = membership{self: o.Self, node: h.o.Node, conf: &config{}}
	r.raft.onFailure = r.state.halt
	r.raft.storage = raftLog{log: log, host: h, conf: r.members.conf, members: &r.members, snapshots: &r.snap}
	r.lead.group, r.lead.raft, r.lead.members = id, &r.raft, &r.members
	r.writer.log = log
	r.divergence = divergenceCheck{raft: &r.raft, writer: &r.writer}
	r.history.allowed = h.o.Compare
	r.states = stateCheck{groupEnv: r.groupEnv, state: &r.state, members: &r.members, sender: &r.sender, snap: &r.snap}
	r.peers = peers{raft: &r.raft, members: &r.members, nodes: h, election: int64(h.o.ElectionTicks)}
	r.sender = sender{
		group: id, log: log, raft: &r.raft, members: &r.members, peers: &r.peers, out: &r.shard.out, beats: &h.beats,
		history: &r.history, heartbeat: int64(h.o.HeartbeatTicks), prompt: o.Prompt,
	}
	r.quiescer = quiescer{
		raft: &r.raft, writer: &r.writer, members: &r.members, peers: &r.peers, lead: &r.lead, clock: &h.clock,
	}
	r.disks = diskPolicy{
		groupEnv: r.groupEnv, state: &r.state, marks: &r.marks, raft: &r.raft, writer: &r.writer, peers: &r.peers,
		lead: &r.lead, quiescer: &r.quiescer, acquireSlot: func() bool { return r.mayTransfer(r.quiescer.priority()) },
	}
	r.initElection(o)
	wake := func() { r.handle.enqueueFor(workMessages) }
	r.pacer = pacer{group: id, host: h, members: &r.members, out: &r.shard.out, turn: linkWaiter{wake: wake}}
	r.bodies.init(bodyReplicatorOptions{
		group: id, self: o.Self, log: log, stored: r.holds, wake: wake, submit: r.submit, out: &r.shard.out,
		report: h.o.Event, workers: &h.pool, transfers: h.transfers, budget: &h.staging,
	})
	r.gate.staged, r.gate.budget = r.bodies.staged, &h.gates
	r.snap.hooks = &replicaSnapshots{
		members: &r.members, storage: &r.raft.storage, history: &r.history, applied: &r.last, receiver: r.bodies.receiver,
	}
	return r
}

// start is steps 2 and 3 of OpenReplica.
func (r *replica) start(g *Genesis, created bool) error {
	r.machine.Attach(r)
	fresh, err := r.loadState(g, created)
	if err != nil {
		return err
	}
	content := false
	err = eachEntry(r.log, r.last.Index+1, func(e *segment.Entry) error {
		content = content || hasContent(*e)
		r.history.appended(e)
		return r.members.appended(e)
	})
	if err != nil {
		return err
	}
	if !content && r.log.Stats().LiveBodies == 0 {
		r.tasks.checkpoint.minorEnd = r.log.CheckpointEnd()
	}
	r.raft.storage.loadInitialState(r.members.impliedCommit())
	r.writer.hard.want = wal.HardState{Term: r.raft.storage.hard.Term, Vote: r.raft.storage.hard.Vote}
	r.writer.hard.flag.load(r.log)
	r.marks.Written, r.marks.Flushed = r.log.Last().Index, r.log.Flushed().Index
	r.raft.start(r.rid, r.last.Index, &r.host.o)
	if r.log.Recovered().MayHaveLost && !off.recovery {
		r.recovering = beginRecovering(&recoveryEnv{
			groupEnv: r.groupEnv, state: &r.state, flushes: &r.flushes, applied: &r.last, raft: &r.raft, writer: &r.writer,
			sender: &r.sender, members: &r.members, lead: &r.lead, gate: &r.gate, bodies: &r.bodies,
			divergence: &r.divergence, ready: r.ready,
		})
	}
	var p plan
	for progress := true; progress; {
		before := r.last.Index
		r.ready()
		if r.apply(&p); r.state.halted() {
			return r.state.haltErr
		}
		progress = r.last.Index != before
	}
	// A removed replica runs until it is discarded, because the remaining voters may not know yet that the change is
	// committed, and then need its vote. It never campaigns, and no leader counts it.
	conf := r.members.conf
	if _, ok := r.members.nodeOf(r.rid); !ok && len(conf.members) > 0 {
		r.members.removed = true
	}
	r.log.AbandonUnnamed()
	r.log.KeepFetched(true)
	r.log.Trim()
	// The replay may have gone beyond the commit index on the disk, by the one in the watermark file.
	r.members.recorded = r.members.recorded || conf.index <= r.log.CommitIndex()
	r.moved()
	if fresh && g.founds() {
		r.ranking.preferred = g.Members[0].Replica
		r.election.owesPreVote = r.ranking.preferred != r.rid
	}
	r.states.opened = true
	return r.state.haltErr
}

// adopt converts an owner's log into this replica's.
func (r *replica) adopt(g *Genesis) error {
	if g == nil || len(g.Members) != 1 {
		return errOwnersLog
	}
	past, err := r.load()
	if err != nil {
		return err
	}
	if past.replicated {
		return errOwnersLogChanged
	}
	r.members.conf = newConfig(r.log.Last().Index+1, g.Members)
	if err := r.convert(nextEpoch(r.log)); err != nil {
		return err
	}
	r.snap.hooks.committed(r.last)
	r.history.reset(r.last, nil)
	r.marks.Applied, r.marks.Committed = r.last.Index, r.last.Index
	return nil
}

// loadState restores the machine and the configuration from the newest snapshot, which it first writes if the group
// begins with this log. It reports whether the log was empty.
func (r *replica) loadState(g *Genesis, created bool) (fresh bool, err error) {
	if created && g.founds() { // there is no need to read the snapshot that was just written
		r.resetTo(wal.Mark{Term: g.Term, Index: g.Index}, newConfig(g.Index, g.Members).head())
		return true, nil
	}
	if !created && r.log.Recovered().Snapshot.Index != 0 {
		err := withSnapshot(r.log, r.restore)
		if err != nil { // restore changes nothing if the snapshot is an owner's
			if owned, unread := isOwnersLog(r.log); owned && unread == nil {
				return false, r.adopt(g)
			}
		}
		return false, err
	}
	if !created && r.log.Last().Index > 0 {
		return false, r.adopt(g)
	}
	if g.founds() { // the log of an owner that never appended
		o, err := g.origin(r.rid)
		if err != nil {
			return false, err
		}
		if err := commitSnapshot(r.log, o.Mark, bytes.NewReader(o.Snapshot)); err != nil {
			return false, err
		}
	}
	return true, withSnapshot(r.log, r.restore)
}

// restore makes a snapshot the state of the replica and its machine.
func (r *replica) restore(s *wal.SnapshotReader) error {
	f, err := codec.ReadSnapshot(s)
	if err != nil {
		return err
	}
	if s.Mark().Index > r.log.Last().Index {
		return errNoHead
	}
	r.resetTo(s.Mark(), f.Head)
	r.snap.length = s.Length()
	if f.Head.Empty {
		return nil // the machine keeps its initial state
	}
	for {
		run, ok, err := f.NextRun()
		if err != nil {
			return err
		}
		if !ok {
			return r.restoreMachine(f)
		}
		r.snap.retained(run.Large)
	}
}

// resetTo takes the position and the configuration of a snapshot.
func (r *replica) resetTo(m wal.Mark, h codec.SnapshotHead) {
	r.last = m
	r.history.reset(m, h.Terms)
	r.members.conf = &config{index: m.Index, term: m.Term, state: h.Conf, members: h.Members}
	r.raft.storage.snap, r.raft.storage.conf = m, r.members.conf
	r.snap.taken, r.snap.done = m.Index, m.Index
	r.marks.Applied, r.marks.Committed = m.Index, m.Index
}
