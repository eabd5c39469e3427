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
// # Lifecycle
//
// OpenStore locks the directory and OpenLog recovers a group. The owner then repeats:
//
//	Reserve                 allocate space before accepting entries from a peer
//	Append, RequestFlush    never wait for a flush; ErrNotReady while the next segment is being created
//	Job, then Run           create, seal, trim or compact segments, on another goroutine
//	Advance                 after a wake-up, apply confirmed flushes, a finished job and new snapshots
//	Retain, Release, Trim   say which bodies are live, and drop the rest once a snapshot covers it
//	Park                    when idle, flush and close the files; a job then saves the flushed end
//
// A follower installs a snapshot from its leader in this order, which loses nothing at a crash in between:
//
//  1. Append the bodies, retain them with RetainRun, and wait until FlushedEnd reaches End.
//  2. Call NewSnapshot, Commit and Advance. The log continues after the snapshot.
//  3. Call ReleaseAll, restore the state, Retain its bodies, and call Trim.
//
// Closing a Log flushes everything. Closing the Store writes the clean marker, after which recovery treats any torn
// write as damage.
//
// # Failures
//
// A full disk at a write is fsync.ErrDiskFull: that call has no effect and the log stays usable. So does a shortage of
// descriptors or memory (fsync.IsShortage), which Append reports as ErrNotReady. A failed flush, or any other failed
// write, poisons the log. A poisoned log serves reads but accepts no appends and confirms no flushes until it is opened
// again. Damage and poison affect one group only.
//
// STORE.md specifies every byte and the recovery algorithm. The crash suite (crash_*_test.go) checks these guarantees
// on a copy of the disk taken before every call that changes it.
//
// # A batch is one write
//
// A batch has at most 256 KiB, plus 1 MiB if it holds a body above 64 KiB.
//
// kill -9 can interrupt a large write at a page boundary. That was often observed with writes of 4 MiB on ext4, and
// never with 256 KiB. Recovery does not rely on this. Each batch ends in a non-zero trailer, and preallocated space
// reads as zeros, so an unfinished batch is visible. pwritev would save a copy but can be interrupted in the same way.
//
// Checksums are seeded with the group, the segment and the position. A record that is valid elsewhere does not verify
// in the wrong place.
//
// # Slow work runs as jobs
//
// Creating a segment, sealing, trimming, writing the manifest and taking a snapshot all wait for flushes. They run on
// workers, at most one job per log at a time. Inside an append they would stall every group on the shard.
//
// A job flushes a file's contents, then its name, then the manifest that lists it. Only then is the file used. Recovery
// therefore never meets an unlisted segment that holds confirmed data. The next segment is created in advance. An
// append that finds it not ready writes nothing and is retried.
//
// # The manifest is two copies in one file
//
// The manifest holds the full state twice, at 4 KiB-aligned positions, and is replaced by a rename. The rename makes
// the change atomic. One damaged copy is repaired from the other. The manifest changes rarely, so its size does not
// matter.
//
// A log of edits would need its own recovery. Two slots written in turn, as in the hard state, would fall back to an
// older manifest that lists deleted segments.
//
// # The in-memory index is sparse
//
// An open segment has one mark in memory per 16 KiB of file, about 64 bytes. A lookup reads that span and scans it. A
// row per record would cost about 60 bytes per message, and the budget for a ready message is 16 bytes in all.
//
// A sealed segment is searched through its footer, which has a checksummed row of 32 bytes per entry and body. An open
// file that is read out of order also caches up to 4,096 positions of small bodies (wal/bodyread.go), as long as later
// reads use them.
//
// Bodies are retained, released and looked up as runs of consecutive references (wal/retention.go), so a history costs
// memory and time per segment. Segments grow with their log, and a lookup skips 64 of them at a time (wal/lookup.go).
//
// # The pace of snapshots
//
// A snapshot writes a queue's whole state. At a fixed interval, its share of the work would grow with the backlog. A
// group therefore takes one only after it has appended or freed 32 bytes for each live body, and eight times the length
// of its last snapshot beyond 1 MiB. The second term covers keys and delays. A full disk and a follower that needs a
// snapshot do not wait for that, and the return of space every ten seconds counts only the bodies. The bodies of a
// history do not count, because its state does not list them. Each of its segments counts 32 KiB instead, for the
// manifest.
//
// A node takes one small, one medium and one large snapshot at a time, so a deep queue delays no shallow one.
//
// # The boot id includes the mount id
//
// Recovery must know whether the page cache that took the last writes still exists. It compares the kernel's boot id,
// combined with the mount's unique id on Linux 6.8 or later. The boot id alone survives an unmount, although the cache
// does not. Lost unflushed data would then be reported as corruption.
//
// A new bind mount, as in a restarted container, counts as a new boot. Recovery then treats the log as after a power
// cut. It may cut an unflushed tail that was confirmed only as Stored(Written).
//
// # A new replica is created in one step
//
// A founding replica's snapshot and first segment are written before its directory gets its name (wal/groups.go). That
// takes two flush rounds. The other founders start as having voted for the first. Creating files is the largest cost of
// creating many queues.
//
// # An exclusive queue has a temporary log
//
// An exclusive queue ends with its node's process, and often lives for one reply. An ordinary log would take about ten
// flushes in that time, to be created, claimed, closed and removed. Each protects the queue against a crash that it
// does not outlive. Its log therefore stays in a directory that the next start removes (wal/temporary.go), and needs
// none of them. What it stores is still flushed in the background, and at once for a mover that asks. After a restart
// the queue is empty and refuses messages until the control leader deletes it.
//
// # Identity files
//
// Peers can restore everything on a disk except the node's identity. The disk id and the incarnation therefore have a
// copy in spare, and the key pair in node.spare. These are separate files, because two copies in one file do not
// survive a truncation. Asking the cluster for the identity was rejected, because a restored copy could ask too.
//
// # Commands without bodies
//
// Polls, credit, ticks and attachments fill a log without settling a body. So a group also looks for space to return
// after every MiB of appends. It takes a snapshot only if a compaction then frees enough. A queue with little live data
// is therefore trimmed within seconds, and a backlog only when its commands take three times as much space as its
// bodies.
package wal
