package runner

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// fileSystems maps statfs magic numbers to names.
var fileSystems = map[int64]string{
	unix.EXT4_SUPER_MAGIC:      "ext4",
	unix.XFS_SUPER_MAGIC:       "xfs",
	unix.BTRFS_SUPER_MAGIC:     "btrfs",
	unix.OVERLAYFS_SUPER_MAGIC: "overlayfs",
	unix.F2FS_SUPER_MAGIC:      "f2fs",
}

var ErrInMemory = errors.New("a file system in memory, where a flush costs nothing")

// makeDir creates the directory of one run in parent, and returns its absolute path and its file system type. The
// caller removes it.
func makeDir(parent string) (dir, kind string, err error) {
	var st unix.Statfs_t
	if err := unix.Statfs(parent, &st); err != nil {
		return "", "", fmt.Errorf("statfs %s: %w", parent, err)
	}
	if st.Type == unix.TMPFS_MAGIC || st.Type == unix.RAMFS_MAGIC {
		return "", "", fmt.Errorf("%s is on %w; name a directory on a disk with --dir", parent, ErrInMemory)
	}
	if parent, err = filepath.Abs(parent); err == nil {
		dir, err = os.MkdirTemp(parent, "bench-data-")
	}
	return dir, cmp.Or(fileSystems[st.Type], fmt.Sprintf("file system %#x", st.Type)), err
}

// removers is the number of directories that are removed at a time. Each removal may wait for the disk, and a cluster
// with many queues leaves thousands of them.
const removers = 32

// RemoveAll removes a directory with its contents. It tries again after a failure, because a process that was just
// killed may still create a file there.
func RemoveAll(dir string) (err error) {
	removeConcurrently(dir, make(chan struct{}, removers))
	for range 10 {
		if err = os.RemoveAll(dir); err == nil {
			break
		}
		time.Sleep(100 * time.Millisecond)
	}
	return err
}

// removeConcurrently removes what it can, and ignores errors. A subdirectory gets its own goroutine if a slot is free.
func removeConcurrently(dir string, slots chan struct{}) {
	entries, _ := os.ReadDir(dir)
	var running sync.WaitGroup
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		if !e.IsDir() {
			_ = os.Remove(path)
			continue
		}
		select {
		case slots <- struct{}{}:
			running.Go(func() {
				removeConcurrently(path, slots)
				<-slots
			})
		default:
			removeConcurrently(path, slots)
		}
	}
	running.Wait()
	_ = os.Remove(dir)
}
