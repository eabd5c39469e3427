// Package memfs owns the in-memory file system of the crash tests, which can simulate power cuts.
//
// It gives the guarantees of fsync.FS and no more. A file's size and each of its 512-byte sectors are volatile until
// Sync. After a power cut, a sector may hold any version written since the last Sync. Each creation, rename and removal
// is volatile on its own until its directory is synced. SyncFS makes everything durable.
//
// A failed write-back behaves as on ext4, xfs and btrfs: the pages are marked clean, the error is reported once per
// open descriptor, and reads return the new bytes until the cache is dropped.
//
// Kill invalidates all handles and locks, as kill -9 does, and keeps every byte. PowerCut also decides which volatile
// data survives. Older handles then return ErrGone. Clone makes a copy-on-write copy of the disk. Memory stands for a
// tmpfs: Kill keeps it, and PowerCut wipes it.
//
// One mutex guards the whole file system, so it is safe for concurrent use. No call sleeps.
package memfs
