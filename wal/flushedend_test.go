package wal

import (
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"weida/fsync"
	"weida/fsync/faultfs"
	"weida/fsync/memfs"
	"weida/segment"
)

const testGroupDir = "/node/data/groups/7"

// idle parks the log and runs the jobs that follow from it.
func (l *life) idle(t *testing.T) {
	t.Helper()
	for range 10 {
		err := l.log.Park()
		must(t, l.jobs())
		if !errors.Is(err, ErrNotReady) {
			must(t, err)
			return
		}
		must(t, l.flush())
	}
	t.Fatal("the log does not park")
}

// appendFlushed appends n entries with one body each and flushes each. It returns where the last batch begins.
func (l *life) appendFlushed(t *testing.T, n, size int) (last segment.Position) {
	t.Helper()
	for range n {
		i := l.log.Last().Index + 1
		a := oneEntry(i, 1, uint64(i), size)
		must(t, l.append(a))
		must(t, l.flush())
		last = l.log.End()
		last.Pos -= a.Size()
	}
	return last
}

// rewriteFile replaces the content of a file, durably.
func rewriteFile(t *testing.T, disk *memfs.FS, path string, edit func([]byte) []byte) {
	t.Helper()
	data, err := disk.Bytes(path)
	must(t, err)
	must(t, fsync.WriteFileAtomic(disk, filepath.Dir(path), filepath.Base(path), edit(data)))
}

// A log that lost flushed batches at its end is corrupt, although the rest looks like a log that ends earlier.
func TestLostTailIsCorruption(t *testing.T) {
	endings := map[string]func(*testing.T, *memfs.FS, *life){
		"clean stop": func(t *testing.T, _ *memfs.FS, l *life) { must(t, l.store.Close()) },
		"idle, then kill": func(t *testing.T, disk *memfs.FS, l *life) {
			l.idle(t)
			disk.Kill()
		},
		"idle, then power cut": func(t *testing.T, disk *memfs.FS, l *life) {
			l.idle(t)
			disk.PowerCut(memfs.KeepNone, nil)
		},
		"kill, start, idle, kill": func(t *testing.T, disk *memfs.FS, _ *life) {
			disk.Kill()
			mustLife(t, disk, lifeOptions{seed: 2}).idle(t)
			disk.Kill()
		},
	}
	losses := map[string]func(data []byte, lastBatch int64) []byte{
		"zeros from the first batch": func(b []byte, _ int64) []byte { clear(b[segment.FirstBatch:]); return b },
		"zeros from the last batch":  func(b []byte, at int64) []byte { clear(b[at:]); return b },
		"cut before the last batch":  func(b []byte, at int64) []byte { return b[:at] },
		"cut at a page edge":         func(b []byte, _ int64) []byte { return b[:4096] },
	}
	for ending, end := range endings {
		for loss, lose := range losses {
			t.Run(ending+"/"+loss, func(t *testing.T) {
				disk := memfs.New()
				l := mustLife(t, disk, lifeOptions{})
				last := l.appendFlushed(t, 5, 1000)
				end(t, disk, l)
				if list, _ := findingsOf(t, disk); len(list) != 0 {
					t.Fatalf("findings before the damage: %+v", list)
				}
				path := filepath.Join(testGroupDir, segmentName(last.Segment))
				rewriteFile(t, disk, path, func(b []byte) []byte { return lose(b, last.Pos) })
				list, sum := findingsOf(t, disk)
				if sum.Damaged != 1 || list[0].Verdict != segment.Corrupt || list[0].Path != path {
					t.Errorf("verify: %+v, %+v", sum, list)
				}
				if _, err := openLife(disk, lifeOptions{boot: disk.BootID()}); !isCorrupt(err) {
					t.Errorf("open: %v, want corruption", err)
				}
			})
		}
	}
}

// The manifest is saved once for a log that goes idle, and not again while nothing is appended.
func TestIdleLogIsCheckpointedOnce(t *testing.T) {
	disk := memfs.New()
	fs := faultfs.New(disk)
	saves := func() int {
		return len(slices.DeleteFunc(fs.Trace(), func(c faultfs.Call) bool {
			return c.Op != faultfs.OpRename || !strings.HasSuffix(c.To, manifestName)
		}))
	}
	l, err := openLife(fs, lifeOptions{boot: disk.BootID()})
	must(t, err)
	l.appendFlushed(t, 1, 10)
	before := saves()
	l.appendFlushed(t, 20, 10)
	for range 3 {
		l.idle(t)
		l.idle(t)
		must(t, l.store.Close())
		l, err = openLife(fs, lifeOptions{boot: disk.BootID()})
		must(t, err)
	}
	if n := saves() - before; n != 1 {
		t.Fatalf("the manifest was saved %d times, want once", n)
	}
}

// A full disk prevents the checkpoint and nothing else: the log parks and closes in order.
func TestCheckpointOnFullDisk(t *testing.T) {
	disk := memfs.New()
	fs := faultfs.New(disk)
	l, err := openLife(fs, lifeOptions{boot: disk.BootID()})
	must(t, err)
	l.appendFlushed(t, 2, 10)
	fs.SetFull(true)
	l.idle(t)
	l.appendFlushed(t, 1, 10)
	must(t, l.log.Close())
}

// A checkpoint that replaces a damaged manifest says so.
func TestCheckpointReportsDamagedManifest(t *testing.T) {
	disk := memfs.New()
	l := mustLife(t, disk, lifeOptions{})
	l.appendFlushed(t, 1, 10)
	if l.idle(t); l.event(EventCopyRepaired) {
		t.Fatalf("a sound manifest was reported: %+v", l.events)
	}
	rewriteFile(t, disk, filepath.Join(testGroupDir, manifestName), func(b []byte) []byte { return b[:10] })
	l.appendFlushed(t, 1, 10)
	if l.idle(t); !l.event(EventCopyRepaired) {
		t.Fatalf("the damage was not reported: %+v", l.events)
	}
	if list, _ := findingsOf(t, disk); len(list) != 0 {
		t.Fatalf("findings: %+v", list)
	}
}
