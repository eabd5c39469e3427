package wal

import (
	"errors"
	"syscall"
	"testing"

	"weida/fsync"
	"weida/fsync/faultfs"
	"weida/fsync/memfs"
	"weida/segment"
	"weida/wal/internal/format"
)

var flagged = HardState{Term: 1, Unflushed: true}

// openWatched opens the log with a watermark file.
func openWatched(t *testing.T, disk *memfs.FS) *process {
	t.Helper()
	return mustProcess(t, disk, processOptions{memory: disk.Memory(), seed: uint64(disk.Used())})
}

func hasWatermarkFile(t *testing.T, disk *memfs.FS, s *Store) bool {
	t.Helper()
	_, err := disk.Clone().Memory().Open(fsync.RegionKey{Dir: s.Dir(), Disk: s.Identity().Disk})
	if !format.IsAbsent(err) {
		must(t, err)
	}
	return err == nil
}

// TestPoisonEndsTrust poisons a log without losing an entry, so that only the revoked slot can tell.
func TestPoisonEndsTrust(t *testing.T) {
	provesRule(t, &off.watermarkRevoke, func() error {
		disk := memfs.New()
		fs := faultfs.New(disk)
		p, err := openProcess(fs, processOptions{boot: disk.BootID(), memory: disk.Memory(), strategy: fsync.Files})
		must(t, err)
		must(t, p.log.SetHardState(flagged))
		must(t, p.append(numbered(1, 100)))
		fs.Fail(segmentWrites, 1, 1, syscall.EIO)
		if err := p.append(numbered(2, 100)); !errors.Is(err, fsync.ErrPoisoned) {
			t.Fatalf("the append ended with %v", err)
		}
		disk.Kill()
		if !openWatched(t, disk).log.Recovered().MayHaveLost {
			return errors.New("the log is trusted")
		}
		return nil
	})
}

// TestUnnoticedWriteBackFailure kills the process before it learns that the kernel has dropped its writes. The page
// cache still shows them.
func TestUnnoticedWriteBackFailure(t *testing.T) {
	disk := memfs.New()
	p := openWatched(t, disk)
	must(t, p.log.SetHardState(flagged))
	must(t, p.append(numbered(1, 100)))
	must(t, disk.FailWriteback(p.log.segPath(1)))
	f, err := disk.Open(p.log.segPath(1), fsync.ReadOnly)
	must(t, err)
	root, err := disk.OpenDir("/")
	must(t, err)
	if f.Sync() == nil || root.SyncFS() == nil { // another program takes the reports of the error
		t.Fatal("the write-back did not fail")
	}
	disk.Kill()
	if got := openWatched(t, disk).log.Recovered(); !got.MayHaveLost || got.Last.Index != 0 {
		t.Errorf("%+v", got)
	}
}

// TestWatermarkFollowsBackgroundWrites checks that the slot says neither more nor less than Written.
func TestWatermarkFollowsBackgroundWrites(t *testing.T) {
	disk := memfs.New()
	p := openWatched(t, disk)
	must(t, p.append(numbered(1, 100)))
	must(t, p.flush())
	writer := p.fl.NewWriter()
	InBackground(p.log, writer, func() {})
	expect := func(o outage, last segment.Index, lost bool) {
		t.Helper()
		image := disk.Clone()
		o.strike(&world{}, image)
		if got := openWatched(t, image).log.Recovered(); got.Last.Index != last || got.MayHaveLost != lost {
			t.Fatalf("%+v: %+v, want entry %d and %v", o, got, last, lost)
		}
	}
	write := func() {
		writer.Step()
		must(t, p.log.Advance())
	}
	kill, cut := outages[0], outages[2]

	job := p.log.HardStateJob(flagged)
	must(t, job.Run())
	must(t, p.append(numbered(2, 100)))
	write() // the entry is written while the job is pending
	expect(cut, 1, true)
	expect(kill, 2, false)

	must(t, p.flush())
	must(t, p.append(numbered(3, 100)))
	expect(kill, 2, false)
	expect(cut, 2, false)
	write()
	expect(kill, 3, false)
	expect(cut, 2, true)
}

func TestWatermarkFileLifetime(t *testing.T) {
	disk := memfs.New()
	p := openWatched(t, disk)
	must(t, p.append(numbered(1, 100)))
	if hasWatermarkFile(t, disk, p.store) {
		t.Error("the file exists before any flag is set")
	}
	must(t, p.log.SetHardState(flagged))
	disk.Kill()

	// An incarnation that stops cleanly before it opens the log must keep the proof.
	root, err := disk.OpenDir("/")
	must(t, err)
	s, err := OpenStore(disk, p.store.Dir(), Options{Flusher: newStepped(root), Watermarks: disk.Memory()})
	must(t, err)
	must(t, s.Close())
	if p = openWatched(t, disk); p.log.Recovered().MayHaveLost {
		t.Error("the log is not trusted")
	}
	must(t, p.log.SetHardState(flagged))
	must(t, p.store.Close())
	if hasWatermarkFile(t, disk, p.store) {
		t.Error("the file exists after a clean stop")
	}
}

// TestWatermarksUnavailable checks that a log works without its slot, is then not trusted, and gets one later.
func TestWatermarksUnavailable(t *testing.T) {
	disk := memfs.New()
	fs := faultfs.New(disk)
	fs.Count(faultfs.OpMemory)
	p := mustProcess(t, disk, processOptions{memory: fs.Memory(disk.Memory())})
	for _, failing := range []int{1, 2, 0} { // the creation, its first page, nothing
		if failing > 0 {
			fs.Fail(faultfs.Match{}, failing, 1, syscall.ENOSPC)
		}
		must(t, p.log.SetHardState(flagged))
		image := disk.Clone()
		image.Kill()
		if lost := openWatched(t, image).log.Recovered().MayHaveLost; lost != (failing > 0) {
			t.Errorf("call %d fails: MayHaveLost is %v", failing, lost)
		}
		must(t, p.log.SetHardState(HardState{Term: 1}))
	}
	if len(p.events) != 1 || p.events[0].Kind != EventNoWatermark {
		t.Errorf("events: %+v", p.events)
	}
}

func TestInspectionShowsTheFlag(t *testing.T) {
	disk := memfs.New()
	p := openWatched(t, disk)
	must(t, p.log.SetHardState(flagged))
	st, err := StatGroup(disk, p.store.Dir(), testGroup)
	must(t, err)
	copies := 0
	must(t, DumpGroup(disk, p.store.Dir(), testGroup, func(l DumpLine) error {
		for _, f := range l.Fields {
			if f.Name == "unflushed" {
				copies++
			}
		}
		return nil
	}))
	if st.HardState != flagged || copies != 2 {
		t.Errorf("%+v; %d copies have the flag", st.HardState, copies)
	}
}

func TestWatermarkSlots(t *testing.T) {
	const groups = 10_000
	disk := memfs.New()
	o := Options{Watermarks: disk.Memory()}.withDefaults()
	at := func(g segment.GroupID) segment.Position {
		return segment.Position{Segment: segment.Number(g), Pos: int64(g) * 8}
	}
	f := openWatermarks(&o, "/data", &Identity{})
	for g := segment.GroupID(1); g <= 2*groups; g++ {
		f.claim(g, segment.Position{}).record(at(g))
		if g%2 == 0 {
			f.release(g)
		}
	}
	f.claim(1, segment.Position{Segment: 1 << 32})
	if size := f.region.Len() * 8; size > 64*groups+8192 {
		t.Errorf("the file has %d bytes", size)
	}
	disk.Kill()
	f = openWatermarks(&o, "/data", &Identity{})
	for g := segment.GroupID(1); g <= 2*groups; g++ {
		if p, ok := f.written(g); ok != (g%2 == 1 && g > 1) || ok && p != at(g) {
			t.Fatalf("group %d: %v, %v", g, p, ok)
		}
	}
}
