// Package wal stores the logs of a node. A program that only appends and reads records should use package simplelog,
// below this one.
//
// The package owns what a node stores on its disk. A Store is the data directory. It holds one Log for each group, made
// of segments, a manifest, a hard state, snapshots and large bodies.
//
// A Log stores entries, which are read by index, and message bodies, which are read by ref. An entry names its bodies
// in commit records. Append writes bodies and entries as one batch, with one write. Each batch also carries a promise:
// the position up to which the log was known to be flushed. Recovery uses promises to tell damage from a write that a
// crash interrupted.
//
// # Guarantees
//
//   - When Append returns nil, the batch is written: it survives a crash of the process. When Flushed reaches an entry,
//     the entry and all its bodies survive a power cut. Flushed never returns a truncated entry.
//     A log that writes in the Background gives the first guarantee only when Written reaches the entry.
//   - An entry is never stored without its bodies: Append refuses an entry whose body is missing.
//   - Recovery returns the log as it was at one moment between the last confirmed flush and the crash. After a process
//     crash, that moment is no earlier than the last written batch.
//   - An owner that acknowledges written entries sets HardState.Unflushed first. If the recovered log may lack such an
//     entry, Recovery.MayHaveLost is true. With Options.Watermarks it is false after a mere crash of the process.
//   - Recovery cuts off an unfinished tail, but never cuts or skips damage. Damage is a *segment.CorruptError that
//     gives the file, the position and advice. Every body is verified before any of it is returned.
//   - Only files that the manifest marks as dropped are deleted. Unknown files are moved to quarantine/.
//   - Memory does not grow with the number of messages. An unsealed segment has one index item per 16 KiB, and a sealed
//     one is searched through its footer on disk.
//
// # Concurrency
//
// A Log has one owner, a raftstore shard. Only the owner may call its methods, unless a method says "Any goroutine".
// Slow work is handed to the owner as a Job, which may run on any goroutine. At most one of Log.Job and
// SnapshotWriter.Commit runs at a time; a HardStateJob may run beside either. The package starts no goroutine, reads no
// clock and logs nothing. It reports through Options.Event. The comment on Log gives the lock order.
//
// # Failures
//
// A full disk at a write is fsync.ErrDiskFull: that call has no effect and the log stays usable. So does a shortage of
// descriptors or memory (fsync.IsShortage), which Append reports as ErrNotReady. A failed flush, or any other failed
// write, poisons the log. A poisoned log serves reads but accepts no appends and confirms no flushes until it is opened
// again. Damage and poison affect one group only.
//
// # Where to begin
//
// [OpenStore] locks the directory, and [Store.OpenLog] recovers a group. The comment on [Log] lists the calls that the
// owner then repeats. append.go has the path of a write, and recover.go the steps of recovery.
//
// STORE.md specifies every byte and the recovery algorithm. The crash suite (crash_*_test.go) checks these guarantees
// on a copy of the disk taken before every call that changes it.
package wal
