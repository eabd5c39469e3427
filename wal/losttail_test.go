package wal

import (
	"errors"
	"syscall"
	"testing"

	"weida/fsync"
	"weida/fsync/faultfs"
	"weida/fsync/memfs"
	"weida/wal/internal/format"
)

// A failed write-back leaves a hole in the unflushed tail. The first recovery drops the page cache, and then fails.
func TestSecondRecoveryCutsALostTail(t *testing.T) {
	disk := memfs.New()
	p, err := openDisk(disk)
	must(t, err)
	must(t, errors.Join(p.appendRange(1, 5, 1), p.flush()))
	must(t, p.append(oneEntry(5, 1, 5, 2000)))
	must(t, disk.FailWriteback(p.log.segPath(1)))
	root, err := disk.OpenDir("/")
	must(t, err)
	if err := root.SyncFS(); !errors.Is(err, syscall.EIO) {
		t.Fatalf("the write-back ended with %v", err)
	}
	must(t, p.appendRange(6, 9, 1))

	// The first start may end early, when a flush reports the error again.
	for range 2 {
		disk.Kill()
		fs := faultfs.New(disk)
		fs.Fail(faultfs.Match{Op: faultfs.OpCreate, Path: "*.seg"}, 1, -1, syscall.EIO)
		if _, err := openProcess(fs, processOptions{boot: disk.BootID(), segBytes: 16 << 10}); !errors.Is(err, syscall.EIO) {
			t.Fatalf("a recovery that cannot create a segment ended with %v", err)
		}
	}
	disk.Kill()
	p, err = openDisk(disk)
	must(t, err)
	if got := p.log.Recovered(); got.Last.Index != 4 || got.Cut == nil {
		t.Errorf("recovery has found %+v, want a cut after the flushed entries", got)
	}
	checkEntries(t, p.log)
	if _, err := disk.Open(p.log.path(format.LostTailName), fsync.ReadOnly); err == nil {
		t.Error("the mark is still there, and would excuse later damage")
	}
}
