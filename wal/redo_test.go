package wal

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"weida/fsync"
	"weida/fsync/faultfs"
	"weida/fsync/memfs"
	"weida/fuzz/testbed/tier"
	"weida/internal/redo"
	"weida/segment"
	"weida/wal/internal/format"
)

func warmWorld(t *testing.T) *redoWorld {
	t.Helper()
	smallSegments(t, 32<<10)
	w := newRedoWorld(seedOf(t), 0)
	must(t, w.start())
	must(t, w.warm())
	return w
}

// cut returns the disk after a power cut that keeps only what is flushed.
func (w *redoWorld) cut() *memfs.FS {
	disk := w.mem.Clone()
	disk.PowerCut(memfs.KeepNone, nil)
	return disk
}

func hasEvent(events []Event, kind string) bool {
	return slices.ContainsFunc(events, func(e Event) bool { return e.Kind == kind })
}

// wantWhole recovers a disk, which must have all confirmed entries.
func (w *redoWorld) wantWhole(t *testing.T, disk *memfs.FS) []Event {
	t.Helper()
	_, events, err := w.judge(disk, disk.BootID(), false)
	must(t, err)
	return events
}

func TestRedoConfirmsManyLogsWithOneFlush(t *testing.T) {
	w := warmWorld(t)
	before := w.fl.Stats()
	must(t, w.round())
	after := w.fl.Stats()
	if after.Syncs != before.Syncs+1 || after.WholeRounds != before.WholeRounds || after.RedoLogs != redoLogs {
		t.Errorf("before a round: %+v\nafter it: %+v", before, after)
	}
	for _, l := range w.all() {
		if l.confirmed != l.log.Last() || l.log.FlushedEnd() != l.log.End() {
			t.Errorf("%v of %v is confirmed", l.confirmed, l.log.Last())
		}
	}
	if !hasEvent(w.wantWhole(t, w.cut()), EventRedoReplayed) {
		t.Error("the replay is not reported")
	}
}

func TestLoneLogDoesNotUseTheRedoFile(t *testing.T) {
	w := warmWorld(t)
	l := w.logs[1]
	var rounds uint64
	for i := range 40 {
		must(t, errors.Join(w.append(l, 10), w.flush(l)))
		if i == 20 {
			rounds = w.fl.Stats().RedoRounds
		}
	}
	if got := w.fl.Stats().RedoRounds; got != rounds || l.confirmed != l.log.Last() {
		t.Errorf("%d further rounds of the ring; %v is confirmed", got-rounds, l.confirmed)
	}
}

func TestLogsAreWrittenBackOneByOne(t *testing.T) {
	w := warmWorld(t)
	for left := redoLogs; left > 0; {
		must(t, w.pass(500*time.Millisecond))
		s := w.fl.Stats()
		if left-s.RedoLogs > 1 || s.RedoAge > 26*time.Second {
			t.Fatalf("%d logs had records, and now %d have, for %v", left, s.RedoLogs, s.RedoAge)
		}
		left = s.RedoLogs
	}
	disk := w.cut()
	must(t, disk.Remove(redoRing))
	distrusted, _, err := w.judge(disk, disk.BootID(), true)
	must(t, err)
	for _, l := range w.all() {
		if l.log.flush.flushedEnd != l.log.End() || len(distrusted) != redoLogs {
			t.Errorf("flushed in place up to %v of %v; distrusted: %v", l.log.flush.flushedEnd, l.log.End(), distrusted)
		}
	}
}

func TestFullRingDelaysNoMark(t *testing.T) {
	w := warmWorld(t)
	for range 60 { // no time passes, so nothing is written back for its age
		must(t, w.round())
		if l := w.logs[1]; l.confirmed != l.log.Last() {
			t.Fatalf("%v of %v is confirmed", l.confirmed, l.log.Last())
		}
	}
	full := w.fl.Stats().RedoRounds
	must(t, errors.Join(w.pass(time.Second), w.pass(time.Second), w.round()))
	if got := w.fl.Stats().RedoRounds; full > 30 || got == full {
		t.Errorf("%d rounds filled the ring, and %d followed", full, got-full)
	}
	w.wantWhole(t, w.cut())
}

// TestRedoCrashEverywhere crashes before every change of the disk.
func TestRedoCrashEverywhere(t *testing.T) {
	relaxGC(t)
	smallSegments(t, 32<<10)
	w := newRedoWorld(seedOf(t), 0)
	must(t, w.start())
	w.every = 1
	must(t, errors.Join(w.warm(), w.trim(w.logs[1]), w.round(), w.restart(), w.warm(), w.failWriteBack(2), w.round()))
	must(t, w.err)
	if w.cuts < 200 || w.distrusts == 0 {
		t.Errorf("only %d power cuts, and %d distrusted logs", w.cuts, w.distrusts)
	}
}

// TestRedoRandom runs random steps. WEIDA_RUNS sets the number of runs, and WEIDA_SEED repeats one.
func TestRedoRandom(t *testing.T) {
	relaxGC(t)
	smallSegments(t, 32<<10)
	base, runs := seedOf(t), runsOf(t, 3)
	cuts, rounds := 0, uint64(0)
	for i := range runs {
		seed := base*1_000_003 + uint64(i)
		if runs == 1 {
			seed = base
		}
		w := newRedoWorld(seed, 40)
		if err := guarded(func() error { return w.run(200) }); err != nil {
			t.Errorf("WEIDA_SEED=%d WEIDA_RUNS=1: %v", seed, err)
		}
		cuts += w.cuts
		rounds += w.rounds + w.fl.Stats().RedoRounds
	}
	t.Logf("%d power cuts, %d rounds of the ring", cuts, rounds)
	if rounds < 10*uint64(runs) {
		t.Error("the ring was hardly used")
	}
}

// TestRedoNeedsEachRule switches off each rule in turn. The random steps must then fail.
func TestRedoNeedsEachRule(t *testing.T) {
	tier.Volume(t)
	relaxGC(t)
	smallSegments(t, 32<<10)
	o := &redo.Off
	for name, rule := range map[string]*bool{
		"flush": &o.Flush, "other files": &o.OtherFiles, "retire": &o.Retire, "keep": &o.Keep, "listed": &o.Listed,
		"replay": &o.Replay, "guard": &o.Guard, "distrust": &o.Distrust, "snapshot": &o.Snapshot,
	} {
		*rule = true
		var err error
		seed := uint64(0)
		for ; err == nil && seed < 60; seed++ {
			err = guarded(func() error { return newRedoWorld(seed, 20).run(200) })
		}
		*rule = false
		t.Logf("%s: seed %d: %.150v", name, seed, err)
		if err == nil {
			t.Errorf("nothing fails without the rule %q", name)
		}
	}
}

// The last block has no later one that could show its damage.
func TestFlippedBitInTheRingIsCorrectedAndReported(t *testing.T) {
	w := warmWorld(t)
	ring, err := w.cut().Bytes(redoRing)
	must(t, err)
	needed := 0
	for block := int64(1); !format.AllZero(ring[block*redo.BlockBytes:][:redo.BlockBytes]); block++ {
		for _, at := range []int64{0, 9, 14, 25, 33, 41, 50, 76, 200, redo.BlockBytes - 1} {
			disk := w.cut()
			must(t, disk.FlipBit(redoRing, block*redo.BlockBytes+at, uint(at%8)))
			if !hasEvent(w.wantWhole(t, disk), EventCopyRepaired) {
				t.Errorf("the flip of byte %d in block %d is not reported", at, block)
			}
		}
		needed++
	}
	for _, at := range []int64{100, smallRing - 1} { // the first block has no records, and the last was never written
		disk := w.cut()
		must(t, disk.FlipBit(redoRing, at, 3))
		if !hasEvent(w.wantWhole(t, disk), EventCopyRepaired) {
			t.Errorf("the flip of byte %d is not reported", at)
		}
	}
	if needed < 2 {
		t.Errorf("only %d blocks have records", needed)
	}
}

// Group 6 has been idle for minutes, so it cannot depend on the ring.
func TestDamagedRingDistrustsOnlyItsUsers(t *testing.T) {
	w := warmWorld(t)
	idle := w.logs[6]
	delete(w.logs, 6)
	old, err := w.mem.Bytes(redoRing)
	must(t, err)
	for range 20 {
		must(t, errors.Join(w.round(), w.pass(5*time.Second)))
	}
	must(t, errors.Join(w.round(), w.round()))
	w.logs[6] = idle
	zero := func(p []byte) { clear(p) }
	for name, damage := range map[string]func(*memfs.FS) error{
		"missing":   func(d *memfs.FS) error { return d.Remove(redoRing) },
		"zeroed":    func(d *memfs.FS) error { return d.Corrupt(redoRing, 0, smallRing, zero) },
		"shortened": func(d *memfs.FS) error { return d.Truncate(redoRing, smallRing-redo.BlockBytes) },
		"outdated":  func(d *memfs.FS) error { return d.Corrupt(redoRing, 0, smallRing, func(p []byte) { copy(p, old) }) },
		"with a hole": func(d *memfs.FS) error {
			id := w.store.Identity()
			content, _, err := scanFile(d, redoRing, redoSeed(&id))
			at := int64(content.Next-2) * redo.BlockBytes % smallRing
			return errors.Join(err, d.Corrupt(redoRing, at, 512, zero))
		},
	} {
		disk := w.cut()
		must(t, damage(disk))
		sum, err := VerifyStore(disk, redoData, func(Finding) {})
		must(t, err)
		distrusted, events, err := w.judge(disk, disk.BootID(), true)
		if err != nil || !slices.Equal(distrusted, []segment.GroupID{1, 2, 3, 4, 5}) ||
			!hasEvent(events, EventRedoDamaged) || sum.Damaged != 1 {
			t.Errorf("%s: distrusted %v, verified %+v, error %v", name, distrusted, sum, err)
		}
	}
	disk := w.cut()
	must(t, disk.FlipBit(redoList, 24, 0))
	if !hasEvent(w.wantWhole(t, disk), EventCopyRepaired) {
		t.Error("the damaged list is not reported")
	}
	disk = w.cut()
	empty := redo.Logs{Incarnation: w.store.Identity().Incarnation}
	must(t, fsync.WriteFileAtomic(disk, redoData+"/redo", redo.LogsName, empty.Encode()))
	w.wantWhole(t, disk)
}

func TestRecordsOutlastAFailedWriteBack(t *testing.T) {
	w := warmWorld(t)
	l := w.logs[3]
	must(t, w.mem.FailWriteback(l.log.segPath(l.log.End().Segment)))
	must(t, errors.Join(w.pass(30*time.Second), w.pass(2*time.Second)))
	if l.log.failure() == nil {
		t.Fatal("the log is not poisoned")
	}
	delete(w.logs, 3)
	before := w.fl.Stats().RedoRounds
	for range 60 {
		must(t, errors.Join(w.round(), w.pass(time.Second)))
	}
	w.logs[3] = l
	if got := w.fl.Stats().RedoRounds - before; got < 50 {
		t.Errorf("the ring has confirmed only %d of 60 rounds", got)
	}
	w.wantWhole(t, w.cut())

	// The replay fails too, and the next one succeeds.
	disk := w.cut()
	must(t, disk.FailWriteback(l.log.segPath(l.log.End().Segment)))
	var events []Event
	s, err := w.openStore(disk, disk.BootID(), 0, &events)
	must(t, err)
	if !hasEvent(events, EventRedoKept) || !s.Identity().Redo {
		t.Errorf("the start reports %+v", events)
	}
	disk.PowerCut(memfs.KeepNone, nil)
	w.wantWhole(t, disk)
}

// Each call that concerns redo/ fails in turn. The marks go on, and nothing confirmed is lost.
func TestFaultInTheRedoFiles(t *testing.T) {
	smallSegments(t, 32<<10)
	for _, cause := range []error{fsync.ErrDiskFull, errors.New("input/output error")} {
		for _, op := range []faultfs.Op{faultfs.OpWrite, faultfs.OpSync, faultfs.OpAllocate} {
			for nth := 1; nth < 9; nth++ {
				for _, path := range []string{redoRing, redoList + ".tmp"} {
					w := newRedoWorld(1, 0)
					fault := faultfs.New(w.mem)
					w.fs = fault
					fault.Fail(faultfs.Match{Op: op, Path: path}, nth, 1, cause)
					if err := w.start(); err != nil && (nth > 1 || path == redoRing) {
						t.Fatalf("%v %d of %s: %v", op, nth, path, err)
					} else if err != nil {
						must(t, w.start())
					}
					must(t, errors.Join(w.warm(), w.pass(40*time.Second), w.warm()))
					if l := w.logs[1]; l.confirmed != l.log.Last() {
						t.Errorf("%v %d of %s: %v of %v is confirmed", op, nth, path, l.confirmed, l.log.Last())
					}
					w.wantWhole(t, w.cut())
				}
			}
		}
	}
}

// Builds before format 4 refuse an incarnation of that version, and know no redo/.
func TestCleanStopLeavesFormat3(t *testing.T) {
	w := warmWorld(t)
	version := func(disk *memfs.FS, name string) byte {
		b, err := disk.Bytes(redoData + "/" + name)
		must(t, err)
		return b[4]
	}
	wantOld := func(disk *memfs.FS) {
		t.Helper()
		_, err := disk.List(redoData + "/redo")
		if !format.IsAbsent(err) || version(disk, "incarnation") != 1 || version(disk, "spare") != 1 {
			t.Errorf("the directory has %v", disk.Files())
		}
	}
	crashed := w.cut()
	if version(crashed, "incarnation") != segment.VersionRedo || version(crashed, "spare") != segment.VersionRedo {
		t.Error("an older build would open the directory")
	}
	must(t, crashed.Remove(redoData+"/incarnation"))
	_, err := w.openStore(crashed, crashed.BootID(), 0, new([]Event))
	must(t, err)
	wantOld(crashed)
	crashed.Kill()
	w.wantWhole(t, crashed)
	must(t, w.store.Close())
	wantOld(w.cut())
}

func TestOfflineReadersSeeTheRecords(t *testing.T) {
	w := warmWorld(t)
	disk := w.cut()
	in, err := InspectStore(disk, redoData)
	must(t, err)
	for g, l := range w.logs {
		o := Options{Flusher: fsync.NewFlusher(fsync.Options{Strategy: fsync.Files}), FirstBytes: 16 << 10}
		must(t, in.ViewLog(disk, g, o, func(log *Log) error {
			checkEntries(t, log)
			if log.Last() != l.confirmed {
				t.Errorf("the view ends at %v, and %v is confirmed", log.Last(), l.confirmed)
			}
			return nil
		}))
		if st, err := StatGroup(disk, redoData, g); err != nil || st.Last != l.confirmed.Index {
			t.Errorf("%v is confirmed, and the statistics are %+v, %v", l.confirmed, st, err)
		}
		entries := 0
		must(t, DumpGroup(disk, redoData, g, func(line DumpLine) error {
			if strings.HasPrefix(line.Kind, "entry") {
				entries++
			}
			return nil
		}))
		if entries != int(l.confirmed.Index) {
			t.Errorf("the dump has %d entries, and %v is confirmed", entries, l.confirmed)
		}
	}
	_, err = VerifyStore(disk, redoData, func(f Finding) { t.Errorf("%+v", f) })
	must(t, err)
}

func TestStepsEndAfterTheNodeHasFailed(t *testing.T) {
	w := warmWorld(t)
	must(t, w.append(w.logs[1], 10))
	w.logs[1].log.RequestFlush()
	w.fl.Fail(errors.New("a test"))
	for range 3 {
		w.fl.Step()
	}
	if w.fl.Step() || w.logs[1].log.FlushEnded() {
		t.Error("the rounds go on")
	}
}

// The owner waits for no flush, so only the store can wake it. No kept file can be written.
func TestReplacedLogFreesTheRing(t *testing.T) {
	smallSegments(t, 32<<10)
	w := newRedoWorld(1, 0)
	fault := faultfs.New(w.mem)
	w.fs = fault
	must(t, errors.Join(w.start(), w.warm()))
	fault.Fail(faultfs.Match{Op: faultfs.OpWrite, Path: redoData + "/redo/3.kept.tmp"}, 1, 100, fsync.ErrDiskFull)
	log, woken := w.logs[3].log, false
	InBackground(log, w.fl.NewWriter(), func() { woken = true })
	delete(w.logs, 3)
	must(t, w.mem.FailWriteback(log.segPath(log.End().Segment)))
	must(t, errors.Join(w.pass(30*time.Second), w.pass(time.Second)))
	if !woken || log.Close() == nil || w.fl.Stats().RedoLogs != 1 {
		t.Errorf("woken: %v; %+v", woken, w.fl.Stats())
	}
	if _, err := w.store.OpenLog(3); !errors.Is(err, fsync.ErrDiskFull) {
		t.Errorf("the log opens without its records: %v", err)
	}
	must(t, errors.Join(w.store.SetAside(Aside{3, 1}), w.openLog(3), w.pass(time.Second)))
	if s := w.fl.Stats(); s.RedoLogs != 0 {
		t.Errorf("%+v", s)
	}
}

func TestUnusableHardStateAfterALostRingStopsOnlyItsLog(t *testing.T) {
	w := warmWorld(t)
	disk := w.cut()
	must(t, errors.Join(disk.Remove(redoRing), disk.FailWriteback(redoData+"/groups/2/hardstate")))
	var events []Event
	_, err := w.openStore(disk, disk.BootID(), 0, &events)
	must(t, err)
	disk.PowerCut(memfs.KeepNone, nil)
	distrusted, _, err := w.judge(disk, disk.BootID(), true)
	if err != nil || len(distrusted) != redoLogs || !hasEvent(events, EventRedoKept) {
		t.Errorf("distrusted %v, %v; events %+v", distrusted, err, events)
	}
}

func TestForeignFilesCalledRedoAreKept(t *testing.T) {
	w := warmWorld(t)
	must(t, fsync.WriteFileAtomic(w.mem, redoData+"/redo", "notes", []byte("mine")))
	must(t, w.store.Close())
	must(t, fsync.WriteFileAtomic(w.mem, redoData, "redo", []byte("mine")))
	w.bytes = 0
	must(t, w.start())
	if list, err := w.mem.List(redoData + "/quarantine"); len(list) != 2 {
		t.Errorf("the quarantine has %v, %v", list, err)
	}
}

// The kept file is damaged, so the log opens without records that the ring still has.
func TestOldRecordsLandOnNoLaterBytes(t *testing.T) {
	w := warmWorld(t)
	l := w.logs[3]
	path := l.log.segPath(l.log.End().Segment)
	must(t, w.mem.FailWriteback(path))
	if l.log.Close() == nil {
		t.Fatal("the failed write-back is not noticed")
	}
	must(t, errors.Join(w.mem.Evict(path), w.store.redo.Keep(3), w.mem.Truncate(redoData+"/redo/3.kept", 0)))
	log, err := w.store.OpenLog(3)
	must(t, err)
	if !log.Recovered().MayHaveLost || log.Last().Index >= l.confirmed.Index {
		t.Fatalf("%v was confirmed, and the log recovers %+v", l.confirmed, log.Recovered())
	}
	*l = redoLog{process: &process{fl: w.fl, log: log}, term: 2, confirmed: log.Last()}
	must(t, errors.Join(log.SetHardState(HardState{Term: 2}), w.append(l, 5000), w.flush(l)))
	w.wantWhole(t, w.cut())
}

// The copy has the same segment and salt, but lacks batches that were flushed in place before the records.
func TestLogThatIsPutBackTakesNoLaterRecords(t *testing.T) {
	w := warmWorld(t)
	must(t, w.restart())
	old, dir := w.cut(), redoData+"/groups/2"
	confirmed := w.logs[2].confirmed
	must(t, w.warm())
	for _, kind := range []crashKind{killed, powerNone} {
		disk := w.mem.Clone()
		kind.crash(disk, w.rng)
		list, err := old.List(dir)
		must(t, err)
		for _, e := range list {
			data, err := old.Bytes(dir + "/" + e.Name)
			must(t, errors.Join(err, fsync.WriteFileAtomic(disk, dir, e.Name, data)))
		}
		var events []Event
		s, err := w.openStore(disk, disk.BootID(), 0, &events)
		must(t, err)
		log, err := s.OpenLog(2)
		must(t, err)
		if log.Last() != confirmed || !log.Recovered().MayHaveLost || !hasEvent(events, EventRedoDamaged) {
			t.Errorf("%v: the copy ends at %v, and the log recovers %+v", kind, confirmed, log.Recovered())
		}
	}
}

func TestRingLeavesRoomForMessages(t *testing.T) {
	w := newRedoWorld(1, 0)
	w.mem.SetCapacity(3 * smallRing)
	var events []Event
	s, err := w.openStore(w.mem, w.mem.BootID(), smallRing, &events)
	must(t, err)
	if s.redo != nil || !hasEvent(events, EventNoRedo) {
		t.Errorf("the start reports %+v", events)
	}
}

func TestLinkCalledRedoIsLeftAlone(t *testing.T) {
	data, other := filepath.Join(t.TempDir(), "data"), t.TempDir()
	link, notes := filepath.Join(data, "redo"), filepath.Join(other, "notes")
	must(t, errors.Join(InitStore(fsync.OS(), data, nil), os.Symlink(other, link), os.WriteFile(notes, nil, 0o600)))
	var events []Event
	s, err := OpenStore(fsync.OS(), data, Options{
		Flusher: fsync.NewFlusher(fsync.Options{Strategy: fsync.Files}), RedoBytes: smallRing,
		Event: func(e Event) { events = append(events, e) },
	})
	must(t, err)
	must(t, s.Close())
	if list, err := os.ReadDir(link); err != nil || len(list) != 1 || !hasEvent(events, EventNoRedo) {
		t.Errorf("the link leads to %v, %v; the start reports %+v", list, err, events)
	}
}
