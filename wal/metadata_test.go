package wal

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"weida/fsync"
	"weida/fsync/faultfs"
	"weida/fsync/memfs"
	"weida/segment"
	"weida/wal/internal/format"
)

// saveManifests saves three manifests, one after the other.
func saveManifests() everyOp {
	save := func(b *bench, seq uint64) error {
		m := exampleManifest()
		m.Seq, m.Promise.Pos = seq-1, int64(seq)*8
		return format.SaveManifest(b.fs, b.fl, benchDir, fileGroup, &m)
	}
	return everyOp{
		setup: func(b *bench) error { return save(b, 1) },
		act: func(b *bench) error {
			for n := b.acked; n < 3; n++ {
				if err := save(b, uint64(n+2)); err != nil {
					return err
				}
				b.ack(n + 1)
			}
			return nil
		},
		retry: true,
		check: func(b *bench) error {
			m, repaired, err := format.LoadManifest(b.fs, benchDir, fileGroup)
			if err != nil {
				return err
			}
			if n := int(m.Seq) - 1; repaired || n < b.acked || n > b.acked+1 || m.Promise.Pos != int64(m.Seq)*8 {
				return fmt.Errorf("manifest %d after %d was saved (repaired %v)", m.Seq, b.acked+1, repaired)
			}
			return save(b, m.Seq+1) // leftovers do not prevent the next save
		},
	}
}

func TestManifestCrashAndFaultAtEveryCall(t *testing.T) {
	if err := saveManifests().run(t); err != nil {
		t.Fatal(err)
	}
}

func TestManifestNeedsItsFlushes(t *testing.T) {
	t.Run("file", func(t *testing.T) {
		saveManifests().mustFail(t, func(f *faultfs.FS) { f.IgnoreSync("manifest.tmp"); f.IgnoreSyncFS() })
	})
	t.Run("directory", func(t *testing.T) {
		saveManifests().mustFail(t, func(f *faultfs.FS) { f.IgnoreDirSync("data"); f.IgnoreSyncFS() })
	})
}

func stateOf(n int) HardState {
	return HardState{Term: segment.Term(n), Vote: uint64(n)*7 + 1}
}

// firstState creates the hard state file of a new group.
func firstState(b *bench) error {
	f, err := b.fs.Create(under(format.HardStateName))
	if err != nil {
		return err
	}
	_, err = f.WriteAt(format.NewHardStateContent(fileGroup, HardState{}), 0)
	return errors.Join(err, f.Sync(), f.Close(), format.SyncDirs(b.fs, benchDir))
}

// setStates sets the hard state four times.
func setStates() everyOp {
	return everyOp{
		setup: firstState,
		retry: true,
		act: func(b *bench) error {
			h, err := format.LoadHardState(b.fs, benchDir, fileGroup)
			if err != nil {
				return err
			}
			for n := b.acked + 1; n <= 4; n++ {
				if err := h.Set(b.fs, b.fl, stateOf(n)); err != nil {
					if !format.Harmless(err) && !errors.Is(h.Set(b.fs, b.fl, stateOf(n)), errors.Unwrap(err)) {
						return fmt.Errorf("set again after %w", err)
					}
					return err
				}
				b.ack(n)
			}
			return nil
		},
		check: func(b *bench) error {
			h, err := format.LoadHardState(b.fs, benchDir, fileGroup)
			if err != nil {
				return err
			}
			n := int(h.State().Term)
			if n < b.acked || n > b.acked+1 || n > 0 && h.State() != stateOf(n) {
				return fmt.Errorf("state %+v after version %d was flushed", h.State(), b.acked)
			}
			if h.Damaged {
				if err := h.Repair(b.fs, b.fl); err != nil {
					return err
				}
				if again, err := format.LoadHardState(b.fs, benchDir, fileGroup); err != nil || again.Damaged ||
					again.State() != h.State() {
					return fmt.Errorf("after the repair: %+v, %w", again, err)
				}
			}
			return h.Set(b.fs, b.fl, stateOf(9))
		},
	}
}

func TestHardStateCrashAndFaultAtEveryCall(t *testing.T) {
	if err := setStates().run(t); err != nil {
		t.Fatal(err)
	}
}

func TestHardStateNeedsItsFlush(t *testing.T) {
	setStates().mustFail(t, func(f *faultfs.FS) { f.IgnoreSync(format.HardStateName); f.IgnoreSyncFS() })
}

// TestHardStateJob makes term and vote durable beside another job and the owner's appends.
func TestHardStateJob(t *testing.T) {
	smallSegments(t, 32<<10)
	dir := t.TempDir()
	s := realStore(t, dir)
	s.o.SegmentBytes = 32 << 10
	l, err := s.OpenLog(testGroup)
	must(t, err)
	var hard, job chan error
	var want, done HardState
	for i := segment.Index(1); i <= 600; i++ {
		for l.Append(oneEntry(i, 1, uint64(i), 300)) != nil {
			l.RequestFlush()
			if job = startJob(l, job); job != nil {
				must(t, <-job)
				job = nil
			}
			must(t, l.Advance())
		}
		if hard == nil {
			want = HardState{Term: segment.Term(i), Vote: uint64(i) % 3}
			j := l.HardStateJob(want)
			if j.Kind != JobHardState {
				t.Fatalf("a job of kind %q", j.Kind)
			}
			hard = make(chan error, 1)
			go func(done chan error) { done <- j.Run() }(hard)
		}
		job = startJob(l, job)
		select {
		case err := <-hard:
			must(t, err)
			must(t, l.Advance())
			hard, done = nil, want
		default:
		}
		if got := l.HardState(); got != done && got != want {
			t.Fatalf("hard state %+v, set last %+v, on its way %+v", got, done, want)
		}
	}
	if hard != nil {
		must(t, <-hard)
	}
	if job != nil {
		must(t, <-job)
	}
	must(t, l.Advance())
	if l.HardState() != want {
		t.Fatalf("hard state %+v, want %+v", l.HardState(), want)
	}
	must(t, s.Close())
	l, err = realStore(t, dir).OpenLog(testGroup)
	must(t, err)
	if l.HardState() != want {
		t.Fatalf("hard state %+v after opening, want %+v", l.HardState(), want)
	}
}

// A failed flush poisons the log and a full disk does not. A hard state that is not durable is never returned.
func TestHardStateJobFails(t *testing.T) {
	for _, c := range []struct {
		op     faultfs.Op
		err    error
		poison bool
	}{
		{faultfs.OpWrite, syscall.ENOSPC, false},
		{faultfs.OpWrite, syscall.EIO, true},
		{faultfs.OpSync, syscall.EIO, true},
	} {
		fs := faultfs.New(memfs.New())
		l, err := openProcess(fs, processOptions{seed: 1, strategy: fsync.Files})
		must(t, err)
		must(t, l.log.HardStateJob(HardState{Term: 3, Vote: 1}).Run())
		must(t, l.log.Advance())
		fs.Fail(faultfs.Match{Op: c.op, Path: "*hardstate"}, 1, 1, c.err)
		if err := l.log.HardStateJob(HardState{Term: 4, Vote: 2}).Run(); !errors.Is(err, c.err) {
			t.Fatalf("%v at %v: %v", c.err, c.op, err)
		}
		if err := l.log.Advance(); errors.Is(err, fsync.ErrPoisoned) != c.poison {
			t.Fatalf("%v at %v: %v", c.err, c.op, err)
		}
		if got := l.log.HardState(); got.Term != 3 {
			t.Fatalf("%v at %v: hard state %+v", c.err, c.op, got)
		}
		if c.poison {
			continue
		}
		must(t, l.log.HardStateJob(HardState{Term: 4, Vote: 2}).Run())
		must(t, l.log.Advance())
		must(t, l.store.Close())
	}
}

const testGroupDir = "/node/data/groups/7"

// idle parks the log and runs the jobs that follow from it.
func (l *process) idle(t *testing.T) {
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
func (l *process) appendFlushed(t *testing.T, n, size int) (last segment.Position) {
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
	endings := map[string]func(*testing.T, *memfs.FS, *process){
		"clean stop": func(t *testing.T, _ *memfs.FS, l *process) { must(t, l.store.Close()) },
		"idle, then kill": func(t *testing.T, disk *memfs.FS, l *process) {
			l.idle(t)
			disk.Kill()
		},
		"idle, then power cut": func(t *testing.T, disk *memfs.FS, l *process) {
			l.idle(t)
			disk.PowerCut(memfs.KeepNone, nil)
		},
		"kill, start, idle, kill": func(t *testing.T, disk *memfs.FS, _ *process) {
			disk.Kill()
			mustProcess(t, disk, processOptions{seed: 2}).idle(t)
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
				l := mustProcess(t, disk, processOptions{})
				last := l.appendFlushed(t, 5, 1000)
				end(t, disk, l)
				if list, _ := findingsOf(t, disk); len(list) != 0 {
					t.Fatalf("findings before the damage: %+v", list)
				}
				path := filepath.Join(testGroupDir, format.SegmentName(last.Segment))
				rewriteFile(t, disk, path, func(b []byte) []byte { return lose(b, last.Pos) })
				list, sum := findingsOf(t, disk)
				if sum.Damaged != 1 || list[0].Verdict != segment.Corrupt || list[0].Path != path {
					t.Errorf("verify: %+v, %+v", sum, list)
				}
				if _, err := openProcess(disk, processOptions{boot: disk.BootID()}); !format.IsCorrupt(err) {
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
			return c.Op != faultfs.OpRename || !strings.HasSuffix(c.To, format.ManifestName)
		}))
	}
	l, err := openProcess(fs, processOptions{boot: disk.BootID()})
	must(t, err)
	l.appendFlushed(t, 1, 10)
	before := saves()
	l.appendFlushed(t, 20, 10)
	for range 3 {
		l.idle(t)
		l.idle(t)
		must(t, l.store.Close())
		l, err = openProcess(fs, processOptions{boot: disk.BootID()})
		must(t, err)
	}
	if n := saves() - before; n != 1 {
		t.Fatalf("the manifest was saved %d times, want once", n)
	}
}

// A full disk prevents only the checkpoint. The log still parks and closes cleanly.
func TestCheckpointOnFullDisk(t *testing.T) {
	disk := memfs.New()
	fs := faultfs.New(disk)
	l, err := openProcess(fs, processOptions{boot: disk.BootID()})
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
	l := mustProcess(t, disk, processOptions{})
	l.appendFlushed(t, 1, 10)
	if l.idle(t); l.event(EventCopyRepaired) {
		t.Fatalf("a sound manifest was reported: %+v", l.events)
	}
	rewriteFile(t, disk, filepath.Join(testGroupDir, format.ManifestName), func(b []byte) []byte { return b[:10] })
	l.appendFlushed(t, 1, 10)
	if l.idle(t); !l.event(EventCopyRepaired) {
		t.Fatalf("the damage was not reported: %+v", l.events)
	}
	if list, _ := findingsOf(t, disk); len(list) != 0 {
		t.Fatalf("findings: %+v", list)
	}
}
