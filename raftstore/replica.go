package raftstore

import (
	"cmp"
	"fmt"
	"io"
	"math"
	"slices"
	"sync/atomic"

	"go.etcd.io/raft/v3/raftpb"

	"weida/raftstore/internal/codec"
	"weida/raftstore/internal/transfer"
	"weida/wal"
)

// replica is a Group replicated by Raft. It connects the parts below and runs them in the order of a round. Its
// methods are in the files whose names begin with replica; no part has a pointer to it.
//
//	received ─▶ gate ─▶ raft ─▶ Ready ─┬─▶ writer ─▶ flush ─▶ responses, in order
//	proposals ─▶ plan ─▶               ├─▶ sender ─▶ Transport
//	                                   └─▶ Machine.Apply
type replica struct {
	groupBase
	rid ReplicaID

	// used by any goroutine
	received     receiveQueue
	bodies       bodyReplicator
	reads        readIndex
	lead         leadership
	expedited    atomic.Bool      // Host.Expedite was called, and the shard has not seen it
	stopsQuietly atomic.Bool      // Host.StopQuietly was called
	requested    *Change          // accepted by Reconfigure and not yet proposed; guarded by published.mu
	replication  replicationState // guarded by published.mu

	// owned by the shard goroutine
	raft       raftNode
	gate       gate
	divergence divergenceCheck
	history    termHistory
	leaders    leaderChecks
	states     stateCheck
	writer     logWriter
	sender     sender
	pacer      pacer
	members    membership
	peers      peers
	quiescer   quiescer
	timer      replicaTimer
	election   election
	ranking    ranking
	transfer   transferSlot
	catchUp    catchUpSlot
	disks      diskPolicy
	recovering *recovering // nil unless the replica is recovering
	source     *logSource  // nil until a recovering replica has asked

	conflict         *Conflict // with another log; nil once the replica follows a leader
	reportedConflict Index     // of the last event about a conflict

	now           int64 // ticks since the replica was opened, except while it needs none
	ticks         int   // of this round
	proposePaused bool  // raft takes no proposals; they are retried at the next tick or commit

	// of the current round
	inbound  []inboundMessage
	applies  []*raftpb.Message // MsgStorageApply, oldest first; step 6 empties it unless the replica halts
	appended bool              // step 5 must request a flush
}

var _ shardGroup = (*replica)(nil)

// Propose implements Group. It computes the digests of inline bodies on the caller's goroutine.
func (r *replica) Propose(b *Batch) error {
	p, err := r.proposals.check(b)
	if err != nil {
		return err
	}
	lead := r.lead.refs.Load()
	if lead == nil {
		if err := r.proposals.inbox.refusal(); err != nil {
			return err
		}
		return r.lead.notLeader()
	}
	if b.hasBodies() {
		if err := r.disks.refusal(); err != nil {
			return err
		}
	}
	for i := range b.Items {
		if w, ok := b.Items[i].Large.(*bodyWriter); ok && w.file.Ref().Term != lead.term {
			return groupError(r.id, fmt.Errorf("a body of term %d in term %d: %w", uint64(w.file.Ref().Term),
				uint64(lead.term), ErrBody))
		}
	}
	return r.proposals.enqueue(p)
}

// NewBody implements Group.
func (r *replica) NewBody(n int64) (BodyWriter, error) { return r.NewKeptBody(n, nil) }

// NewKeptBody implements Group.
func (r *replica) NewKeptBody(n int64, kept *KeptBody) (BodyWriter, error) {
	mustBeLarge(n)
	lead, err := r.leaderRefs()
	if err != nil {
		return nil, err
	}
	w, err := r.newBodyWriter(lead, n, r.disks.refusal)
	if err != nil {
		return nil, err
	}
	w.push = r.bodies.beginPush(w.Ref(), n)
	if kept != nil {
		w.push.KeptBy(kept.Node, kept.Number)
	}
	return w, nil
}

// Reconfigure implements Group. It validates the change against the Status of the last round. The shard checks again,
// and silently drops a change that has become impossible.
func (r *replica) Reconfigure(c Change) error {
	if _, err := r.leaderRefs(); err != nil {
		return err
	}
	r.published.mu.Lock()
	defer r.published.mu.Unlock()
	status := r.published.readLocked(r.host)
	if status.Replication == nil {
		return r.lead.notLeader()
	}
	v := changeValidator{
		status: &status, requested: r.requested != nil, nodes: r.host, node: r.host.o.Node, election: r.peers.election,
	}
	if differs, err := v.validate(&c); err != nil || !differs {
		return err
	}
	c.Members = slices.Clone(c.Members)
	r.requested = &c
	r.handle.enqueue()
	return nil
}

// Confirm implements Group.
func (r *replica) Confirm(done func(error)) error {
	if _, err := r.leaderRefs(); err != nil {
		return err
	}
	if !r.reads.add(done) {
		return groupError(r.id, ErrFull)
	}
	r.handle.enqueue()
	return nil
}

// leaderRefs returns the ref allocator of the current leadership, or why this replica takes no requests.
func (r *replica) leaderRefs() (*refs, error) {
	if err := r.proposals.inbox.refusal(); err != nil {
		return nil, err
	}
	if lead := r.lead.refs.Load(); lead != nil {
		return lead, nil
	}
	return nil, r.lead.notLeader()
}

// stepDown ends the leadership, and refuses the reads and proposals that wait.
func (r *replica) stepDown() {
	if r.lead.refs.Swap(nil) == nil {
		return
	}
	r.bodies.stopPushes()
	r.pacer.reset()
	if !r.state.halted() {
		r.reportRole()
		r.reads.fail(r.lead.notLeader())
		r.proposals.refuseAll(r.lead.notLeader())
	}
}

// reportRole calls Machine.Role if the role changed. It updates Status first, because the machine may wake goroutines
// that read it.
func (r *replica) reportRole() {
	if !r.state.halted() && r.lead.update() {
		r.publishReplication()
		r.machine.Role(r.lead.told.role, r.lead.told.term, r.lead.told.leader)
	}
}

// publishReplication updates the role and Replication in Status.
func (r *replica) publishReplication() {
	r.published.mu.Lock()
	defer r.published.mu.Unlock()
	s := &r.replication
	r.published.status.Group, r.published.status.Role, r.published.replication = r.id, Follower, s
	s.rep = r.members.describe(r.marks.Committed)
	s.rep.Joint = s.rep.Joint || r.flushes.extraUnflushed // see recordJointEnd
	s.rep.Quiesced, s.rep.WaitingForBodies = r.quiescer.quiescent, r.gate.entries()
	s.rep.Conflict = cmp.Or(r.conflict, r.states.mismatch)
	if in := r.bodies.install; in != nil {
		s.rep.InstallBodiesLeft = in.left
	}
	if !r.state.halted() {
		r.published.status.Role, s.rep.Leader = r.lead.told.role, r.lead.told.leader
		s.rep.Recovering = r.recovering.status(r.now)
	}
	if s.leading = !r.state.halted() && r.lead.active(); s.leading {
		s.held = r.writer.heldIndex(&r.marks)
		s.setMembers(&r.peers)
	}
}

// onHalt ends all exchanges with peers. Raft is not used afterwards.
func (r *replica) onHalt() {
	r.sender.announceStop(r.now)
	r.stepDown()
	r.releaseSlots()
	r.received.close()
	r.gate.drop()
	r.bodies.close()
	r.publishHalt()
}

// publishHalt shows the halt and its conflict in Status before the machine is told, which may wake its readers.
func (r *replica) publishHalt() {
	r.published.mu.Lock()
	defer r.published.mu.Unlock()
	r.published.status.ReadOnly, r.replication.rep.Conflict = r.state.haltErr, cmp.Or(r.conflict, r.states.mismatch)
}

// replicaSnapshots is the snapshotHooks of a replica. It adds the configuration and the terms to each snapshot, keeps
// local and received snapshots from overlapping, and offers a committed snapshot to raft.
type replicaSnapshots struct {
	members  *membership
	storage  *raftLog
	history  *termHistory
	applied  *wal.Mark
	receiver *transfer.Receiver
	conf     *config // of the snapshot that is being written
}

func (s *replicaSnapshots) tryBegin() bool { return s.receiver.BeginLocalSnapshot() }
func (s *replicaSnapshots) end()           { s.receiver.EndLocalSnapshot() }

func (s *replicaSnapshots) wrap(src BodySource) Source {
	s.conf = s.members.conf
	head := s.conf.head()
	head.Terms = s.history.forSnapshot(s.applied.Index, s.storage.log.First())
	return replicaSource{head: head, src: src}
}

func (s *replicaSnapshots) committed(m wal.Mark) {
	s.storage.snap, s.storage.conf = m, s.conf
	s.storage.log.DropColdEntries(s.storage.host.coldBytes())
}

// coldBytes is the distance from the end of a log beyond which entries are dropped; see coldTimes.
func (h *Host) coldBytes() int64 { return coldTimes * min(h.o.SnapshotBytes, math.MaxInt64/coldTimes) }

// replicaSource is a replica's snapshot: a header, followed by the machine's state.
type replicaSource struct {
	head codec.SnapshotHead
	src  BodySource
}

// WriteTo implements Source.
func (s replicaSource) WriteTo(w io.Writer) (int64, error) {
	return codec.WriteSnapshot(w, &s.head, s.src)
}
