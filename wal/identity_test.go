package wal

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/google/go-cmp/cmp"

	"weida/fsync"
	"weida/fsync/faultfs"
	"weida/fsync/memfs"
	"weida/fuzz/testbed/tier"
	"weida/segment"
	"weida/wal/internal/format"
)

// oldStore returns a disk with a cleanly closed store whose groups have been used.
func oldStore(t *testing.T, groups ...segment.GroupID) (*bench, Identity) {
	t.Helper()
	b := newDisk(t)
	s := mustOpenAt(t, b, benchDir)
	for _, g := range groups {
		l, err := s.OpenLog(g)
		must(t, err)
		must(t, l.SetHardState(stateOf(int(g))))
	}
	must(t, s.Close())
	return nextProcess(t, b, cutNone), s.Identity()
}

func TestIdentityAcrossStarts(t *testing.T) {
	b, first := oldStore(t)
	if first.Incarnation != 1 || first.CleanStop {
		t.Fatalf("%+v", first)
	}
	s := mustOpenAt(t, b, benchDir)
	second := s.Identity()
	if second.Disk != first.Disk || second.Incarnation != 2 || second.Nonce == first.Nonce || !second.CleanStop {
		t.Fatalf("%+v after %+v", second, first)
	}
	b = nextProcess(t, b, kill) // not closed
	if third := mustOpenAt(t, b, benchDir).Identity(); third.CleanStop || third.Incarnation != 3 {
		t.Fatalf("%+v", third)
	}
}

// A directory descends from its own earlier incarnations and not from those of a copy, however often it is opened.
func TestFollows(t *testing.T) {
	old, first := oldStore(t)
	opened := 0
	open := func(b *bench) Identity {
		t.Helper()
		opened++
		b.acked = opened // which the random bytes follow
		s := mustOpenAt(t, b, benchDir)
		must(t, s.Close())
		return s.Identity()
	}
	clone := old.disk.Clone()
	copied, err := newBench(clone, clone, fsync.Files)
	must(t, err)
	registered := open(old)
	now := registered
	for range 3 {
		now = open(nextProcess(t, old, cutNone))
	}
	for _, id := range []Identity{first, registered, now} {
		if !now.Follows(id.Incarnation, id.Nonce) {
			t.Errorf("%d does not follow %d", now.Incarnation, id.Incarnation)
		}
	}
	if registered.Follows(now.Incarnation, now.Nonce) || now.Follows(now.Incarnation, first.Nonce) {
		t.Error("an earlier incarnation follows a later one")
	}
	for range 3 {
		back := open(copied)
		if back.Follows(registered.Incarnation, registered.Nonce) || !back.Follows(first.Incarnation, first.Nonce) {
			t.Errorf("incarnation %d of a restored directory takes itself for the registered one", back.Incarnation)
		}
		copied = nextProcess(t, copied, cutNone)
	}
}

// A directory remembers a bounded number of incarnations, and Follows is false for older ones.
func TestIncarnationsKept(t *testing.T) {
	b := newDisk(t)
	id := Identity{Incarnation: 7}
	var nonces [][16]byte
	for range IncarnationsKept + 2 {
		must(t, format.RaiseIncarnation(b.fs, benchDir, &id, [16]byte{1}))
		nonces = append(nonces, id.Nonce)
	}
	must(t, format.WriteDisk(b.fs, benchDir, [16]byte{1}))
	got, _, _, err := format.ReadIdentity(b.fs, benchDir)
	must(t, err)
	last := id.Incarnation
	if len(got.Before) != IncarnationsKept || !got.Follows(last-IncarnationsKept, nonces[1]) ||
		got.Follows(last-IncarnationsKept-1, nonces[0]) {
		t.Errorf("%d incarnations are remembered", len(got.Before))
	}
}

// TestIdentityOneBit flips bits throughout the disk and incarnation files. The other copy is used, and the damage is
// reported and repaired.
func TestIdentityOneBit(t *testing.T) {
	tier.Search(t)
	old, id := oldStore(t)
	for _, name := range []string{format.DiskName, format.IncarnationName} {
		size := int64(2 * format.BlockBytes)
		for off := int64(0); off < size; off += tier.Size[int64](t, 41, 3) {
			disk := old.disk.Clone()
			flip(t, disk, under(name), off)
			b, err := newBench(disk, disk, fsync.Files)
			must(t, err)
			var events []Event
			s := mustOpenAt(t, b, benchDir, &events)
			if s.Identity().Disk != id.Disk || s.Identity().Incarnation != 2 || !s.Identity().CleanStop {
				t.Fatalf("%s, byte %d: %+v", name, off, s.Identity())
			}
			if len(events) != 1 || events[0].Kind != EventCopyRepaired || events[0].Path != under(name) {
				t.Fatalf("%s, byte %d: %+v", name, off, events)
			}
			must(t, s.Abandon())
			if _, _, bad, err := format.ReadIdentity(disk, benchDir); err != nil || len(bad) > 0 {
				t.Fatalf("%s, byte %d: not repaired: %v, %v", name, off, bad, err)
			}
		}
	}
}

// If an identity file is missing or has no intact copy, the spare is used. Without the spare the store does not open,
// gives advice and changes nothing.
func TestIdentityLost(t *testing.T) {
	old, id := oldStore(t, 3)
	for _, name := range []string{format.DiskName, format.IncarnationName} {
		for what, spoil := range map[string]func(*memfs.FS) error{
			"rotten": func(m *memfs.FS) error {
				return errors.Join(m.FlipBit(under(name), 60, 1), m.FlipBit(under(name), 60+format.BlockBytes, 1))
			},
			"empty":   func(m *memfs.FS) error { return m.Truncate(under(name), 0) },
			"missing": func(m *memfs.FS) error { return m.Remove(under(name)) },
		} {
			disk := old.disk.Clone()
			must(t, spoil(disk))
			opensAs(t, disk.Clone(), id, name)
			must(t, disk.Remove(under(format.SpareName)))
			before := snapshotOf(t, disk)
			b, err := newBench(disk, disk, fsync.Files)
			must(t, err)
			if _, err = b.openAt(benchDir); !format.IsCorrupt(err) {
				t.Fatalf("%s %s: %v", name, what, err)
			}
			mustSay(t, err, under(name), "never recreated")
			if d := cmp.Diff(before, snapshotOf(t, disk)); d != "" {
				t.Fatalf("%s %s: %s", name, what, d)
			}
		}
	}
}

func TestIdentityOtherVersion(t *testing.T) {
	for _, name := range []string{format.DiskName, format.IncarnationName, format.CleanName} {
		b, _ := oldStore(t)
		otherVersion(t, b.disk, under(name), 0)
		otherVersion(t, b.disk, under(name), format.BlockBytes)
		before := snapshotOf(t, b.disk)
		_, err := b.openAt(benchDir)
		if !format.IsVersion(err) {
			t.Fatalf("%s: %v", name, err)
		}
		mustSay(t, err, under(name), "format version 5", "no group was opened")
		if d := cmp.Diff(before, snapshotOf(t, b.disk)); d != "" {
			t.Fatal(d)
		}
	}
}

// A clean marker that is damaged, or belongs to another incarnation, does not count.
func TestInvalidCleanMarkerIsIgnored(t *testing.T) {
	tier.Volume(t)
	old, _ := oldStore(t, 3, 4)
	marker, err := old.disk.Bytes(under(format.CleanName))
	must(t, err)
	for off := int64(0); off < int64(len(marker)); off += 3 {
		disk := old.disk.Clone()
		flip(t, disk, under(format.CleanName), off)
		flip(t, disk, under(format.CleanName), (off+format.BlockBytes)%int64(len(marker)))
		b, err := newBench(disk, disk, fsync.Files)
		must(t, err)
		s, err := b.openAt(benchDir)
		must(t, err)
		if s.Identity().CleanStop && off%format.BlockBytes < segment.HeaderSize+40 {
			t.Fatalf("byte %d: a damaged marker was believed", off)
		}
		if slices.Contains(namesIn(t, disk, benchDir), format.CleanName) {
			t.Fatal("the marker is still there")
		}
	}
	b, id := oldStore(t)
	old.disk = b.disk.Clone()
	s := mustOpenAt(t, b, benchDir) // incarnation 2, killed
	b = nextProcess(t, b, kill)
	must(t, format.WriteClean(b.fs, benchDir, id, nil)) // the marker of incarnation 1 comes back
	if mustOpenAt(t, b, benchDir).Identity().CleanStop {
		t.Fatalf("the marker of incarnation %d was believed after %d", id.Incarnation, s.Identity().Incarnation)
	}
}

// A group that was not closed cleanly stays unclean, however often the store is closed, until the group itself is
// opened and closed cleanly.
func TestCleanMarkerCoversOnlyClosedGroups(t *testing.T) {
	b, _ := oldStore(t, 3, 4)
	s := mustOpenAt(t, b, benchDir)
	for _, g := range []segment.GroupID{3, 4} {
		if !s.cleanStop(g) {
			t.Fatalf("group %d was closed cleanly", g)
		}
	}
	_, err := s.OpenLog(3)
	must(t, err)
	b = nextProcess(t, b, kill) // group 3 was in use, 4 was not
	for n := range 3 {
		s = mustOpenAt(t, b, benchDir)
		if s.cleanStop(3) || s.cleanStop(4) {
			t.Fatalf("start %d after the crash: %v, %v", n, s.cleanStop(3), s.cleanStop(4))
		}
		must(t, s.Close()) // a clean close, which does not cover groups that were not opened
		b = nextProcess(t, b, cutNone)
	}
	s = mustOpenAt(t, b, benchDir)
	if !s.Identity().CleanStop {
		t.Fatal("the store was closed cleanly")
	}
	l, err := s.OpenLog(3)
	must(t, err)
	must(t, l.Close())
	must(t, s.Close())
	b = nextProcess(t, b, cutNone)
	s = mustOpenAt(t, b, benchDir)
	if !s.cleanStop(3) || s.cleanStop(4) {
		t.Fatalf("group 3 was closed cleanly, 4 was not: %v, %v", s.cleanStop(3), s.cleanStop(4))
	}
	must(t, s.Close())
}

// A store whose storage has failed writes no clean marker.
func TestNoMarkerAfterFailure(t *testing.T) {
	for name, rule := range map[string]faultfs.Match{
		"syncfs": {Op: faultfs.OpSyncFS},
		"marker": {Op: faultfs.OpSync, Path: "clean.tmp"},
	} {
		b, _ := oldStore(t, 3)
		f := faultfs.New(b.disk)
		b.fs = f
		s := mustOpenAt(t, b, benchDir)
		f.Fail(rule, 1, 1, errBroken)
		if err := s.Close(); !errors.Is(err, errBroken) {
			t.Fatalf("%s: %v", name, err)
		}
		b = nextProcess(t, b, kill)
		var err error
		if s, err = b.openAt(benchDir); err != nil { // the lost write is reported once
			b = nextProcess(t, b, kill)
			s = mustOpenAt(t, b, benchDir)
		}
		if s.Identity().CleanStop {
			t.Fatalf("%s: clean", name)
		}
	}
}

// A process dies between renaming its manifest and flushing the directory. The next process acts on that manifest, so
// it must survive a power cut.
func TestOpenFlushesWhatTheLastProcessLeft(t *testing.T) {
	for _, skip := range []bool{false, true} {
		b, _ := oldStore(t, 3)
		dir := under(groupsName, "3")
		s := mustOpenAt(t, b, benchDir)
		must(t, s.Abandon())
		f := faultfs.New(b.disk)
		f.IgnoreDirSync("3")
		m, _, err := format.LoadManifest(f, dir, 3)
		must(t, err)
		must(t, format.SaveManifest(f, b.fl, dir, 3, &m))
		seen := m.Seq
		b = nextProcess(t, b, kill)
		f = faultfs.New(b.disk)
		if skip {
			f.IgnoreSyncFS()
		}
		b.fs = f
		mustOpenAt(t, b, benchDir)
		m, _, err = format.LoadManifest(f, dir, 3)
		if err != nil || m.Seq != seen {
			t.Fatalf("manifest %d, want %d, %v", m.Seq, seen, err)
		}
		b = nextProcess(t, b, cutNone)
		m, _, err = format.LoadManifest(b.fs, dir, 3)
		must(t, err)
		if (m.Seq == seen) == skip {
			t.Fatalf("skipped %v: manifest %d after %d was seen", skip, m.Seq, seen)
		}
	}
}

// A group has at most one open log, and a damaged log does not keep others from opening.
func TestLogsOfAStore(t *testing.T) {
	b, _ := oldStore(t, 3, 10, 4)
	for _, off := range []int64{40, 40 + format.BlockBytes} {
		must(t, b.disk.FlipBit(under(groupsName, "10", format.ManifestName), off, 3))
	}
	s := mustOpenAt(t, b, benchDir)
	groups, err := s.Groups()
	if err != nil || !slices.Equal(groups, []segment.GroupID{3, 4, 10}) {
		t.Fatal(groups, err)
	}
	if ok, err := s.HasLog(10); err != nil || !ok {
		t.Fatal(ok, err)
	}
	l, err := s.OpenLog(3)
	must(t, err)
	if _, err := s.OpenLog(3); !errors.Is(err, ErrOpen) {
		t.Fatalf("opened twice: %v", err)
	}
	if err := s.RemoveLog(3); !errors.Is(err, ErrOpen) {
		t.Fatalf("removed while open: %v", err)
	}
	for range 2 {
		_, err = s.OpenLog(10)
		if !format.IsCorrupt(err) {
			t.Fatal(err)
		}
		mustSay(t, err, "open group 10", under(groupsName, "10", format.ManifestName), "other groups are not affected")
	}
	must(t, l.Close())
	if l, err = s.OpenLog(3); err != nil || l.HardState() != stateOf(3) {
		t.Fatal(err)
	}
	must(t, l.Close())
	must(t, s.RemoveLog(3))
	must(t, s.RemoveLog(3))
	must(t, s.RemoveLog(99))
	if groups, err = s.Groups(); err != nil || !slices.Equal(groups, []segment.GroupID{4, 10}) {
		t.Fatal(groups, err)
	}
	if l, err = s.OpenLog(3); err != nil || l.HardState() != (HardState{}) {
		t.Fatalf("made again: %v", err)
	}
	must(t, s.Close())
	if _, err := s.OpenLog(4); !errors.Is(err, fsync.ErrClosed) {
		t.Fatalf("after Close: %v", err)
	}
}

// TestLogsOpenConcurrently opens many groups at once on real files.
func TestLogsOpenConcurrently(t *testing.T) {
	fs, dir := fsync.OS(), t.TempDir()
	root, err := fs.OpenDir(dir)
	must(t, err)
	fl := fsync.NewFlusher(fsync.Options{Root: root})
	fl.Start()
	defer func() { must(t, fl.Close()) }()
	for run := range 2 {
		s, err := OpenStore(fs, dir+"/node", Options{Flusher: fl})
		must(t, err)
		if s.Identity().CleanStop != (run == 1) {
			t.Fatalf("run %d: %+v", run, s.Identity())
		}
		var wg sync.WaitGroup
		errs := make(chan error, 64)
		for g := range segment.GroupID(64) {
			wg.Go(func() {
				l, err := s.OpenLog(g + 1)
				if err == nil && run == 1 && l.HardState() != stateOf(int(g)) {
					err = fmt.Errorf("group %d: %+v", g+1, l.HardState())
				}
				if err == nil {
					err = l.SetHardState(stateOf(int(g)))
				}
				errs <- err
			})
		}
		wg.Wait()
		for range cap(errs) {
			must(t, <-errs)
		}
		groups, err := s.Groups()
		if err != nil || len(groups) != 64 {
			t.Fatal(len(groups), err)
		}
		if _, err := OpenStore(fs, dir+"/node", Options{Flusher: fl}); !errors.Is(err, ErrInUse) {
			t.Fatal(err)
		}
		must(t, s.Close())
	}
	sum, err := VerifyStore(fs, dir+"/node", func(f Finding) { t.Errorf("%+v", f) })
	if err != nil || sum.Groups != 64 {
		t.Fatal(sum, err)
	}
	if names := strings.Join(namesIn(t, fs, dir+"/node/groups/7"), " "); names != "hardstate manifest" {
		t.Fatal(names)
	}
}

// opensAs checks that a store opens as the incarnation after id, and repairs and reports one file.
func opensAs(t *testing.T, disk *memfs.FS, id Identity, repaired string) {
	t.Helper()
	b, err := newBench(disk, disk, fsync.Files)
	must(t, err)
	var events []Event
	s := mustOpenAt(t, b, benchDir, &events)
	now := s.Identity()
	if now.Disk != id.Disk || now.Incarnation != id.Incarnation+1 || !now.Follows(id.Incarnation, id.Nonce) {
		t.Fatalf("%s: %+v after %+v", repaired, now, id)
	}
	must(t, s.Abandon())
	_, _, bad, err := format.ReadIdentity(disk, benchDir)
	if err != nil || len(bad) > 0 || len(events) != 1 || events[0].Path != under(repaired) {
		t.Fatalf("%s: %v, %v, %+v", repaired, bad, err, events)
	}
}
