package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"weida/fsync"
	"weida/fsync/flushprobe"
)

// runOptions are the flags that every benchmark has.
type runOptions struct{ dir, output string }

func (o *runOptions) addFlags(c *cobra.Command) {
	c.Flags().StringVar(&o.dir, "dir", ".", "directory on the disk to measure; files go into bench-data-* inside it")
	c.Flags().StringVarP(&o.output, "output", "o", "text", "text or json")
	c.PreRunE = func(*cobra.Command, []string) error {
		if o.output != "text" && o.output != "json" {
			return fmt.Errorf("--output %s: want text or json", o.output)
		}
		return nil
	}
}

// measure calls work with a new directory in parent, and probes the raw disk before and after.
func measure(bench, parent string, samples, writes int, work func(*report, string) error) (
	r *report, err error,
) {
	dir, kind, err := makeDir(parent)
	if err != nil {
		return nil, err
	}
	defer removeOnSignal(dir)()
	defer func() { err = errors.Join(err, removeAll(dir)) }()
	r = newReport(bench, kind, samples)
	if r.Before, err = probeDisk(dir, probeBlock, writes); err != nil {
		return nil, err
	}
	if err := work(r, dir); err != nil {
		return nil, err
	}
	r.After, err = probeDisk(dir, probeBlock, writes)
	return r, err
}

// fileSystems maps statfs magic numbers to names.
var fileSystems = map[int64]string{
	unix.EXT4_SUPER_MAGIC:      "ext4",
	unix.XFS_SUPER_MAGIC:       "xfs",
	unix.BTRFS_SUPER_MAGIC:     "btrfs",
	unix.OVERLAYFS_SUPER_MAGIC: "overlayfs",
	unix.F2FS_SUPER_MAGIC:      "f2fs",
}

// makeDir creates the directory of one run in parent and returns its file system type. The caller removes it. In-memory
// file systems are refused, because a flush costs nothing there.
func makeDir(parent string) (dir, kind string, err error) {
	var st unix.Statfs_t
	if err := unix.Statfs(parent, &st); err != nil {
		return "", "", fmt.Errorf("statfs %s: %w", parent, err)
	}
	if st.Type == unix.TMPFS_MAGIC || st.Type == unix.RAMFS_MAGIC {
		return "", "", fmt.Errorf("%s is on a file system in memory, where a flush costs nothing; "+
			"name a directory on a disk with --dir", parent)
	}
	kind = fileSystems[st.Type]
	if kind == "" {
		kind = fmt.Sprintf("file system %#x", st.Type)
	}
	dir, err = os.MkdirTemp(parent, "bench-data-")
	return dir, kind, err
}

// allocated is the space that the files below dir take on disk, in bytes.
func allocated(dir string) (int64, error) {
	var sum int64
	err := filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := d.Info()
		if err != nil {
			return err
		}
		if st, ok := info.Sys().(*syscall.Stat_t); ok {
			sum += st.Blocks * 512
		}
		return nil
	})
	return sum, err
}

// kernel returns the kernel release.
func kernel() string {
	var u unix.Utsname
	if err := unix.Uname(&u); err != nil {
		return "unknown"
	}
	return unix.ByteSliceToString(u.Release[:])
}

// probe is the speed of the raw disk: writes to a preallocated file, each followed by fdatasync.
type probe struct {
	Writes int     `json:"writes"`
	P50    float64 `json:"p50_us"`
	P99    float64 `json:"p99_us"`
	Rate   float64 `json:"per_second"`
}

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
