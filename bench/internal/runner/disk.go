package runner

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"

	"weida/bench/internal/report"
	"weida/fsync"
	"weida/fsync/flushprobe"
)

const ProbeBlock = flushprobe.SizeDefault

// ProbeDisk times writes of size bytes to a temporary file in dir.
func ProbeDisk(dir string, size, writes int) (report.Probe, error) {
	r, err := flushprobe.Run(fsync.OS(), filepath.Join(dir, "probe"), flushprobe.Options{Size: size, Writes: writes})
	if err != nil {
		return report.Probe{}, err
	}
	return report.Probe{
		Writes: writes, P50: report.Micros(r.Quantile(0.5)), P99: report.Micros(r.Quantile(0.99)),
		Rate: float64(writes) / r.Total.Seconds(),
	}, nil
}

// NeedSpace returns an error unless dir's file system has the given number of bytes free.
func NeedSpace(dir string, bytes int64) error {
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); err != nil {
		return fmt.Errorf("statfs %s: %w", dir, err)
	}
	if free := int64(st.Bavail) * st.Bsize; free < bytes {
		return fmt.Errorf("the replicas need %s of disk, and %s are free; name another disk with --dir", report.MiB(bytes),
			report.MiB(free))
	}
	return nil
}

// Allocated is the space that the files below dir take on disk, in bytes.
func Allocated(dir string) (sum int64, err error) {
	err = filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		var st syscall.Stat_t
		err = errors.Join(err, syscall.Lstat(path, &st))
		sum += st.Blocks * 512
		return err
	})
	return sum, err
}

// DropCache removes the clean pages of the segments below dir from the page cache.
func DropCache(dir string) error {
	return filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if err == nil && filepath.Ext(path) == ".seg" {
			var f fsync.File
			if f, err = fsync.OS().Open(path, fsync.ReadOnly); err == nil {
				err = errors.Join(f.DropCache(0, 0), f.Close())
			}
		}
		if errors.Is(err, fs.ErrNotExist) { // a node has removed it
			return nil
		}
		return err
	})
}

// FlushFileSystem writes the dirty pages of dir's file system to the disk.
func FlushFileSystem(dir string) error {
	d, err := fsync.OS().OpenDir(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.SyncFS(), d.Close())
}
