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
//   - A group that waits for nothing costs no CPU: no round and no tick visits it.
//
// # Rounds
//
// A shard is a goroutine that runs rounds while its groups have work. Other goroutines only fill a group's two bounded
// queues and wake its shard. Propose computes digests and fills the inbox. The Receiver methods of Host decode frames
// and fill the receiveQueue. A round (shard.round) has these steps:
//
//	1  drain     collect the groups that have proposals, messages, finished flushes or tasks, or a deadline
//	2  advance   take the results of flushes and tasks; release the Raft responses that waited for them
//	3  append    step messages that pass the input gate; write proposals as entries, each with its bodies
//	4  answer    call Machine.Appended or Machine.Dropped
//	5  send      send one exchange per peer, bodies before entries; then start the writes, and flushes after them
//	6  apply     call Machine.Apply for committed entries
//	7  report    call Machine.Moved; return buffers to the proposers
//	8  begin     give slow work to workers: hard state, a new segment, a snapshot, closing the log
//
// A group skips the steps that its work in this round (workSet) cannot affect.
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
// and Host.Stop all of them. The caller then closes the store. A group that has been idle for a second parks in its
// turn: it closes its files. A log can be converted from an owner's to a replica's and back.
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
//
// # Elections
//
// Elections take turns, so that their flushes do not outlast the election timeout. A node has a limited number of
// slots, and a replica raises its term only while it holds one. A leader holds one while it transfers its leadership.
// The wait for votes does not run out while the replica's own vote is being written. While a node's flushes are slow,
// it leaves the other voters as long for theirs (raftstore/flushmonitor.go).
//
// A pre-vote writes nothing, so it gives up its slot after two ticks, and takes none while a majority of the nodes is
// down. A group that cannot elect thus keeps no slot. A pre-vote that is granted later needs a free slot, or is
// repeated with one. That repeat goes before idle groups and keeps its slot for an election timeout, so elections end
// even if every response takes longer than two ticks.
//
// The voters of a group compute the same order without messages. The former leader is last. Before it come voters with
// degraded disks. After a start, the planned leader is first, and the others leave it an election timeout. A hash of
// the group decides the rest, which spreads a dead node's queues over the survivors.
//
//   - A voter has not learned yet that the leader is down, and ignores the pre-vote. The pre-vote is repeated every two
//     ticks for an election timeout.
//   - The first member of a new group opens its log before the others, so its pre-vote is lost. Each other member is
//     created with its vote, and grants the pre-vote unasked.
//   - The first voter lacks entries. A voter with a better log campaigns when it sees the pre-vote.
//   - Two voters campaign at once. The one with the worse log, or else the higher id, defers before it raises its term.
//     It defers once per term, because the other may be unable to receive.
//   - The first voter's node is busy with other elections. The others wait for up to 40 election timeouts, or for one
//     if a client waits.
//   - The first voter stays silent. The next voter campaigns in its turn.
//   - A client waits at another node. That replica asks the first voter to campaign, with a heartbeat response that has
//     Reject set.
//   - Only one follower believes that the leader is down. The others still know their leader, and ignore its pre-vote.
//     They wake a quiescent leader, so that they do not time out.
//
// These rules only choose when Raft campaigns. No read relies on a leader's lease, so forgetting a live leader is safe.
//
// When a node returns, the quiescent leaders wake in turns too, with slots of their own (raftstore/catchupslots.go).
// Each keeps its slot until the returned member has caught up, or for three election timeouts. A proposal or a message
// wakes a leader without a slot. While a node opens its logs or has no free slot of one kind, its idle logs postpone
// their checkpoints, usually by at most 30 s.
//
// After a start or a failover, the checkpoints of 10,000 queues would load the disks for minutes. One that protects no
// message therefore waits for its turn (minorcheckpoints.go): each shard takes 128 at once, and then five in a second.
//
// # Starts
//
// A node listens once its control log is open. It then opens its replicas in the order of the registry. A replica goes
// first if a client, a peer or a change of the spec waits for it (broker/cluster/startup.go).
//
// Until then the node announces that it is opening, and idle groups count it as down (raftstore/opening.go). They would
// otherwise campaign and send heartbeats for replicas that are not there, and every queue would look wanted. The node
// also reports that it is not ready, so that a rolling restart does not stop the next node too early.
//
// The store has flushed its whole directory after a crash, so the first opening of a log needs no flush of its own. The
// page cache can show bytes whose write-back failed, so recovery reads the hard state and the log's tail from the disk.
// After a kill, a flush proof spares an idle replica those reads.
//
// # Pacing
//
// The leader limits the bodies in flight in three places. Each protects something else:
//
//   - a window per queue and follower, freed by append responses: the memory in which the follower holds bodies until
//     it writes them.
//   - a budget for the windows of a node: the same memory, over all queues. A queue keeps a small window, so a stuck
//     queue stops no other.
//   - the backlog of a shard's payload stream; queues take turns at it: the sender's buffer.
//
// Pacing by the majority alone would leave the slower of two healthy followers behind, and every body would be read
// from the leader's disk for it. So the leader waits for every follower that is near. It stops waiting for a follower
// when the majority is idle and the commit rate stays below a quarter of its recent peak: after two ticks without a
// commit, or seven with few. A follower whose node is down is never waited for.
//
// The leader then skips that follower's bodies and reports the last one of each entry as absent. Bodies arrive in the
// order of the log, so the follower knows that the earlier ones will not come. It requests them as fast as the
// responses arrive. Responses share the stream's backlog limit. Once the follower is within a window, the leader sends
// to it again.
//
// A replica that catches up keeps up to 1 MiB of bodies requested, in at most eight requests of 512. The responder
// reads each run of bodies sequentially. A snapshot has no lengths of inline bodies, so an install estimates them from
// those that have arrived. An install of more than 16,384 bodies takes one of four slots of its own, which leaves the
// node's other two to small snapshots.
//
// A follower that is more than 256 MiB behind gets a snapshot, because the leader's shard would have to read the
// entries from the disk. It fetches only the bodies that it lacks, also after an interrupted install.
//
// Bodies of 64 KiB to 1 MiB give way through their leader's window (raftstore/yieldingwindow.go). While another queue
// of the node gets small messages, the leader keeps only as many of them uncommitted as it needs for three quarters of
// its rate. It measures that rate with the whole window, for a twentieth of the time. The setting hurryLargeBodies
// turns this off.
//
// # Writes
//
// A replica buffers up to 2 MiB of batches, which share one write. At that bound it takes no entries. An owner has one
// unwritten entry, and proposals that wait form the next.
//
// Space is allocated before a batch is accepted, so pwrite finds the disk full only on a file system that does not keep
// that reservation. Any other error poisons the log.
//
// Acknowledgements of written entries leave in order, so none passes an earlier append that waits for its flush.
//
// The background flush begins at most flushInterval (1 s) after the write, at the same tick for all logs of the node.
// It begins at once for a snapshot, for a full segment, and when more than half of the store's descriptors are in use.
// A background flush that takes longer than two election timeouts counts towards a slow disk.
//
// The unflushed flag is part of the hard state (raftstore/unflushed.go). The first written entry sets it, which takes
// one flush. It is cleared when the written entries are flushed and none has come for a time, and at a clean stop:
//
//   - usually: 1 s.
//   - if the first entry came within 10 s of an earlier one: 10 s.
//
// An owner keeps the flag too. It holds its first written entry back until the flag is durable, and flushes after every
// write. If it starts with the flag and the watermark file does not prove its log complete, it records a data-loss
// event. An exclusive queue has no flag, and flushes in the background.
//
// A consumer that keeps up reads no file. After a body has been read, its log keeps each new body of up to 16 KiB in
// memory until that body's first read (wal/recent.go). A log keeps at most 1 MiB, and a node 16 MiB. A log that reaches
// either bound, or goes idle, drops what it has.
//
// With 128 queues and consumers, keeping these bodies raises the rate by a quarter, and saves over a quarter of the
// device's requests. That is the median of three alternating runs of bench sweep --queues 128 --consume on two cores,
// against a build whose fetchBody always reads the file.
//
// # Idle writes
//
// A log that has been idle for a second parks: it writes its commit index and its promise, and later takes a
// checkpoint. It takes three checkpoints without a pause, and then at most one in 30 seconds. No evidence waits for
// these writes. The logs of a shard take turns at them, the longest idle first (park.go). A node gives so many turns:
//
//   - if it has appended within a second, or its disk is saturated: 32 at once, and then 3.3 a second.
//   - otherwise: 320 a second.
//
// A log waits for at most 300 s. An append ends its wait, so on a loaded node a queue that gets a message every few
// seconds makes no idle writes. The turns do not apply to a written queue's flush or flag, to work that frees space, or
// to the commit index of the control log. A log with unflushed writes needs none, so that the store can close its file.
//
// Other background work yields to appends too:
//
//   - readers that are behind: Four read at a time. While the node takes publishes, their reads get a sixth of its
//     processors.
//   - an install, or a new replica: The sender keeps to transferBytesPerSecond. The receiver appends 1 MiB in a round.
//   - a backup, and bodies above 8 MiB: They move at four ninths of their speed.
//   - a purge: A file is freed in steps of 2 MiB, between which other flushes go on.
//   - freeing the space of settled messages: On a busy disk of which a quarter is free, a queue waits until it can free
//     1 MiB.
//   - a scrub: It keeps to scrub.bytesPerSecond, and to an eighth of that while the disk is saturated.
//   - the creation of queues: All that are created together share two flush rounds. An exclusive queue needs none.
//
// # Contradictions
//
// Each leader draws a random 64-bit ID for its term, and stores it in the term's first entry. Snapshots keep the IDs of
// the terms that are still in the log, and of 16 earlier ones. Appends, votes and confirmations of a leadership carry
// the sender's terms. Two logs contradict each other if they have one term with two IDs, or if they differ at an entry
// that the receiver knows to be committed. What a replica does depends on what it receives:
//
//   - a contradicting request for a vote: It refuses. A replica with a later term or a longer log therefore cannot take
//     the group from a majority.
//   - a contradicting append or snapshot: It drops that leader's messages, so it counts in no evidence. It asks the
//     leader to have a majority confirm it, and halts only when that is done. A leader without a majority steps down
//     instead.
//   - a heartbeat: It commits only entries that it has acknowledged to this leader since its start.
//   - proof that it lacks an entry which it had acknowledged: It stops voting, and is replaced. If the leader's log
//     contradicts its own, the second rule applies instead.
//
// If the running replicas contradict each other and none has a majority, all stay open, the group has no leader, and
// status names both sides.
//
// An idle group compares nothing. Between two comparisons a group appends at least 32 bytes for each message that it
// holds, which is the rule for snapshots too.
//
// A replica keeps its commit index in the watermark file before it applies or confirms anything. A leader whose process
// was killed therefore knows which of its entries it has confirmed, under any load.
//
// # A recovering majority
//
// A recovering replica counts towards a recovering majority only in the sets of voters that its own report names. It
// flushes a change of members before it acknowledges a later entry, so it has acknowledged nothing in any other set. A
// minority that lost power thus raises no event when a later change makes it a majority.
//
// # Timers
//
// Each group has at most one deadline, in its shard's timerList. A tick visits only the groups whose deadlines have
// come. The next tick of a replica depends on what it waits for (replicatick.go):
//
//   - a leader with an outstanding entry, or a member that is behind: every two ticks.
//   - a leader that waits for nothing: after two ticks. It then quiesces (quiesce.go).
//   - a follower: half an election timeout after its leader's last message, or at least three ticks more than a
//     heartbeat interval, and then every tick. Raft then gets the ticks that it has missed.
//   - a replica without a leader: when its election has a step to take.
//   - a replica with a repair, a missing body, a stalled flush or anything else that a round retries: every tick.
//   - any other quiescent replica: never. The beats of its leader's node replace the heartbeats (liveness.go).
//
// # Returning space
//
// A change is a settled body, 1 MiB of appends, a start or the installation of a snapshot. Five seconds after the last
// change, and every ten seconds while changes continue, a group estimates what Trim and Compact would free. It does so
// at once after 16 MiB of appends that settle nothing. If the gain is at least 64 KiB (1 MiB on a busy disk with much
// free space, or while changes continue) and at least 32 bytes for each live body outside a history, it takes these
// steps: (1) Roll and Seal, if the active segment would be dropped. (2) Snapshot. (3) Trim and Compact.
//
// One trim drops at most 16 segments or about 256 MiB, and the next one follows.
//
// # Installs
//
// These rules apply to the installation of another replica's snapshot:
//
//   - After an abort or a crash, the segments created since the last entry are kept for the next install, unless the
//     disk was full. A large body's file from before a crash counts once it has been flushed and verified. The next
//     install frees the fetched bodies that its snapshot does not hold.
//   - In a group with a history, a tombstone also replaces a committed body that is lost: the leader's copy is corrupt,
//     and every other member has answered that it has no readable one. Silence and a failed read are no such answer.
//     They void the earlier answers, and so does a change of members. An older copy counts, and so does one that waits
//     to be written. A body behind a damaged footer is searched for in the batches.
//   - A log above 256 MiB with a history is trimmed before the missing bodies are fetched. Its old state then lacks
//     bodies that committed entries have released, as if it had tombstones for them.
//   - If more than 16,384 bodies turn out to be settled and as many are left, the install begins again with a newer
//     snapshot. That number doubles each time.
//
// # What a message costs
//
// These are the device writes of one replica for a small message that shares none of them, without a redo file.
//
//   - the publish, with its body. When: before the confirmation. Requests: 1.
//   - the settle. When: with the queue's next entry, or alone. Requests: 0 or 1.
//   - a commit of the file system's journal. When: in a round with syncfs, at the first write to a block, and to renew
//     an id; the logs of a round share it. Requests: 2 or more.
//   - the commit index and the promise. When: when the log parks. Requests: 1, and a commit.
//   - a checkpoint. When: after the log has parked. Requests: 1, and two commits.
package raftstore
