package raftstore

import (
	"errors"
	"fmt"
	"io"
	"slices"

	"weida/segment"
	"weida/wal"
)

// These aliases save users of this package from importing segment.
type (
	// GroupID, Term, Index, BodyRef and Digest are segment's.
	GroupID = segment.GroupID
	Term    = segment.Term
	Index   = segment.Index
	BodyRef = segment.BodyRef
	Digest  = segment.Digest
)

// Group is one ordered, durable log of commands with bodies. A one-replica queue, a replicated queue and the control
// group all have this interface. Any goroutine may call its methods. Only the readers and writers of bodies wait for a
// disk or a peer.
//
// A BodyReader or a BodyWriter belongs to one goroutine at a time.
type Group interface {
	// Propose hands a batch to the group. It never blocks, and owns the batch and its buffers until Batch.Free. Exactly
	// one of Machine.Appended and Machine.Dropped follows. On an error the batch was not taken: ErrFull, ErrTooLarge,
	// ErrBody, ErrDiskFull, ErrReadOnly, ErrStopped, *NotLeaderError.
	Propose(*Batch) error
	// NewBody starts a body of n bytes (n > segment.InlineMax) in a file of its own, and allocates its ref. The caller
	// writes the bytes, and ends with Finish or Abort.
	NewBody(n int64) (BodyWriter, error)
	// KeepBody returns the name and the writer of a new copy of a body of n bytes, which this node forwards to the leader.
	// That spares the body the way back. The writer is nil if the node's copies would then exceed limit bytes, or if the
	// group has one owner. The caller closes it. A copy that no leader names is dropped after seconds.
	KeepBody(n, limit int64) (KeptBody, io.WriteCloser)
	// NewKeptBody is NewBody for a body that a node has kept, unless kept is nil; see Item.Kept.
	NewKeptBody(n int64, kept *KeptBody) (BodyWriter, error)
	// OpenBody opens a body named by an applied item. Bytes are verified before they are returned.
	OpenBody(segment.Commit) (BodyReader, error)
	// EachBodyFrom is wal.Log.EachBodyFrom. It reads consecutive bodies at once.
	EachBodyFrom(first BodyRef, fn func(ref BodyRef, payload []byte) bool)
	// Release says that a body is settled, so its space may be freed once a snapshot covers it. The machine calls it on
	// the shard, once for each body.
	Release(BodyRef)
	// ReleaseRun is Release for n bodies with consecutive refs.
	ReleaseRun(first BodyRef, n uint64)
	// Confirm is Raft's ReadIndex. It calls done once, on the shard, when a majority has acknowledged this replica as
	// leader after the call, and everything that was committed at the call is applied here. The machine's state is then
	// not stale. If the leadership is lost first, done gets a *NotLeaderError or the reason why the group stopped. If
	// Confirm returns an error, done is never called. An owner calls done at once, because no other node can lead.
	Confirm(done func(error)) error
	// Reconfigure asks the leader for a change of membership or leadership. Status shows when it is done. On an error
	// nothing was begun: ErrNoGroup (a group with one owner), *NotLeaderError, ErrChangePending, *ChangeError.
	Reconfigure(Change) error
	// Status returns a consistent view as of the last round.
	Status() Status
	// Stop ends the group on this node. Unanswered batches are Dropped: as Indeterminate if they may have been written,
	// and as Refused otherwise. Stop returns when the machine will not be called again.
	Stop()
}

// Item is one command with at most one body.
type Item struct {
	Command []byte
	// HasBody says that the item carries a body. In a proposal it is Inline (at most segment.InlineMax bytes)
	// or a finished Large body; when applied, Body names it.
	HasBody bool
	Inline  []byte
	Large   BodyWriter
	Body    segment.Commit
	// Medium allows Inline to have up to segment.MediumMax bytes. Set it only if every node that has or may get a replica
	// reads segment.VersionMedium. The medium bodies of a batch may have segment.MediumMax bytes in all, and do not count
	// against MaxBatchBytes.
	Medium bool
	// Kept, unless nil, is a copy of Inline on another node. The leader sends that node only the digest.
	Kept *KeptBody
}

// Batch is what one proposal carries: its items become neighbours in one entry, in order.
type Batch struct {
	Tag   uint64 // chosen by the proposer, echoed in the answer
	Items []Item
	// Alone asks for an entry of its own. Otherwise batches that wait together may share one.
	Alone bool
	// Written lets the replicas acknowledge the batch's entry once it is written, before it is flushed. Batches that
	// differ in it never share an entry. Set it only if every node that has or may get a replica reads written entries.
	// An owner flushes as usual, but reports a possible loss after a power cut to Machine.Lost.
	Written bool
	// Urgent admits the batch even if the inbox is full. The proposer bounds the number of such batches.
	Urgent bool
	// Free is called once, on the shard, when the group no longer reads the batch's buffers; may be nil.
	Free func()
}

// hasBodies reports whether any item has a body.
func (b *Batch) hasBodies() bool {
	return slices.ContainsFunc(b.Items, func(it Item) bool { return it.HasBody })
}

// Marks are a group's watermarks: an entry at or below a mark has that property. In a one-replica group, Committed
// equals Written. In a replicated group, an entry may be committed before it is flushed on this node. Written and
// Flushed decrease when a new leader replaces uncommitted entries. Held decreases when a node goes down, until that
// node has acknowledged its entries again.
type Marks struct {
	Term      Term
	Written   Index
	Flushed   Index // written and flushed on this node
	Committed Index
	Applied   Index
	// Held is zero except on the leader of a replicated group. Held[n-1] is the index up to which n voters, including the
	// leader, hold every entry and its bodies: written if it is a written entry (Batch.Written), and flushed otherwise.
	// It never increases with n.
	Held [MaxVoters]Index
}

// HeldBy returns how many replicas hold the entry at i and its bodies as durably as it asks: the n of Replicated(n, …).
func (m *Marks) HeldBy(i Index) int {
	n := 0
	for n < MaxVoters && m.Held[n] >= i && i > 0 {
		n++
	}
	return n
}

// Outcome is how a proposal ended without evidence.
type Outcome struct {
	Kind OutcomeKind
	Err  error
}

// OutcomeKind says what is known about a message that has no evidence.
type OutcomeKind uint8

// The outcomes: definitely not stored, or unknown.
const (
	Refused OutcomeKind = iota + 1
	Indeterminate
)

// Role is a replica's part in its group.
type Role uint8

// The roles. A one-replica group's node is its Owner.
const (
	Follower Role = iota
	Candidate
	LeaderRole
	Owner
	Learner
)

// Leader identifies a group's leader. The zero value means that it is unknown.
type Leader struct {
	Replica ReplicaID // 0 in a group with one owner
	Node    NodeID
}

// Change is a change of either membership or leadership.
type Change struct {
	// Members is the whole configuration wanted. Any difference is made in one step of joint consensus.
	Members []Member
	// TransferTo is the voter that is to lead.
	TransferTo ReplicaID
}

// Status is a group's state for people and health checks.
type Status struct {
	Group GroupID
	Role  Role
	Marks Marks
	First Index // oldest entry still in the log
	// Opened is the index of the last entry when the log was opened.
	Opened Index
	// LastTerm is the term of the last written entry.
	LastTerm Term
	// ReadOnly is why the group takes no proposals (poisoned, corrupt, disk full), nil if it does.
	ReadOnly error
	// Damage summarizes the corrupt data in the group's files, and its repair.
	Damage Damage
	// Damaged is non-nil if the repair failed and this replica has to be rebuilt. The replica still serves its intact
	// data.
	Damaged error
	Store   wal.Stats
	Inbox   int  // proposals waiting
	Parked  bool // the log has made its idle writes, and has closed its files
	// Replication is nil in a group with one owner.
	Replication *Replication
}

// Replication is what a replica knows of its group. The caller must not change its lists of members.
type Replication struct {
	Self   ReplicaID
	Leader Leader
	// Committed lists the members of the newest committed configuration. Current includes a change in progress. Joint
	// says that the group is in joint consensus.
	Committed []Member
	Current   []Member
	Joint     bool
	// Progress is known to the leader: one row per member of Current, itself included.
	Progress []Progress
	Quiesced bool
	// WaitingForBodies counts the received entries that wait for a body.
	WaitingForBodies int
	// InstallBodiesLeft counts the bodies that this replica still lacks of the snapshot that it is installing.
	InstallBodiesLeft uint64
	// Recovering is nil unless this replica is recovering.
	Recovering *Recovering
	// Conflict is nil unless this replica differs from another, and no majority has agreed with this one. It stays when
	// the replica halts with ErrDiverged.
	Conflict *Conflict
}

// Conflict is a difference between two replicas that Raft cannot repair. A disk has gone back in time, or a state
// machine has a fault.
type Conflict struct {
	Node NodeID // of the other replica
	// Index is the first entry at which the logs are known to differ, and Term the higher of their terms there.
	Index Index
	Term  Term
	// State says that the machines differ after the entry at Index, although the logs agree. Term is then 0.
	State bool
}

// Recovering describes a replica that may have lost entries which it had acknowledged. It neither votes nor counts
// until it has copied the log of the leader or, without a leader, the best log of all voters.
type Recovering struct {
	// Source is the node whose log is being copied, which may be this node. It is 0 until one is chosen.
	Source NodeID
	// WaitingFor lists the nodes of the voters that have not reported their logs, while there is no Source. Without a
	// leader, the group stays unavailable until they all have.
	WaitingFor []NodeID
	// Ticks is how long the replica has been recovering.
	Ticks int64
}

// Progress is how far a member is, as the leader knows it.
type Progress struct {
	Member
	Match Index  // it holds everything up to here, as durably as each entry asks
	State string // raft's progress state: probe, replicate or snapshot
	// HeardTicks counts the ticks since the member's last response, and CaughtUpTicks since it last held the whole log.
	// -1 means never in this term. While the group is quiescent, both are 0 if the member's node is up.
	HeardTicks    int64
	CaughtUpTicks int64
	Disk          DiskState // of its node
}

// BodyWriter receives a large body. One goroutine at a time.
type BodyWriter interface {
	io.Writer
	Ref() BodyRef
	// Finish completes the body. If the digest or the length does not match, the body is discarded. When Finish returns,
	// the bytes are written but not flushed.
	Finish(digest Digest) error
	// Abort discards the body and removes its file.
	Abort()
}

// BodyReader reads a body from its start. One goroutine at a time.
type BodyReader interface {
	io.ReadCloser
	io.WriterTo
	Length() int64
	// Bytes returns the whole body if it is in memory, and nil otherwise. The caller must not change it.
	Bytes() []byte
}

// Source is a snapshot's content.
type Source interface {
	io.WriterTo
}

// Errors of Group, to be tested with errors.Is.
var (
	// ErrFull means that the group's inbox is full. Nothing was stored.
	ErrFull = errors.New("the group's inbox is full; nothing was stored; try again")
	// ErrDiskFull means that nothing was stored for lack of space. Reads and settles still work.
	ErrDiskFull = errors.New("disk full, nothing was stored; free space on the node, admission resumes by itself")
	// ErrUncommitted means that the leader wrote the entry, but too few voters have space for it. It may still be
	// committed.
	ErrUncommitted = errors.New("written on the leader but not committed, and may be committed yet")
	// ErrReadOnly means the group takes no proposals on this node; Status says why.
	ErrReadOnly = errors.New("the group is read-only on this node")
	// ErrStopped means the group was stopped.
	ErrStopped = errors.New("the group is stopped on this node")
	// ErrChangePending means that a change of membership is under way: nothing was begun; try again when
	// Status shows Current equal to Committed.
	ErrChangePending = errors.New("a change of membership is under way; nothing was begun; try again when it is done")
	// ErrNoGroup means that a one-replica queue was asked for something that needs a consensus group.
	ErrNoGroup = errors.New("a one-replica queue has an owner and no consensus group")
)

// NotLeaderError refuses a proposal at a replica that does not lead.
type NotLeaderError struct {
	Group  GroupID
	Leader Leader
	Term   Term
}

func (e *NotLeaderError) Error() string {
	if e.Leader.Node == 0 {
		return fmt.Sprintf("group %d has no leader that this node knows of in term %d; nothing was stored here; try again",
			uint64(e.Group), uint64(e.Term))
	}
	return fmt.Sprintf("group %d is led by node %d in term %d, not by this node; nothing was stored here",
		uint64(e.Group), uint64(e.Leader.Node), uint64(e.Term))
}

// ChangeError refuses a change of membership that will never be possible, with the reason.
type ChangeError struct {
	Group  GroupID
	Reason string
}

func (e *ChangeError) Error() string {
	return fmt.Sprintf("group %d: %s; nothing was changed", uint64(e.Group), e.Reason)
}

// BodySource is a machine's snapshot, with the bodies that its state holds. A replica that installs the snapshot also
// fetches these bodies.
type BodySource interface {
	Source
	// Bodies yields the inline bodies that the snapshot's state holds, as runs of refs {first.Term, first.Seq},
	// {first.Term, first.Seq+1}, … It may be called on another goroutine than the shard, while Apply goes on.
	Bodies(yield func(first BodyRef, n uint64) bool)
	// LargeBodies yields the bodies in files of their own, with length and digest. It is called like Bodies.
	LargeBodies(yield func(segment.Commit) bool)
}
