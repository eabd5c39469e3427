package fsync

import (
	"errors"
	"fmt"
	iofs "io/fs"
	"os"
	"path/filepath"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"

	"weida/internal/host/mount"
)

// syncfs alone is not proof of durability on any file system that the store runs on:
//
//   - xfs only forces its log (xfs_fs_sync_fs). If no metadata is dirty, the data stays in the device's cache.
//   - ext4 flushes the device (ext4_sync_fs), but without a journal its metadata is written after that flush
//     (sync_blockdev in sync_filesystem).
//     With an external journal, a commit may leave out the device that holds the data.
//   - syncfs returns success at once on a file system that an error has turned read-only (sync_filesystem).
//
// So SyncFS is syncfs followed by a flush of the barrier file (barrier_linux.go).

// fileSystem is what decides the flush method of a directory.
type fileSystem struct {
	release  string // of the kernel
	magic    uint32 // f_type of statfs
	realtime bool   // xfs with a realtime device, or of which that is not known

	// only for ext4
	journal    journal
	deviceName string // in /sys and /proc
}

// zfsMagic is OpenZFS's f_type, which the kernel's headers do not have.
const zfsMagic = 0x2fc12fc1

// whyNotSyncFS holds the reason for each known file system on which syncfs is not used.
var whyNotSyncFS = map[uint32]string{
	unix.BTRFS_SUPER_MAGIC:     "on btrfs, syncfs does not flush the device when no transaction is open",
	unix.OVERLAYFS_SUPER_MAGIC: "overlayfs does not pass write-back errors on to syncfs",
	unix.FUSE_SUPER_MAGIC:      "most FUSE mounts do not pass syncfs on to their server",
	unix.NFS_SUPER_MAGIC:       "on NFS, syncfs is not known to report every write that the server lost",
	unix.TMPFS_MAGIC:           "tmpfs has no disk, so no flush makes anything durable",
	zfsMagic:                   "some versions of ZFS return success from syncfs while the pool is suspended",
}

func (s fileSystem) method() Method {
	name := "ext4"
	switch s.magic {
	case unix.EXT4_SUPER_MAGIC:
	case unix.XFS_SUPER_MAGIC:
		name = "xfs"
	default:
		if why, ok := whyNotSyncFS[s.magic]; ok {
			return Method{Files, why}
		}
		return Method{Files, fmt.Sprintf("syncfs is not known to be enough on a file system of type %#x", s.magic)}
	}
	switch {
	case !releaseAtLeast(s.release, 5, 17):
		return Method{Files, "before Linux 5.17, syncfs can hide a failed journal write or device flush"}
	case s.realtime:
		return Method{Files, "this xfs may keep files on a realtime device, whose cache syncfs does not flush"}
	case s.magic == unix.EXT4_SUPER_MAGIC && s.journal == journalUnknown:
		return Method{Whole, "on ext4, syncfs writes all files; each flush takes extra calls, because /sys or /proc " +
			"does not show the journal"}
	case s.needsSyncFS():
		return Method{Whole, "on ext4 without a journal, syncfs writes all files and a second one flushes the device's cache"}
	}
	return Method{Whole, "on " + name + ", syncfs writes all files and one fdatasync then flushes the device's cache"}
}

// DetectMethod returns the flush method that the kernel and the file system of dir allow. It writes nothing.
func DetectMethod(dir string) (Method, error) {
	f, err := openFile(dir, os.O_RDONLY|unix.O_DIRECTORY, 0)
	if err != nil {
		return Method{}, osError("opendir", dir, err)
	}
	s, err := fileSystemOf(f, dir)
	if err = errors.Join(err, osError("close", dir, f.Close())); err != nil {
		return Method{}, err
	}
	return s.method(), nil
}

func fileSystemOf(dir *os.File, name string) (s fileSystem, err error) {
	if s.release, err = kernelRelease(); err != nil {
		return s, err
	}
	err = control(dir, "statfs", name, func(fd int) error {
		var st unix.Statfs_t
		if err := unix.Fstatfs(fd, &st); err != nil {
			return err
		}
		s.magic = uint32(st.Type)
		s.realtime = s.magic == unix.XFS_SUPER_MAGIC && mayHaveRealtime(fd)
		return nil
	})
	if s.magic == unix.EXT4_SUPER_MAGIC {
		device, _ := new(deviceID).of(dir)
		s.journal, s.deviceName = journalOf(kernelFiles, device)
	}
	return s, err
}

// mayHaveRealtime asks xfs for its geometry. It is false only if xfs says that it has no realtime blocks.
func mayHaveRealtime(fd int) bool {
	const getGeometry = 0x8100587e // XFS_IOC_FSGEOMETRY
	// The 256 bytes of struct xfs_fsop_geom.
	var geometry struct {
		_              [40]byte
		realtimeBlocks uint64
		_              [208]byte
	}
	_, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), getGeometry, uintptr(unsafe.Pointer(&geometry)))
	return errno != 0 || geometry.realtimeBlocks != 0
}

// sharedFlush holds how a directory flushes its whole file system. It is set up on first use.
type sharedFlush struct {
	once    sync.Once
	method  Method
	volume  *volume // nil unless the method is Whole; its barrier is open
	inPlace bool    // see overwritesInPlace
}

func (s *sharedFlush) open(o *osDir) {
	v, err := o.volume.get(o.f, o.name)
	if err == nil {
		err = v.err
	}
	if err != nil {
		s.method = Method{Files, "the file system is not known: " + err.Error()}
		return
	}
	if s.method = v.system.method(); s.method.Strategy != Whole && v.system.magic != unix.EXT4_SUPER_MAGIC {
		return
	}
	// On ext4, the flush of a single file may need the barrier too, at a time when the disk is full.
	if err := v.barrier.open(o.name, v.device); err != nil {
		s.method = Method{Files, err.Error()}
	}
	if s.method.Strategy == Whole {
		s.volume = v
		s.inPlace = v.system.magic == unix.EXT4_SUPER_MAGIC && !v.system.needsSyncFS() && v.barrier.takesDirectWrites()
	}
}

// FlushMethod is what MethodOf returns.
func (o *osDir) FlushMethod() Method {
	o.shared.once.Do(func() { o.shared.open(o) })
	return o.shared.method
}

func (o *osDir) SyncFS() error {
	if o.FlushMethod().Strategy != Whole {
		return o.call("syncfs", unix.Syncfs)
	}
	syncfs := unix.Syncfs
	if o.shared.volume.system.needsSyncFS() {
		syncfs = syncfsTwice
	}
	if err := o.call("syncfs", syncfs); err != nil {
		return err
	}
	return o.flushDevice()
}

// flushDevice flushes the barrier file. The flush method must be Whole.
func (o *osDir) flushDevice() error {
	v := o.shared.volume
	return v.barrier.flush(v.system, o.name)
}

// overwritesInPlace reports whether flushDevice alone makes a direct write to written blocks durable. Such a write must
// change no metadata that is needed to read them. That is not so on xfs. A copy of the file, as cp makes it, shares the
// blocks, and the next write moves them. xfs also turns a direct write into a buffered one when it cannot drop a cached
// page (xfs_file_write_iter).
func (o *osDir) overwritesInPlace() bool {
	return o.FlushMethod().Strategy == Whole && o.shared.inPlace
}

// hasMountBelow reports whether a directory below o is on another file system.
func (o *osDir) hasMountBelow() bool {
	own, known := o.device()
	if !known {
		return true
	}
	if o.lacksMountPoints() {
		return false // the walk would read the directory of every log
	}
	found := false
	// The separator makes the walk follow a root that is a symbolic link.
	err := filepath.WalkDir(o.name+string(filepath.Separator), func(_ string, e iofs.DirEntry, err error) error {
		if err == nil && e.IsDir() {
			var info iofs.FileInfo
			if info, err = e.Info(); err == nil {
				id, known := deviceIn(info)
				found = found || !known || id != own
			}
		}
		if errors.Is(err, iofs.ErrPermission) || errors.Is(err, iofs.ErrNotExist) {
			return nil
		}
		return err
	})
	return found || err != nil
}

// lacksMountPoints reports whether the kernel's list of mounts shows that nothing is mounted below o.
func (o *osDir) lacksMountPoints() bool {
	path, err := filepath.EvalSymlinks(o.name)
	if err == nil && !filepath.IsAbs(path) {
		var working string
		working, err = unix.Getwd() // unlike os.Getwd, it has no symbolic links
		path = filepath.Join(working, path)
	}
	return err == nil && mount.NoneBelow(path)
}

// deviceID remembers which file system an open file is on.
type deviceID struct {
	once  sync.Once
	id    uint64
	known bool
}

func (d *deviceID) of(f *os.File) (id uint64, known bool) {
	d.once.Do(func() {
		if info, err := f.Stat(); err == nil {
			d.id, d.known = deviceIn(info)
		}
	})
	return d.id, d.known
}

func deviceIn(info iofs.FileInfo) (id uint64, known bool) {
	st, ok := info.Sys().(*unixStat)
	if !ok {
		return 0, false
	}
	return st.Dev, true
}

func (o *osDir) device() (id uint64, known bool) { return o.dev.of(o.f) }

func (o *osFile) device() (id uint64, known bool) { return o.dev.of(o.f) }
