package format

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"weida/fsync"
	"weida/fsync/memfs"
	"weida/fuzz/testbed/testseed"
	"weida/segment"
)

func init() { testseed.FixRapid() }

const (
	benchDir                  = "/data"
	fileGroup segment.GroupID = 12
)

var errBroken = errors.New("the disk is broken")

// bench is a disk in memory with one directory.
type bench struct {
	fs *memfs.FS
	fl *fsync.Flusher
}

func newDisk(t *testing.T) *bench {
	t.Helper()
	disk := memfs.New()
	must(t, fsync.MkdirAll(disk, benchDir))
	root, err := disk.OpenDir(benchDir)
	must(t, err)
	return &bench{disk, fsync.NewFlusher(fsync.Options{Root: root, Strategy: fsync.Files})}
}

func under(name string) string { return filepath.Join(benchDir, name) }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// mustSay asserts that the text of err contains all parts.
func mustSay(t *testing.T, err error, parts ...string) {
	t.Helper()
	for _, p := range parts {
		if !strings.Contains(fmt.Sprint(err), p) {
			t.Errorf("%q is not in the message: %v", p, err)
		}
	}
}

func flip(t *testing.T, disk *memfs.FS, path string, off int64) {
	t.Helper()
	must(t, disk.FlipBit(path, off, uint(off%8)))
}

// otherVersion turns the record at pos into one of the next format version that this build cannot verify.
func otherVersion(t *testing.T, disk *memfs.FS, path string, pos int64) {
	t.Helper()
	const next = segment.VersionNewest + 1
	must(t, disk.Corrupt(path, pos, segment.HeaderSize, func(p []byte) { p[4], p[48] = next, ^p[48] }))
}
