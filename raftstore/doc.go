// Package raftstore runs durable state machines, on one node or replicated with Raft. It turns the logs of package wal
// into groups that accept proposals, report how far they are stored, and apply them. The example is a counter.
//
// A Group is one log of commands with bodies. Its user proposes batches and implements a Machine, which receives the
// applied entries and the watermarks (Marks). There are two kinds of group. An owner is the only copy and runs no Raft:
// an entry is committed once it is written. A replica is one member of a Raft group, whose leader knows on how many
// voters each entry is flushed. A Host runs all groups of a node on a few shards.
//
// # Guarantees
//
//   - A batch that Propose accepted gets exactly one answer: Appended, or Dropped. A dropped batch is either Refused
//     (certainly not stored) or Indeterminate (unknown until the log is read again).
//   - An entry at or below Marks.Written survives the death of the process with its bodies, and one at or below
//     Marks.Flushed survives a power cut. On an owner Appended means written, neither is ever undone, and no watermark
//     decreases. On a replica Appended precedes the write, and Written shows the write in the group's next round.
//   - On a replica, an entry at or below Marks.Committed is never undone while a majority of the disks survives. A
//     later entry may be replaced by another leader's, and Written and Flushed then decrease.
//   - Marks.Held[n-1] never exceeds what n disks have flushed, bodies included. Terms, votes and acknowledgements leave
//     a node only after the state that they report is flushed. The exception is a written entry (Batch.Written), which
//     counts once it is written, and is flushed within HostOptions.FlushTicks.
//   - Items are applied in log order, each once per run of the process, and never before their bodies are written.
//   - Body references and (term, index) pairs are never reused. A term has one leader, and an owner increments and
//     flushes its term each time it is opened.
//   - A group that is slow, full, stalled or poisoned delays no other. A round waits for no write, flush, worker or
//     peer, and each group's queues and share of a round are bounded.
//   - A body is deleted only after a flushed snapshot covers the entry that settled it.
//   - An idle group costs no CPU: no round visits it, and its replicas are not ticked.
//
// # Rounds
//
// A shard is a goroutine that runs rounds while its groups have work. Other goroutines only fill a group's two bounded
// queues and wake its shard. Propose computes digests and fills the inbox. The Receiver methods of Host decode frames
// and fill the receiveQueue. A round (shard.round) has these steps:
//
//	1  drain     collect the groups that have proposals, messages, finished flushes or tasks, or ticks
//	2  advance   take the results of flushes and tasks; release the Raft responses that waited for them
//	3  append    step messages that pass the input gate; write proposals as entries, each with its bodies
//	4  answer    call Machine.Appended or Machine.Dropped
//	5  send      send one exchange per peer, bodies before entries; then start the writes, and flushes after them
//	6  apply     call Machine.Apply for committed entries
//	7  report    call Machine.Moved; return buffers to the proposers
//	8  begin     give slow work to workers: hard state, a new segment, a snapshot, closing the log
//
// A group skips the steps that its work in this round (workSet) cannot affect. On a busy shard, appends also take the
// place of most heartbeats and ticks (see tickSaver).
//
// # Bodies and snapshots
//
// Bodies travel outside of Raft's messages (see bodyReplicator). A leader sends an inline body to the other members
// when it writes the body's entry. It pushes a large body while the client is still sending it. A follower stages
// bodies until their entry arrives, and accepts only those that match the length and digest in the entry's commit
// record. It requests a missing body from the leader and then from the other members. If the body has been settled and
// deleted, the leader says so, and the follower stores a tombstone in its place. A medium body (see Item.Medium) is an
// inline body in all of this.
//
// A member that needs compacted entries receives the newest snapshot as a stream, and then requests the live bodies
// that it lacks. Raft learns of the snapshot only after all of that is flushed (see install).
//
// # Recovering replicas
//
// A replica whose log may have lost acknowledged entries in a power cut is recovering (Replication.Recovering). It
// neither votes nor acknowledges until it has copied and flushed the log of a confirmed leader or, without one, the
// best log of all voters. If a majority was recovering, the term jumps by LossTerms, and every replica's machine is
// told of the possible loss before the next entry (see Machine.Lost).
//
// # Replicas that differ
//
// A disk that goes back in time breaks Raft's assumptions. With HostOptions.Compare, each term has a random ID (see
// termHistory), and replicas compare hashes of their states (see stateCheck). A replica does not follow or elect one
// whose log contradicts its own. It halts with ErrDiverged only when a majority contradicts it, and deletes nothing.
//
// # Damage
//
// The scrubber rereads the node's logs at a limited rate. Damage that it or a reader finds is repaired: a body is
// fetched from another replica, an entry is replaced by a snapshot, and a metadata file is written again. Damaged data
// is never served, and a leader whose repair takes long transfers its leadership.
//
// # Concurrency
//
// Host and Group are safe for concurrent use. A Machine is called by its shard, one call at a time. It may call its
// group's Propose, Release, NewBody, OpenBody and Status, but not Stop. A BodyReader or BodyWriter belongs to one
// goroutine at a time.
//
// # Lifecycle
//
// After NewHost, call OpenOwner, OpenReplica and Start in any order; groups may be opened concurrently. A simulation
// calls Step and Tick in place of Start, and the host then starts no goroutine. Group.Stop flushes and closes one log,
// and Host.Stop all of them. The caller then closes the store. A group that has been idle for a second is parked: it
// closes its files. A log can be converted from an owner's to a replica's and back.
//
// # Failures
//
// On a full disk proposals are refused, and appends from peers are dropped like a loss in the network. Both resume when
// there is free space. A failed write or flush makes the group read-only on this node until it is opened again (see
// Machine.Halted). It is never retried, because the kernel may have lost the data. Earlier evidence remains valid,
// bodies can still be read, and a leader tells the others to elect a successor. A leader whose disk stalls transfers
// its leadership. Host.Failed reports that the node's storage as a whole has failed, and the process must then exit.
//
// # Parts
//
// An owner and a replica embed a groupBase, which connects a groupState, a proposalQueue, an applier, a flushTracker, a
// taskRunner, a snapshotter and a repairer. The type replica lists the parts that Raft adds. A part refers to the
// groupEnv and to the other parts that it needs, never to the group.
//
// # Internal packages
//
//	base      identifiers, the Transport interface, the worker pool
//	codec     byte formats of frames, streams, entry data and snapshots
//	staging   bodies that wait for their entry, and requests for missing ones
//	transfer  streams of large bodies and snapshots, and responses to requests
//
// docs/internals/architecture.md follows one publish through the code. STORE.md specifies the bytes on disk.
package raftstore
