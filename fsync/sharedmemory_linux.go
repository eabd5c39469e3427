package fsync

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// A region's file begins with the path of its data directory, padded with zeros. The words follow.
const (
	regionHead   = 4096
	regionMax    = 64 << 20 // the address space that a region reserves, so that it never moves
	regionPrefix = "weida-"
	regionSuffix = ".watermark"

	// A killed process may release the lock of its data directory just before that of its region.
	lockTries = 20
	lockPause = 10 * time.Millisecond
)

var (
	errNotTmpfs   = errors.New("not on a tmpfs")
	errNotPrivate = errors.New("not a regular file that only this user can access")
)

// SharedMemory returns the Memory whose regions are files in dir, which must be on a tmpfs and may be writable for
// everybody. Create makes dir if only its last element is missing. Open also removes the files that killed processes of
// this user left for data directories that no longer exist.
func SharedMemory(dir string) Memory { return sharedMemory(dir) }

// CheckSharedMemory returns why SharedMemory(dir) cannot create a region, or nil. It changes nothing.
func CheckSharedMemory(dir string) error {
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		dir = filepath.Dir(filepath.Clean(dir))
	}
	var st unix.Statfs_t
	switch err := unix.Statfs(dir, &st); {
	case err != nil:
		return osError("statfs", dir, err)
	case st.Type != unix.TMPFS_MAGIC:
		return NewError("statfs", dir, errNotTmpfs)
	case st.Blocks > 0 && st.Bavail < 2:
		return osError("statfs", dir, unix.ENOSPC)
	}
	return osError("access", dir+"/", unix.Access(dir+"/", unix.W_OK|unix.X_OK))
}

type sharedMemory string

// locate returns the file of a key, and the key's directory without symbolic links. The name depends on the boot and
// the user too, so a file of another boot is never found.
func (m sharedMemory) locate(key RegionKey) (name, dataDir string, err error) {
	boot, err := os.ReadFile(bootIDPath)
	if err != nil {
		return "", "", osError("read", bootIDPath, err)
	}
	if dataDir, err = filepath.Abs(key.Dir); err == nil {
		dataDir, err = filepath.EvalSymlinks(dataDir)
	}
	if err != nil {
		return "", "", osError("stat", key.Dir, err)
	}
	sum := sha256.Sum256(fmt.Appendf(boot, "%d %x %s", os.Geteuid(), key.Disk, dataDir))
	return filepath.Join(string(m), fmt.Sprintf("%s%x%s", regionPrefix, sum[:16], regionSuffix)), dataDir, nil
}

// Open implements Memory.
func (m sharedMemory) Open(key RegionKey) (Region, error) {
	m.removeOrphans()
	name, _, err := m.locate(key)
	if err != nil {
		return nil, err
	}
	f, err := openPrivate(name, 0)
	if err != nil {
		return nil, err
	}
	r, err := mapRegion(f)
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return r, nil
}

// Create implements Memory.
func (m sharedMemory) Create(key RegionKey) (Region, error) {
	if err := CheckSharedMemory(string(m)); err != nil {
		return nil, err
	}
	if err := os.Mkdir(string(m), 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return nil, osError("mkdir", string(m), err)
	}
	switch old, err := m.Open(key); {
	case err == nil:
		if err := old.Remove(); err != nil {
			return nil, err
		}
	case !errors.Is(err, fs.ErrNotExist):
		return nil, err
	}
	name, dataDir, err := m.locate(key)
	if err != nil {
		return nil, err
	}
	f, err := openPrivate(name, os.O_CREATE|os.O_EXCL)
	if err != nil {
		return nil, err
	}
	head := make([]byte, regionHead)
	copy(head, dataDir)
	if _, err := f.WriteAt(head, 0); err != nil {
		return nil, errors.Join(osError("write", name, err), os.Remove(name), f.Close())
	}
	r, err := mapRegion(f)
	if err != nil {
		return nil, errors.Join(err, os.Remove(name), f.Close())
	}
	return r, nil
}

// openPrivate opens a file that another user cannot have prepared or changed.
func openPrivate(name string, flags int) (*os.File, error) {
	f, err := os.OpenFile(name, os.O_RDWR|unix.O_NOFOLLOW|unix.O_NONBLOCK|flags, 0o600)
	if err != nil {
		return nil, osError("open", name, err)
	}
	err = control(f, "open", name, func(fd int) error {
		var st unix.Stat_t
		var mount unix.Statfs_t
		switch err := errors.Join(unix.Fstat(fd, &st), unix.Fstatfs(fd, &mount)); {
		case err != nil:
			return err
		case st.Mode&unix.S_IFMT != unix.S_IFREG || st.Mode&0o077 != 0 || int(st.Uid) != os.Geteuid() || st.Nlink != 1:
			return errNotPrivate
		case mount.Type != unix.TMPFS_MAGIC:
			return errNotTmpfs
		}
		return nil
	})
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// lockRegion takes the lock that shows that a region is mapped.
func lockRegion(f *os.File) error {
	return control(f, "lock", f.Name(), func(fd int) error {
		err := unix.Flock(fd, unix.LOCK_EX|unix.LOCK_NB)
		if errors.Is(err, unix.EWOULDBLOCK) {
			return ErrLocked
		}
		return err
	})
}

// removeOrphans ignores errors, because a file that stays only takes a few pages until the next boot.
func (m sharedMemory) removeOrphans() {
	list, err := os.ReadDir(string(m))
	if err != nil {
		return
	}
	for _, e := range list {
		if e.Type().IsRegular() && strings.HasPrefix(e.Name(), regionPrefix) && strings.HasSuffix(e.Name(), regionSuffix) {
			removeOrphan(filepath.Join(string(m), e.Name())) //nolint:errcheck,gosec // see above
		}
	}
}

// removeOrphan removes a region that nobody has mapped and whose data directory is gone.
func removeOrphan(name string) (err error) {
	f, err := openPrivate(name, 0)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	head := make([]byte, regionHead)
	if _, err := f.ReadAt(head, 0); err != nil {
		return err
	}
	dataDir, _, _ := bytes.Cut(head, []byte{0})
	if _, err := os.Lstat(string(dataDir)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := lockRegion(f); err != nil {
		return err
	}
	return os.Remove(name)
}

// sharedRegion is a mapped file. It is unmapped only when it is unreachable, so a late store cannot fault.
type sharedRegion struct {
	f      *os.File
	words  []atomic.Uint64 // all of the reserved address space
	n      atomic.Int64    // words that have memory
	closed atomic.Bool
}

func mapRegion(f *os.File) (*sharedRegion, error) {
	err := lockRegion(f)
	for try := 1; errors.Is(err, ErrLocked) && try < lockTries; try++ {
		time.Sleep(lockPause)
		err = lockRegion(f)
	}
	if err != nil {
		return nil, err
	}
	info, err := f.Stat()
	if err != nil {
		return nil, osError("stat", f.Name(), err)
	}
	var b []byte
	err = control(f, "mmap", f.Name(), func(fd int) (err error) {
		b, err = unix.Mmap(fd, 0, regionMax, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
		return err
	})
	if err != nil {
		return nil, err
	}
	//nolint:gosec // the mapping is aligned to a page, and the slice ends with it
	words := unsafe.Slice((*atomic.Uint64)(unsafe.Pointer(&b[regionHead])), (regionMax-regionHead)/8)
	r := &sharedRegion{f: f, words: words}
	if err := r.Grow(int(min(info.Size(), regionMax)-regionHead) / 8); err != nil {
		return nil, errors.Join(err, unix.Munmap(b))
	}
	runtime.AddCleanup(r, func(b []byte) { unix.Munmap(b) }, b) //nolint:errcheck,gosec // b is a mapping
	return r, nil
}

// Len implements Region.
func (r *sharedRegion) Len() int { return int(r.n.Load()) }

// Grow implements Region. A store to a page without memory would raise SIGBUS on a full tmpfs.
func (r *sharedRegion) Grow(n int) error {
	have := r.Len()
	if n <= have {
		return nil
	}
	err := control(r.f, "fallocate", r.f.Name(), func(fd int) error {
		if n > len(r.words) {
			return unix.EFBIG
		}
		return unix.Fallocate(fd, 0, regionHead+int64(have)*8, int64(n-have)*8)
	})
	if err == nil {
		r.n.Store(int64(n))
	}
	return err
}

// Load implements Region.
func (r *sharedRegion) Load(i int) uint64 {
	v := r.words[:r.Len()][i].Load()
	runtime.KeepAlive(r)
	return v
}

// Store implements Region.
func (r *sharedRegion) Store(i int, v uint64) {
	if !r.closed.Load() {
		r.words[:r.Len()][i].Store(v)
	}
	runtime.KeepAlive(r)
}

// Close implements Region. It unlocks the file explicitly, because the mapping would keep the lock.
func (r *sharedRegion) Close() error {
	r.closed.Store(true)
	err := control(r.f, "unlock", r.f.Name(), unlock)
	return errors.Join(err, osError("close", r.f.Name(), r.f.Close()))
}

// Remove implements Region. It succeeds if somebody else has removed the file.
func (r *sharedRegion) Remove() error {
	if r.closed.Load() {
		return NewError("remove", r.f.Name(), ErrClosed)
	}
	err := os.Remove(r.f.Name())
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	return errors.Join(osError("remove", r.f.Name(), err), r.Close())
}
