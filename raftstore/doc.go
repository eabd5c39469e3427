// Package raftstore runs durable state machines, on one node or replicated with Raft. It turns the logs of package wal
// into groups that accept proposals, report how far they are stored, and apply them.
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
// # Where to begin
//
// Read the example, which is a counter, and then [Group], [Machine] and [Host]. shard.round has the steps that every
// proposal takes. These files have the rules of their topics:
//
//	replica.go, owner.go      the two kinds of group, and their parts
//	election.go, quiesce.go   when a replica campaigns, and when it needs no ticks
//	bodyreplicator.go         bodies, which travel outside of Raft's messages; pacer.go limits them
//	install.go                a snapshot from another replica
//	recovering.go             a replica that may have lost entries in a power cut
//	replicaconflict.go        replicas whose logs contradict each other
//	groupstate.go, repair.go  a full or failed disk, and damaged data
//	park.go, space.go         the writes of an idle log, and the return of disk space
//
// The internal packages are base (identifiers, Transport, the worker pool), codec (byte formats), staging (bodies that
// wait for their entry) and transfer (streams of large bodies and snapshots). docs/internals/architecture.md follows
// one publish through the code, and docs/internals/design.md gives the reasons.
package raftstore
