package fsync

import (
	"path/filepath"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// On ext4, fdatasync can succeed without a flush of the device's cache (ext4_sync_file). Each inode names the journal
// transaction that last changed its blocks or its size. If that transaction is not committed yet, ext4 leaves the flush
// to its commit (jbd2_trans_will_send_data_barrier). That goes wrong in four cases:
//
//   - Transaction ids have 32 bits and wrap. After 2³¹ commits by any process, the id of a file that was only
//     overwritten looks like a future one, and nothing is flushed. With fast commits, Linux 6.1 crashes. So Sync
//     first renews the id.
//   - The commit of an external journal flushes only the journal's device, unless it has ordered data. So Sync also
//     flushes the barrier file.
//   - fdatasync waits for another file's fast commit in place of its own, although that commit may have flushed the
//     device before this file's data arrived (ext4_fc_commit). So Sync also flushes the barrier file.
//   - Without a journal, Linux 6.1 flushes the device only if the inode is dirty, and does not write an inode that
//     write-back has copied to its buffer (ext4_fsync_nojournal). Linux 6.12 does both. Before that version, Sync also
//     calls syncfs twice.
//
// The fsync of a directory commits the running transaction whatever its id, so only the last case applies to it. xfs
// has none of these cases: it flushes the device unless its log has just done so (xfs_file_fsync).

// renewEvery is the age at which a transaction id is renewed. No journal makes 2³¹ commits in that time. A pause
// between the renewal and the flush does no harm, because the commits during the pause flush the device.
//
// Only a flush renews an id, so an idle node renews none. A renewal costs a journal commit.
const renewEvery = time.Minute

// renewal records when an inode was last changed in a way that gives it the id of the running transaction.
type renewal struct{ at atomic.Pointer[time.Time] }

func (r *renewal) due() bool {
	at := r.at.Load()
	return at == nil || time.Since(*at) >= renewEvery
}

// record takes a time from before the change.
func (r *renewal) record(at time.Time) { r.at.Store(&at) }

// idsWrap reports whether the transaction ids of inodes must be renewed. overlayfs passes all calls on to its upper
// file system, which may be ext4.
func (s fileSystem) idsWrap() bool {
	return s.magic == unix.EXT4_SUPER_MAGIC && s.journal != journalNone || s.magic == unix.OVERLAYFS_SUPER_MAGIC
}

// needsBarrier reports whether a journal commit may leave out the device that holds the data.
func (s fileSystem) needsBarrier() bool {
	return s.magic == unix.EXT4_SUPER_MAGIC && (s.journal == journalExternal || s.journal == journalUnknown)
}

// needsSyncFS reports whether only syncfs is known to flush the device.
func (s fileSystem) needsSyncFS() bool {
	return s.magic == unix.EXT4_SUPER_MAGIC && (s.journal == journalNone || s.journal == journalUnknown) &&
		!releaseAtLeast(s.release, 6, 12)
}

// syncfsTwice makes ext4 without a journal durable. The first call writes the metadata after it has flushed the device.
func syncfsTwice(fd int) error {
	if err := unix.Syncfs(fd); err != nil {
		return err
	}
	return unix.Syncfs(fd)
}

func (o *osFile) Sync() error {
	v, err := o.volume.get(o.f, o.name)
	if err != nil {
		return err
	}
	first, renew := !o.synced.Swap(true), v.system.idsWrap() && o.renewed.due()
	if renew && !o.renew() {
		err = o.fsync(v)
	} else {
		err = control(o.f, "fdatasync", o.name, unix.Fdatasync)
	}
	if err == nil && v.system.needsSyncFS() {
		err = control(o.f, "syncfs", o.name, syncfsTwice)
	}
	if err == nil && (v.system.needsBarrier() || v.mayFastCommit(first || renew)) {
		err = o.flushDevice(v)
	}
	return err
}

// renew gives the file the id of the running transaction, by allocating its first block again. That changes neither its
// content nor its size (ext4_alloc_file_blocks). It fails for a read-only descriptor and for a file without extents.
func (o *osFile) renew() bool {
	now := time.Now()
	err := control(o.f, "fallocate", o.name, func(fd int) error {
		return unix.Fallocate(fd, unix.FALLOC_FL_KEEP_SIZE, 0, 1)
	})
	if err == nil {
		o.renewed.record(now)
	}
	return err == nil
}

// fsync flushes a file that cannot be renewed. It uses another id than fdatasync, which every write renews, and so
// costs a journal commit each time.
func (o *osFile) fsync(v *volume) error {
	touch := v.mayFastCommit(true)
	return control(o.f, "fsync", o.name, func(fd int) error {
		if touch { // the file may not have been written for long; only its owner can do this
			_ = unix.Futimes(fd, nil)
		}
		return unix.Fsync(fd)
	})
}

// mayFastCommit reports whether the flush that has just ended may have relied on a fast commit. If look is set, it asks
// the kernel again. The caller sets it after the flush of a new or renewed file, which tries a fast commit where ext4
// has that feature.
func (v *volume) mayFastCommit(look bool) bool {
	if known := v.fastCommits.Load(); known || !look || v.system.journal != journalInternal {
		return known
	}
	tried, err := triedFastCommit(kernelFiles, v.system.deviceName)
	if tried {
		v.fastCommits.Store(true)
	}
	return tried || err != nil
}

// flushDevice flushes the cache of the file's device. If no barrier file can be created, syncfs does that, except with
// an external journal.
func (o *osFile) flushDevice(v *volume) error {
	err := v.barrier.open(filepath.Dir(o.name), v.device)
	switch {
	case err == nil:
		return v.barrier.flush(v.system, o.name)
	case v.system.journal == journalExternal:
		return err
	}
	return control(o.f, "syncfs", o.name, unix.Syncfs)
}

func (o *osDir) Sync() error {
	v, err := o.volume.get(o.f, o.name)
	if err == nil {
		err = o.call("fsync", unix.Fsync)
	}
	if err == nil && v.system.needsSyncFS() {
		err = o.call("syncfs", syncfsTwice)
	}
	return err
}
