package raftstore

import (
	"runtime"
	"time"

	"weida/wal"
)

// HostOptions configures a Host. Only Store is required.
type HostOptions struct {
	// Store holds the groups' logs. The host does not close it.
	Store *wal.Store
	// Shards is the number of goroutines that run the groups; GOMAXPROCS if zero.
	Shards int
	// InboxMessages limits the items that wait in one group's inbox; 4096 if zero.
	InboxMessages int
	// InboxBytes limits their total Batch.Size; 16 MiB if zero, and at least MaxBatchBytes.
	InboxBytes int64
	// JobWorkers limits the slow jobs that run at a time; 64 if zero.
	JobWorkers int
	// SnapshotBytes is how much a group's log, or its reclaimable space, must grow before a snapshot is taken; 16 MiB if
	// zero. A log that holds mostly live bodies may grow sixteen times as much. A large state needs more growth, so that
	// snapshots keep a fixed share of the work.
	SnapshotBytes int64
	// ParkTicks is the number of idle ticks after which a group closes its files; 10 if zero. On a loaded node it may
	// then wait for its turn.
	ParkTicks int
	// FlushTicks is the most ticks that a written entry (Batch.Written) waits until its flush begins; 10 if zero.
	FlushTicks int
	// Node is this node's ID, which its owners report as their leader; 0 means unknown.
	Node NodeID
	// Transport reaches the other nodes. OpenReplica requires it.
	Transport Transport
	// ElectionTicks is the election timeout, which Raft randomizes up to twice this value; 15 if zero. It must be the same
	// on all nodes.
	ElectionTicks int
	// HeartbeatTicks is the heartbeat interval; 2 if zero. It must be the same on all nodes.
	HeartbeatTicks int
	// Transfers limits the snapshots and requested large bodies that this node sends at a time; 2 if zero.
	Transfers int
	// TransferBytes limits their combined bytes per second, together with the inline bodies that other nodes request for
	// a snapshot; 64 MiB if zero.
	TransferBytes int64
	// HurryBodies keeps medium bodies from yielding to the small messages of other groups.
	HurryBodies bool
	// RoomBytes limits the inline bodies that all replicas together have received but not appended; 64 MiB if zero. Each
	// replica may hold the bodies of one entry regardless.
	RoomBytes int64
	// ScrubBytes is the rate at which the scrubber reads, in bytes per second; 8 MiB if zero.
	ScrubBytes int64
	// ScrubEvery is the least number of ticks between the starts of two scrub passes. If zero, the scrubber rests for
	// ScrubRest times as long as the bytes of the last pass take at ScrubBytes, but starts at least once a day. The first
	// pass starts after one minute, or after ScrubEvery ticks if that is sooner.
	ScrubEvery int
	// ScrubOff disables the scrubber. Damage that a reader finds is still repaired.
	ScrubOff bool
	// Compare reports whether every node that has or may get a replica can compare logs and states. Leaders then give
	// their terms IDs, and replicas compare hashes of Machine.Snapshot, whose bytes must depend on the applied entries
	// alone. Once it has returned true, a group goes on with both. Any goroutine may call it. nil means false.
	Compare func() bool
	// CompareTicks is the least number of ticks between two comparisons of a group's states; 300 if zero.
	CompareTicks int
	// Retired reports whether a group has been deleted, so that a message for it is refused with RetiredGroup. Any
	// goroutine may call it. nil means that no group has.
	Retired func(GroupID) bool
	// Wanted is called with a group that is not open, if a peer sends it a message or the scrubber finds damage in it. It
	// reports whether the group is about to be opened. Any goroutine may call it, and it must not block. It may be nil.
	Wanted func(GroupID) bool
	// Closed lists the groups that Wanted would open. The scrubber reads their logs too. It must not block, and may be
	// nil.
	Closed func() []GroupID
	// Pause blocks for a few milliseconds. It is called between attempts at a call that met a shortage of descriptors or
	// memory and cannot wait for a later round, such as a read for Raft. nil repeats the call at once.
	Pause func()
	// Now reads the clock for Host.ShardTimes, and for nothing else. It may be nil.
	Now func() time.Time
	// Event receives events for the operator; nil drops them. It must not block or call the host.
	Event func(Event)
}

// The defaults of HostOptions.ElectionTicks and HostOptions.HeartbeatTicks.
const (
	ElectionTicksDefault  = 15
	HeartbeatTicksDefault = 2
)

// FlushTicksDefault is the default of HostOptions.FlushTicks.
const FlushTicksDefault = 10

const (
	// InboxMessagesDefault and InboxBytesDefault are the default limits of a group's inbox.
	InboxMessagesDefault = 4096
	InboxBytesDefault    = 16 << 20 // bytes

	defaultJobWorkers    = 64
	defaultSnapshotBytes = 16 << 20
	defaultParkTicks     = 10
	defaultCompareTicks  = 30 * ticksPerSecond
	defaultTransfers     = 2
	defaultTransferBytes = 64 << 20
	defaultStagingBytes  = 64 << 20

	// roundBytesGroup and roundBytesShard limit what one round writes. That bounds a round's memory, and keeps one group's
	// full inbox from delaying the shard's other groups.
	roundBytesGroup = 1 << 20
	roundBytesShard = 4 << 20
	// replayBytes limits how much of a log is read at a time when it is opened.
	replayBytes = 1 << 20
)

func (o HostOptions) withDefaults() HostOptions {
	if o.Store == nil {
		panic("bug: raftstore: HostOptions without a Store")
	}
	setDefault(&o.Shards, runtime.GOMAXPROCS(0))
	setDefault(&o.InboxMessages, InboxMessagesDefault)
	setDefault(&o.InboxBytes, InboxBytesDefault)
	o.InboxBytes = max(o.InboxBytes, MaxBatchBytes)
	setDefault(&o.JobWorkers, defaultJobWorkers)
	setDefault(&o.SnapshotBytes, defaultSnapshotBytes)
	setDefault(&o.ParkTicks, defaultParkTicks)
	setDefault(&o.CompareTicks, defaultCompareTicks)
	setDefault(&o.FlushTicks, FlushTicksDefault)
	setDefault(&o.ElectionTicks, ElectionTicksDefault)
	setDefault(&o.HeartbeatTicks, HeartbeatTicksDefault)
	setDefault(&o.Transfers, defaultTransfers)
	setDefault(&o.TransferBytes, defaultTransferBytes)
	setDefault(&o.RoomBytes, defaultStagingBytes)
	setDefault(&o.ScrubBytes, ScrubBytesDefault)
	if o.Event == nil {
		o.Event = func(Event) {}
	}
	return o
}

func setDefault[T int | int64](v *T, def T) {
	if *v < 0 {
		panic("bug: raftstore: negative option")
	}
	if *v == 0 {
		*v = def
	}
}

// OwnerOptions configures OpenOwner. The zero value opens an existing group.
type OwnerOptions struct {
	// Create creates the group if this node does not have it. Without it, that is ErrNoSuchGroup.
	Create bool
	// FirstTerm is the term of a group that is created; 1 if zero.
	FirstTerm Term
	// Temporary says that the group ends with this process; see wal.Origin.Temporary. It keeps no unflushed flag, and its
	// written entries are flushed in the background.
	Temporary bool
	// Dissolved allows the log of a replica that is its group's only member, and converts it to an owner's log. Without
	// it, a replica's log is refused.
	Dissolved bool
	// Recovery, if not nil, also allows the log of a replica that has other members.
	Recovery *Recovery
	// Shared says that many queues use the log; see wal.Log.ShareAmongMany.
	Shared bool
}

// ReplicaOptions configures OpenReplica.
type ReplicaOptions struct {
	// Self is this replica's id.
	Self ReplicaID
	// Genesis creates the replica if this node does not have it. With nil, that is ErrNoSuchGroup. All founding members
	// must pass the same Genesis.
	Genesis *Genesis
	// Prompt makes a leader send the commit index as soon as its whole log is committed, instead of with the next append
	// or heartbeat. It suits a group whose followers act on what they apply. Such a group also elects before all others.
	Prompt bool
	// Preferred is the voter that campaigns first, until the replica has known a leader. All replicas should name the same
	// one. If it is 0, the group's ID chooses. In a new group it is the first member of the Genesis.
	Preferred ReplicaID
	// Stored, if not nil, is called on the caller's goroutine once the log exists durably and before the replica takes
	// part in its group. If it fails, OpenReplica returns its error and keeps the log.
	Stored func() error
	// Shared is as in OwnerOptions.
	Shared bool
}

// Genesis is the initial state of a replicated group: an empty machine, a configuration, and the position after which
// the log starts. A replica that joins later has no Members, and receives the state from the leader as a snapshot.
//
// If the log was an owner's, Members must be this replica alone. The group then continues after the owner's last entry,
// and takes Term and Index from the log.
type Genesis struct {
	Term    Term  // at least 1
	Index   Index // at least 1
	Members []Member
}
