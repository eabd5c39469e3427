//go:build full

package powercut

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"weida/fsync"
	"weida/fuzz/testbed/tier"
)

// fileSet is eight open files of one block each, which are flushed together.
type fileSet struct {
	names []string
	files []fsync.Syncer
}

// writeSet makes the files in dir, durably, and then writes newBytes to each without a flush. With overwrite the write
// changes no metadata that is needed to read it; without, it is the first write to preallocated space.
func writeSet(t *testing.T, dir string, overwrite bool) *fileSet {
	t.Helper()
	s := &fileSet{}
	var files []fsync.File
	for i := range 8 {
		name := fmt.Sprint("file", i)
		f, err := fsync.OS().Create(filepath.Join(dir, name))
		must(t, err)
		t.Cleanup(func() { _ = f.Close() }) // closed already unless the test failed
		must(t, f.Allocate(0, block))
		if overwrite {
			_, err = f.WriteAt(oldBytes, 0)
			must(t, err)
		}
		files = append(files, f)
		s.names, s.files = append(s.names, name), append(s.files, f)
	}
	d, err := fsync.OS().OpenDir(dir)
	must(t, err)
	must(t, d.SyncFS())
	for _, f := range files {
		must(t, f.Sync())
	}
	for _, f := range files {
		_, err := f.WriteAt(newBytes, 0)
		must(t, err)
	}
	// This commits the files' new timestamps, as an earlier round does on a running node. Only their data stays dirty.
	must(t, os.Mkdir(filepath.Join(dir, "other"), 0o700))
	must(t, errors.Join(d.Sync(), d.Close()))
	return s
}

// flush flushes the files in one round of a Flusher on root, and returns how many rounds used SyncFS.
func (s *fileSet) flush(t *testing.T, root string) (wholeRounds uint64, err error) {
	t.Helper()
	d, err := fsync.OS().OpenDir(root)
	must(t, err)
	f := fsync.NewFlusher(fsync.Options{Root: d})
	err = f.Flush("set", s.files...)
	return f.Stats().WholeRounds, errors.Join(err, f.Close())
}

func (s *fileSet) close() {
	for _, f := range s.files {
		if f, ok := f.(fsync.File); ok {
			_ = f.Close() // the disk may have no power
		}
	}
}

// survived mounts a disk that was cut, and fails unless every file in dir has the new bytes.
func (s *fileSet) survived(t *testing.T, d *Disk, dir string) {
	t.Helper()
	s.close()
	must(t, d.Remount())
	for _, name := range s.names {
		if got, err := os.ReadFile(filepath.Join(dir, name)); err != nil || !bytes.Equal(got, newBytes) {
			t.Errorf("%s was flushed and holds %.8q after the cut, %v", name, got, err)
		}
	}
}

// secondDevice returns a loop device of 64 MiB that keeps whatever is written to it.
func secondDevice(t *testing.T) string {
	t.Helper()
	if err := Available(); err != nil {
		t.Skip(err)
	}
	image := filepath.Join(t.TempDir(), "image")
	must(t, errors.Join(os.WriteFile(image, nil, 0o600), os.Truncate(image, 64<<20)))
	device, fd, err := attach(image)
	must(t, err)
	t.Cleanup(func() { must(t, unix.Close(fd)) })
	return device
}

// A round of many files is one SyncFS on ext4 and xfs, and what it flushed survives a power cut.
func TestSharedRoundSurvivesCut(t *testing.T) {
	tier.System(t, tier.PowerCuts)
	log := secondDevice(t)
	for name, o := range map[string]Options{
		"xfs with an external log": {FS: "xfs", Format: "-l logdev=" + log, MountOptions: "logdev=" + log},
		"ext4":                     {FS: "ext4"},
		"ext4 without a journal":   {FS: "ext4", Format: "-O ^has_journal"},
		"ext4 with data=journal":   {FS: "ext4", MountOptions: "data=journal"},
		"xfs":                      {FS: "xfs"},
	} {
		t.Run(name, func(t *testing.T) {
			d := newDisk(t, o)
			method, err := fsync.DetectMethod(d.Mount())
			must(t, err)
			for _, overwrite := range []bool{true, false} {
				dir := filepath.Join(d.Mount(), fmt.Sprint("overwrite-", overwrite))
				must(t, os.Mkdir(dir, 0o700))
				s := writeSet(t, dir, overwrite)
				rounds, err := s.flush(t, d.Mount())
				must(t, err)
				if (rounds == 1) != (method.Strategy == fsync.Whole) {
					t.Errorf("%d rounds used SyncFS; the method is %+v", rounds, method)
				}
				d.Cut(Nothing)
				s.survived(t, d, dir)
			}
		})
	}
}

// What a killed process wrote is durable once SyncTree has returned, which a store calls before it reads anything.
func TestSyncTreeSurvivesCut(t *testing.T) {
	tier.System(t, tier.PowerCuts)
	each(t, Options{}, func(t *testing.T, d *Disk) {
		s := writeSet(t, d.Mount(), true)
		must(t, fsync.SyncTree(fsync.OS(), d.Mount()))
		d.Cut(Nothing)
		s.survived(t, d, d.Mount())
	})
}

// mountAt mounts something on a new directory until the test ends.
func mountAt(t *testing.T, dir, source, kind string, flags uintptr, options string) {
	t.Helper()
	must(t, os.Mkdir(dir, 0o700))
	must(t, unix.Mount(source, dir, kind, flags, options))
	t.Cleanup(func() { must(t, unmount(dir)) })
}

// syncfs does not reach a file system that is mounted below the data directory. Its files are flushed all the same.
func TestMountBelowRootSurvivesCut(t *testing.T) {
	tier.System(t, tier.PowerCuts)
	outer, inner := newDisk(t, Options{}), newDisk(t, Options{})
	for _, how := range []string{"round", "tree"} {
		source, dir := filepath.Join(inner.Mount(), how), filepath.Join(outer.Mount(), how)
		must(t, os.Mkdir(source, 0o700))
		mountAt(t, dir, source, "", unix.MS_BIND, "")
		s := writeSet(t, dir, true)
		if how == "round" {
			_, err := s.flush(t, outer.Mount())
			must(t, err)
		} else {
			must(t, fsync.SyncTree(fsync.OS(), outer.Mount()))
		}
		inner.Cut(Nothing)
		s.close()
		must(t, unmount(dir))
		s.survived(t, inner, source)
	}
}

// overlayfs keeps write-back errors from syncfs. A round there must report them all the same.
func TestOverlayRoundReportsLostWrites(t *testing.T) {
	tier.System(t, tier.PowerCuts)
	d := newDisk(t, Options{})
	at := func(name string) string { return filepath.Join(d.Mount(), name) }
	for _, name := range []string{"lower", "upper", "work"} {
		must(t, os.Mkdir(at(name), 0o700))
	}
	dir := filepath.Join(t.TempDir(), "merged")
	mountAt(t, dir, "overlay", "overlay", 0,
		fmt.Sprintf("lowerdir=%s,upperdir=%s,workdir=%s", at("lower"), at("upper"), at("work")))
	d.FailWrites(Fault{Pattern: newBytes[:64]})
	s := writeSet(t, dir, true)
	if _, err := s.flush(t, dir); !errors.Is(err, unix.EIO) {
		t.Errorf("the device refused every write, and the round returns %v", err)
	}
}
