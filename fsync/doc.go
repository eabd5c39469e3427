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
// # Where to begin
//
// Read [Target] and [Flusher]. Requests accumulate while a round runs, and the next round starts with all of them as
// soon as it ends (round.go). These files have the rest:
//
//	watch.go         a target whose flush is late leaves the round, so that the others do not wait for it
//	writer.go        the write calls of many logs, on a goroutine of their own
//	direct_linux.go  small appends that bypass the page cache
//	redo.go          a ring that confirms the small appends of many logs with one write
//
// docs/internals/design.md has the table of file systems, and the alternatives that were rejected.
package fsync
