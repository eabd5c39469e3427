package raftstore

// Event is something that an operator should know.
type Event struct {
	Kind  EventKind
	Group GroupID
	Index Index  // of the snapshot or the entry, 0 otherwise
	Node  NodeID // that sent the frame or snapshot, or whose disk changed; 0 otherwise
	Err   error
}

// EventKind names what happened.
type EventKind string

// The kinds of events.
const (
	// GroupReadOnly: the group takes no proposals until it is opened again. Err says why.
	GroupReadOnly EventKind = "group_read_only"
	// DiskFull: a write was refused for lack of space. It is sent once until a write succeeds.
	DiskFull EventKind = "disk_full"
	// DiskFullOver: a proposal was written after DiskFull.
	DiskFullOver EventKind = "disk_full_over"
	// DiskDegraded: the disk of Node, which may be this node, is full or slow. Err has the details.
	DiskDegraded EventKind = "disk_ails"
	// DiskRecovered: the disk of Node is healthy again.
	DiskRecovered EventKind = "disk_well"
	// NodeOpened: Node has opened all its groups after its start.
	NodeOpened EventKind = "node_opened"
	// SnapshotTaken: a snapshot is flushed and the log was trimmed as far as it allows.
	SnapshotTaken EventKind = "snapshot_taken"
	// SnapshotFailed: a snapshot could not be written. The log is unchanged, and another attempt follows.
	SnapshotFailed EventKind = "snapshot_failed"
	// JobFailed: background work of a log failed and will be retried. No stored data is affected. It is sent once until a
	// job succeeds.
	JobFailed EventKind = "job_failed"
	// Shortage: a write waits because the process or the system has no descriptors or memory left. It is repeated by
	// itself, and nothing is damaged. Reported at most once a minute by each shard.
	Shortage EventKind = "shortage"
	// BadFrame: a frame from Node could not be decoded and was ignored.
	BadFrame EventKind = "bad_frame"
	// SnapshotInstalled: this replica installed a snapshot from Node.
	SnapshotInstalled EventKind = "snapshot_installed"
	// SnapshotRefused: a received snapshot was discarded. The replica is unchanged, and gets another if it needs one.
	SnapshotRefused EventKind = "snapshot_refused"
	// SnapshotNotSent: a snapshot for another replica did not arrive; it is sent again while it is needed.
	SnapshotNotSent EventKind = "snapshot_not_sent"
	// DamageFound: stored data is corrupt, and Err says what and where. For a minute, further damage in the same file is
	// only counted.
	DamageFound EventKind = "damage_found"
	// DamageRepaired: the data of a DamageFound is intact again, or no longer needed.
	DamageRepaired EventKind = "damage_mended"
	// DamageHarmless: bytes that are no longer needed are corrupt. It is sent once for a file, as a warning about the
	// disk.
	DamageHarmless EventKind = "damage_harmless"
	// DamageStays: the repair failed, and this replica has to be rebuilt. Err says why.
	DamageStays EventKind = "damage_stays"
	// RecoveryBegan: the replica may have lost entries that it had acknowledged, and is recovering. After a power cut
	// every group that was in use sends this and one of the next two events, so a log should sum them up.
	RecoveryBegan EventKind = "recovery_began"
	// RecoveredFromLeader: the replica has copied the log of the leader on Node up to Index, and takes part again.
	RecoveredFromLeader EventKind = "recovered_from_leader"
	// RecoveredFromBestLog: the group had no leader. The replica has copied the best log, which is on Node and ends at
	// Index, and takes part again. Whether confirmed entries may be gone is told by Machine.Lost.
	RecoveredFromBestLog EventKind = "recovered_from_best_log"
	// ReplicasDiffer: the log or the state of the replica on Node differs from this one's at Index. The one that a
	// majority contradicts halts with ErrDiverged.
	ReplicasDiffer EventKind = "replicas_differ"
	// CloseFailed: a log could not be flushed or closed.
	CloseFailed EventKind = "close_failed"
)
