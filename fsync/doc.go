// Package fsync owns file access and group commit, and so defines what written and flushed mean.
//
// FS, File and Dir abstract the file system. OS is the real one, package memfs simulates power cuts in memory, and
// package faultfs injects faults. Package fstest checks all three against one contract. Flusher makes the files of many
// groups durable together, because one call for a thousand files costs far less than a thousand calls.
// Memory is memory that outlives the process but not the boot; SharedMemory keeps it on a tmpfs.
//
// # Guarantees
//
// A mark that Target.Flushed returns was requested before a flush began, and that flush succeeded on every file and
// directory that was dirty then. Bytes written during a flush belong to the next one. After a failed flush of one of a
// target's files, the target's mark never advances again: Linux marks the lost pages clean, so a retry would succeed
// without storing them. A SyncFS error names no file, so each target of that round must then flush its own files. If no
// file explains the error, the node has failed.
//
// SyncFS is used only where it is known to be enough: on ext4 and xfs from Linux 5.17, as syncfs followed by a flush of
// the device's cache (syncfs_linux.go). Elsewhere rounds flush file by file. On ext4, fdatasync alone can succeed
// without flushing the device, so File.Sync adds what each configuration needs (sync_linux.go). The package needs Linux
// 5.8.
//
// # Rounds
//
// Requests accumulate while a round runs, and the next round starts with all of them as soon as it ends (round.go). A
// target whose flush is late is detached from the round, so that the others do not wait for it (watch.go). While it is
// being flushed, rounds go file by file, because SyncFS would wait for its file too. If a SyncFS takes unusually long,
// the round's files are also flushed one by one, and the first result counts.
//
// # The redo file
//
// With a Redo, a target that has only small appends is confirmed by a round of the ring (redoround.go). Its mark then
// says that the bytes survive a power cut in the ring, from which the next start replays them. The target's files stay
// dirty until an ordinary round has flushed them, and only then do its records go (redoupkeep.go).
//
// # Writes
//
// A Writer makes the write calls of many logs on a goroutine of its own, and detaches a call that blocks (writer.go).
// While many logs share the rounds, it writes their small appends past the page cache, with one submission
// (direct_linux.go). On ext4, a round that holds only such writes to zeroed blocks flushes just the device's cache.
//
// # Concurrency and lifecycle
//
// FS and its files are safe for concurrent use. Only a target's owner calls Dirty, Request and Close; any goroutine may
// call Flushed, Err, Busy and Flusher.Flush. Step is called by one goroutine at a time. Wakers and the Event function
// run on the Flusher's goroutines and must not block.
//
// Call CheckKernel, open the data directory, and pass it to NewFlusher as Root before the first write. Recover with
// Flush, then call Start, and finally Close. Without Start no goroutine runs; the simulator calls Step instead.
//
// # Failures
//
// Target.Err wraps ErrPoisoned, and Flusher.Err reports a failure of the node. Both are permanent (attribute.go). A
// full disk at Allocate or WriteAt is ErrDiskFull and poisons nothing. The package does not log; it passes events to
// Options.Event. TestFailedWriteBack in package memfs shows what Linux does after a failed flush.
//
// # The barrier file
//
// A node calls syncfs on a descriptor that it opened at startup. To flush the device, it calls fdatasync on an unnamed
// file without data (O_TMPFILE), the barrier file. On ext4 and xfs that call flushes the data device's cache, also with
// an external log, under the conditions that the node maintains. It fails if the file system has shut down. An fsync of
// a directory does not flush the cache. A node that cannot create the file at startup, as on a full disk, flushes per
// file until its next start.
//
// The store flushes its whole directory by the same method at two more points. One is a start after a crash, before it
// acts on what the last process wrote. The other is an orderly stop, before it writes the clean-stop marker.
//
// # Transaction ids on ext4
//
// A flush renews the transaction id of a file if that may be older than a minute, because ids wrap. An idle node renews
// none. A renewal costs a journal commit, and depends on the file:
//
//   - a segment, a hard state or any other file, also on overlayfs: fallocate of its first byte, which changes neither
//     content nor size.
//   - the same, if it is read-only or has no extents: fsync takes the place of fdatasync; with fast_commit, the file's
//     times are set first.
//   - the barrier file: a change of its size, then fsync of its directory.
//   - a directory: none; its fsync commits the running transaction whatever the id.
//
// A node finds the kind of journal in /sys/fs/ext4, /proc/fs/ext4 and /proc/fs/jbd2. Where these are hidden it takes
// all of the steps, and weida doctor says so. Below overlayfs it cannot see the journal, and only renews ids. syncfs
// reports the lost writes of every file, so without a journal one such loss can poison other logs too.
//
// # Callers never flush on their own goroutine
//
// The flusher's loop runs a round of one file itself. If that flush hangs while others wait, another goroutine takes
// over the loop. The handover from the caller to the loop makes a single flush somewhat slower than a plain fdatasync.
//
// A caller that flushed for itself would avoid that cost, but it could not be interrupted. A stalled disk would then
// prevent the node from exiting. Shards never wait for a flush, so they would gain nothing.
//
// # Direct writes
//
// While many logs are busy, the Writer writes small appends past the page cache, up to 128 with one io_submit
// (fsync/direct_linux.go). Each write covers whole blocks of 4 KiB: the log's partly filled last block, the append, and
// zeros. The log's written watermark moves when the device has completed that write. An append is direct if all of this
// holds, and buffered otherwise:
//
//   - one of the last 64 flush rounds had five logs or more; it takes two within eight to begin: For a few logs the
//     page cache is faster.
//   - direct writes are not paused: They harm a device that has no requests to spare; see below.
//   - the log is a replica's: An owner answers Stored(Written) without waiting for the device.
//   - the entries are not written entries: Their acknowledgement must not wait for the device.
//   - this write and the four before it have at most 16 KiB: Zeros double the bytes written. An idle log gets none.
//   - the file was not read lately: each read keeps four more writes buffered, up to 64: A consumer that is behind
//     reads from the page cache.
//   - ext4 or xfs with blocks of 4 KiB, Linux 6.1 or later, and statx reports direct I/O for the file: With
//     data=journal, ext4 accepts O_DIRECT and ignores it.
//   - the kernel allows io_setup.
//
// There are two kinds of direct write:
//
//   - A preparing write follows a buffered call, or reaches the end of the zeroed blocks and zeroes up to 256 KiB more
//     of the preallocated space. It may wait for the file and change its metadata, so it has its own goroutine and
//     needs an ordinary flush.
//   - An overwrite goes to blocks that a preparing write has written. Only overwrites share a submission. A slow one
//     delays the others of its submission by about 2 ms, and later ones as a blocked pwrite does.
//
// On a volume that limits its requests, direct writes keep the device's queue full. Each of the requests that a flush
// round makes one after the other then waits behind that whole queue. Buffered appends reach the device only within a
// round, with one request for each log. Direct writes therefore pause for 10 s once four in a row have taken 50 ms
// (fsync/directgate.go). The pause goes on while rounds are slow, and doubles up to ten minutes if it is needed again.
//
// While four rounds in a row have been that slow, the flusher also waits 8 s before it flushes single files beside a
// syncfs, or gives a log rounds of its own. Both would add requests. A syncfs counts as failed only if no file is
// flushed meanwhile.
//
// A direct write that is short, refused or meets a full disk is repeated as a buffered one, and the file stays buffered
// while it is open. Any other error poisons the log, like a failed flush. A log uses its one descriptor for both paths,
// and keeps a copy of its last block until it goes idle and closes the file.
//
// On xfs the round still calls syncfs. A copy of a file can share its blocks there, and the next write then moves them,
// which only the journal records. xfs also makes a direct write a buffered one if it cannot drop a cached page.
//
// Direct writes leave nothing in the page cache. A consumer that starts on a backlog reads those messages from the
// disk, and so does the job that seals the segment. A read makes the log's next writes buffered.
package fsync
