package doctor

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"weida/fsync"
	"weida/fsync/flushprobe"
	"weida/internal/host/mount"
	"weida/internal/lists"
)

// deepest returns the deepest existing directory on path.
func deepest(path string) (string, error) {
	path, err := filepath.Abs(path)
	if err != nil {
		return "", err
	}
	for {
		info, err := os.Stat(path)
		switch {
		case err == nil && info.IsDir():
			return filepath.EvalSymlinks(path)
		case err == nil:
			return "", fmt.Errorf("%s is not a directory", path)
		case !errors.Is(err, fs.ErrNotExist) || path == filepath.Dir(path):
			return "", err
		}
		path = filepath.Dir(path)
	}
}

func probeMount(data string) Mount {
	at, err := deepest(data)
	if err != nil {
		return Mount{Why: err.Error()}
	}
	m, err := mount.Of(at)
	if err != nil {
		return Mount{Why: err.Error()}
	}
	return Mount{
		Looked: at, Point: m.Point, Root: m.Root, Type: m.Type, Source: m.Source, Options: m.Options,
		Others: others(m.Point, at),
	}
}

// others counts the names at a mount point that do not lead to dir.
func others(point, dir string) int {
	way, err := filepath.Rel(point, dir)
	if err != nil || way == "." {
		return 0
	}
	first, _, _ := strings.Cut(way, string(filepath.Separator))
	list, err := os.ReadDir(point)
	if err != nil {
		return 0 // unreadable, so there is nothing to report
	}
	return lists.Count(list, func(e os.DirEntry) bool { return e.Name() != first && e.Name() != "lost+found" })
}

func probeSpace(m *Mount, t *Target) Space {
	if m.Why != "" {
		return Space{Why: m.Why}
	}
	var st unix.Statfs_t
	if err := unix.Statfs(m.Looked, &st); err != nil {
		return Space{Why: fmt.Sprintf("statfs %s: %v", m.Looked, err)}
	}
	unit := uint64(st.Frsize)
	return Space{
		Bytes: st.Blocks * unit, FreeBytes: st.Bavail * unit, Inodes: st.Files, FreeInodes: st.Ffree,
		MessageMax: uint64(t.MessageMax),
	}
}

// probeTimeout limits the flush measurement. A flush in progress is still waited for.
const probeTimeout = 15 * time.Second

// errEnough ends a measurement that takes too long.
var errEnough = errors.New("enough")

// probeDisk tests preallocation and measures flush latency with a temporary file.
func probeDisk(ctx context.Context, f *Facts, busy string, progress func(string)) {
	if busy = cmp.Or(busy, f.Mount.Why); busy != "" {
		f.Allocate.Why, f.Flush.Why = busy, busy
		return
	}
	dir := probeDir(f.Data, f.Mount.Looked)
	f.Allocate = probeAllocate(filepath.Join(dir, probeName()))
	if f.Allocate.Why != "" {
		f.Flush.Why = f.Allocate.Why
		return
	}
	began := time.Now()
	r, err := flushprobe.Run(fsync.OS(), filepath.Join(dir, probeName()), flushprobe.Options{
		Each: func(done int) error {
			progress(fmt.Sprintf("measuring flushes: %d of %d", done, flushprobe.WritesDefault))
			if time.Since(began) > probeTimeout {
				return errEnough
			}
			return ctx.Err()
		},
	})
	if err != nil && !errors.Is(err, errEnough) || len(r.Took) == 0 {
		f.Flush.Why = fmt.Sprintf("flushes could not be measured in %s: %v", dir, err)
		return
	}
	us := func(d time.Duration) float64 { return float64(d.Nanoseconds()) / 1000 }
	f.Flush = Flush{
		Writes: len(r.Took), P50: us(r.Quantile(0.5)), P99: us(r.Quantile(0.99)), Max: us(r.Quantile(1)),
		Bars: buckets(r.Took),
	}
}

// probeDir returns the directory for the probe file. It prefers the data directory's parent, if that is on the same
// file system, so that a killed doctor leaves nothing in the store.
func probeDir(data, looked string) string {
	abs, err := filepath.Abs(data)
	if err == nil {
		abs, err = filepath.EvalSymlinks(abs)
	}
	if err != nil || looked != abs {
		return looked // there is no data directory yet
	}
	parent := filepath.Dir(abs)
	var here, there unix.Stat_t
	if unix.Stat(abs, &here) == nil && unix.Stat(parent, &there) == nil && here.Dev == there.Dev &&
		unix.Access(parent, unix.W_OK) == nil {
		return parent
	}
	return abs
}

func probeName() string {
	var b [6]byte
	_, _ = rand.Read(b[:]) // it never fails
	return ".weida-doctor-" + hex.EncodeToString(b[:])
}

// probeAllocate preallocates space and checks that it was reserved. It bypasses the store's Allocate, which falls back
// to a sparse file.
func probeAllocate(path string) (a Allocate) {
	const reserved = 1 << 20
	f, err := fsync.OS().Create(path)
	if err == nil {
		defer func() {
			if err := errors.Join(f.Close(), fsync.OS().Remove(path)); err != nil && a.Why == "" {
				a.Why = err.Error()
			}
		}()
		err = f.Allocate(0, reserved)
	}
	var st unix.Stat_t
	if err == nil {
		err = unix.Stat(path, &st)
	}
	if err != nil {
		return Allocate{Why: "nothing can be written there: " + err.Error()}
	}
	return Allocate{Kept: st.Blocks*512 >= reserved}
}

// buckets counts durations, sorted, in steps that double.
func buckets(took []time.Duration) (list []Bucket) {
	from := time.Microsecond
	for _, d := range took {
		for d >= 2*from {
			from *= 2
			if len(list) > 0 {
				list = append(list, bucket(from))
			}
		}
		if len(list) == 0 {
			list = append(list, bucket(from))
		}
		list[len(list)-1].Count++
	}
	return list
}

func bucket(from time.Duration) Bucket {
	us := float64(from.Microseconds())
	return Bucket{From: us, To: 2 * us}
}

func probeFlushMethod(m *Mount) FlushMethod {
	if m.Why != "" {
		return FlushMethod{Why: m.Why}
	}
	method, err := fsync.DetectMethod(m.Looked)
	if err != nil {
		return FlushMethod{Why: err.Error()}
	}
	return FlushMethod{SyncFS: method.Strategy == fsync.Whole, Reason: method.Reason}
}

func flushMethod(m *FlushMethod) Check {
	if m.SyncFS {
		return ok("one flush for all queues: %s", m.Reason)
	}
	return warn("if many queues are busy at once, use ext4 or xfs on Linux 5.17 or later, where they share one flush",
		"one fdatasync for each file: %s", m.Reason)
}
