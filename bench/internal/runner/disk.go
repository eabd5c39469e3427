package main

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"

	"weida/fsync"
	"weida/fsync/flushprobe"
)


const probeBlock = flushprobe.SizeDefault

// probeDisk times writes of size bytes to a temporary file in dir.
func probeDisk(dir string, size, writes int) (probe, error) {
	r, err := flushprobe.Run(fsync.OS(), filepath.Join(dir, "probe"), flushprobe.Options{Size: size, Writes: writes})
	if err != nil {
		return probe{}, err
	}
	return probe{
		Writes: writes, P50: micros(r.Quantile(0.5)), P99: micros(r.Quantile(0.99)),
		Rate: float64(writes) / r.Total.Seconds(),
	}, nil
}

// needSpace returns an error unless dir's file system has the given number of bytes free.
func needSpace(dir string, bytes int64) error {
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); err != nil {
		return fmt.Errorf("statfs %s: %w", dir, err)
	}
	if free := int64(st.Bavail) * st.Bsize; free < bytes {
		return fmt.Errorf("the replicas need %s of disk, and %s are free; name another disk with --dir", mib(bytes),
			mib(free))
	}
	return nil
}

// allocated is the space that the files below dir take on disk, in bytes.
func allocated(dir string) (sum int64, err error) {
	err = filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		var st syscall.Stat_t
		err = errors.Join(err, syscall.Lstat(path, &st))
		sum += st.Blocks * 512
		return err
	})
	return sum, err
}

// dropCache removes the clean pages of the segments below dir from the page cache.
func dropCache(dir string) error {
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

// flushFileSystem writes the dirty pages of dir's file system to the disk.
func flushFileSystem(dir string) error {
	d, err := fsync.OS().OpenDir(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.SyncFS(), d.Close())
}
