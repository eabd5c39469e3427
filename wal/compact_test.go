package wal

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"weida/fsync"
	"weida/fsync/memfs"
	"weida/fuzz/testbed/tier"
	"weida/segment"
	"weida/wal/internal/format"
	"weida/wal/internal/index"
)

// testQueue is a queue over one log. Most of its messages are settled at once, and some stay live.
type testQueue struct {
	*process
	t     testing.TB
	o     processOptions
	disk  *memfs.FS
	next  segment.Index
	live  map[segment.BodyRef]int // length of each body that stays
	taken segment.Index           // of the newest snapshot
}

func newTestQueue(t testing.TB, segBytes int64) *testQueue {
	t.Helper()
	smallSegments(t, segBytes)
	s := &testQueue{t: t, disk: memfs.New(), o: processOptions{seed: 1, segBytes: segBytes}, next: 1}
	s.live = map[segment.BodyRef]int{}
	s.open()
	return s
}

// open opens the log and restores what the snapshot holds, as an owner does.
func (s *testQueue) open() {
	s.t.Helper()
	s.o.seed++
	s.process = mustProcess(s.t, s.disk, s.o)
	for ref := range s.live {
		if !s.log.Retain(ref) {
			s.t.Fatalf("live body %v is not here after opening", ref)
		}
	}
	s.log.Trim()
}

// take appends n messages of size bytes. Every stay-th one remains live; none does if stay is 0.
func (s *testQueue) take(n, size, stay int) {
	s.t.Helper()
	for i := range n {
		must(s.t, s.append(oneEntry(s.next, 1, uint64(s.next), size)))
		if stay > 0 && i%stay == 0 {
			ref := segment.BodyRef{Term: 1, Seq: uint64(s.next)}
			s.log.Retain(ref)
			s.live[ref] = size
		}
		s.next++
	}
	must(s.t, s.flush())
}

// settle takes a snapshot of everything, trims and runs all jobs.
func (s *testQueue) settle() {
	s.t.Helper()
	must(s.t, s.jobs())
	m := s.log.Flushed()
	if m.Index > s.taken {
		w, err := s.log.NewSnapshot(m)
		must(s.t, err)
		must(s.t, w.Commit())
		must(s.t, s.log.Advance())
		s.taken = m.Index
	}
	s.log.Trim()
	must(s.t, s.jobs())
}

// release settles a body that stayed.
func (s *testQueue) release(ref segment.BodyRef) {
	s.log.Release(ref)
	delete(s.live, ref)
}

// check reads every body that stays.
func (s *testQueue) check() {
	s.t.Helper()
	if got := s.log.Stats().LiveBodies; got != int64(len(s.live)) {
		s.t.Errorf("%d live bodies, want %d", got, len(s.live))
	}
	for ref, size := range s.live {
		if got := readAll(s.t, s.log, commitOf(ref, size, false)); !bytes.Equal(got, payload(ref, size)) {
			s.t.Fatalf("body %v is another", ref)
		}
	}
}

func (s *testQueue) crash() {
	s.t.Helper()
	s.disk.PowerCut(memfs.KeepNone, nil)
	s.open()
}

// One old live message, followed by many settled ones, keeps only a few segments on disk and survives a power cut.
// WEIDA_RUNS sets the thousands of messages.
func TestCompactOneOldMessage(t *testing.T) {
	const segBytes = 32 << 10
	s := newTestQueue(t, segBytes)
	s.take(1, 256, 1)
	var most int64
	for range runsOf(t, 20) {
		for range 10 {
			s.take(100, 256, 0)
			s.settle()
			most = max(most, s.log.Stats().PhysicalBytes)
		}
		s.check()
	}
	if !s.event(EventCompacted) {
		t.Fatal("nothing was compacted")
	}
	if limit := int64(6 * segBytes); most > limit {
		t.Errorf("the group took %d bytes, want at most %d", most, limit)
	}
	t.Logf("%d messages: at most %d bytes on the disk, %d segments made", s.next-1, most, s.log.manifest.current.Next-1)
	s.crash()
	s.check()
	ref := segment.BodyRef{Term: 1, Seq: 1}
	s.release(ref)
	s.take(500, 256, 0)
	s.settle()
	if _, err := s.log.OpenRef(ref); !errors.Is(err, ErrAbsent) {
		t.Errorf("a settled body that was copied: %v", err)
	}
	must(t, s.store.Close())
}

// Wherever the live bodies are, what a snapshot covers takes at most four times its live bytes, and each copied byte
// frees three. A threshold per segment would miss the case of a fully live first segment followed by dead ones.
func TestCompactBounds(t *testing.T) {
	const segBytes = 16 << 10
	for name, stays := range map[string][]int{
		"one in forty":       {40, 40, 40, 40},
		"first all, no more": {1, 0, 0, 0, 0, 0, 0, 0},
		"none, then all":     {0, 0, 1},
		"by turns":           {1, 0, 1, 0, 0, 0, 0, 2, 0, 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			s := newTestQueue(t, segBytes)
			for _, stay := range stays {
				s.take(80, 256, stay)
			}
			s.settle()
			s.check()
			var live, total int64
			for i, g := range s.log.segs.list {
				if !s.log.compactor.covered(g) {
					break
				}
				total += g.end + g.footer.Size
				live += g.live * segment.SizeOf(16+256)
				if total > compactShare*live {
					t.Errorf("%d segments take %d bytes, of which %d are live", i+1, total, live)
				}
			}
			s.crash()
			s.check()
			for ref := range s.live {
				s.release(ref)
			}
			s.take(1, 256, 0)
			s.settle()
			if n := s.log.Stats().Segments; n > 4 {
				t.Errorf("%d segments are left when all is settled", n)
			}
			must(t, s.store.Close())
		})
	}
}

// TestCompactDamage damages a live body before compaction. It is not copied, its segment stays, and reading it reports
// the damage. The segment's other live bodies stay readable.
func TestCompactDamage(t *testing.T) {
	if err := compactDamaged(t); err != nil {
		t.Fatal(err)
	}
	off.copyVerify = true
	defer func() { off.copyVerify = false }()
	if compactDamaged(t) == nil {
		t.Fatal("a damaged body was copied unverified and nobody noticed")
	}
}

func compactDamaged(t *testing.T) error {
	s := newTestQueue(t, 16<<10)
	s.take(41, 256, 20)
	s.take(200, 256, 0)
	must(t, s.jobs())
	ref := segment.BodyRef{Term: 1, Seq: 21}
	row := s.place(ref)
	must(t, s.disk.FlipBit(s.log.segPath(s.log.segs.list[0].file.Segment), row.Pos+segment.HeaderSize+100, 1))
	s.settle()
	_, err := s.log.OpenRef(ref)
	if !format.IsCorrupt(err) {
		return errors.Join(errors.New("a damaged body is not called corrupt"), err)
	}
	if n := s.log.segs.list[0].file.Segment; n != 1 || !s.event(EventPinned) {
		t.Errorf("the log begins with segment %d: %+v", n, s.events)
	}
	s.release(ref)
	s.take(1, 256, 0)
	s.settle()
	if n := s.log.segs.list[0].file.Segment; n == 1 {
		t.Error("the segment stays although the damaged body was settled")
	}
	s.check()
	must(t, s.store.Close())
	return nil
}

// place finds the record of a body in the sealed segment that holds it.
func (s *testQueue) place(ref segment.BodyRef) segment.Row {
	s.t.Helper()
	s.log.segs.mu.Lock()
	g, err := s.log.bodies.holderLocked(ref)
	s.log.segs.mu.Unlock()
	must(s.t, err)
	h, err := s.log.segs.acquire(g)
	must(s.t, err)
	defer s.log.segs.release(h)
	row, ok, err := segment.FindBody(h.f, g.footer, ref)
	must(s.t, err)
	if !ok {
		s.t.Fatalf("body %v is not in segment %d", ref, g.file.Segment)
	}
	return row
}

// TestCompactCrashEverywhere crashes a compaction in every way, before every call that changes the disk and in the
// middle of every write. It also crashes some of the recoveries (the tier soak: all). The compaction runs within the
// crash suite's script, whose model knows which bodies must survive (rabbitmq-server 13390).
func TestCompactCrashEverywhere(t *testing.T) {
	tier.Search(t)
	relaxGC(t)
	smallSegments(t, 16<<10)
	for name, strategy := range strategies {
		t.Run(name, func(t *testing.T) {
			seed := seedOf(t)
			w := newWorld(memfs.New(), processOptions{seed: seed, strategy: strategy, segBytes: 16 << 10})
			s := &suite{w: w, rng: newRand(seed + 1), fail: func(err error) { t.Error(err) }}
			s.second, s.skip = min(25, secondCrash()), tier.Size(t, 6, 0)
			tap := &tapFS{inner: w.mem}
			w.fs = tap
			must(t, runScript(w, "aba"+strings.Repeat("a", 50)+"bafcVal"+strings.Repeat("a", 30)+"Rfcs"))
			segs := len(w.log.segs.list)
			tap.tap = func(op string, mids []mid) {
				s.fork(op, mids)
				s.stop = t.Failed()
			}
			must(t, w.step('T'))
			tap.tap = nil
			s.fork("the end", nil)
			if !w.event(EventCompacted) || len(w.log.segs.list) >= segs || len(w.held) == 0 || s.forks < 15 {
				t.Fatalf("%d forks, %d of %d segments left, %d live bodies: %+v",
					s.forks, len(w.log.segs.list), segs, len(w.held), w.events)
			}
			t.Logf("seed %d: %d live bodies, %d forks, %d recoveries", seed, len(w.held), s.forks, s.opens)
		})
	}
}

// Compaction also copies a body that no entry names yet, so that its entry can still be appended.
func TestCompactCopiesUnnamedBody(t *testing.T) {
	s := newTestQueue(t, 16<<10)
	c := commitOf(segment.BodyRef{Term: 2, Seq: 1}, 200, false)
	must(t, s.append(&Append{Bodies: []Body{{c.Ref, payload(c.Ref, 200)}}}))
	for range 3 {
		s.take(150, 256, 0)
		s.settle()
	}
	if n := s.log.Stats().Segments; n > 3 || !s.event(EventCompacted) {
		t.Fatalf("%d segments: %+v", n, s.events)
	}
	data := segment.AppendData(nil, []segment.Commit{c}, nil)
	must(t, s.append(&Append{Entries: []segment.Entry{{Index: s.next, Term: 2, Data: data}}}))
	s.next++
	s.log.Retain(c.Ref)
	s.live[c.Ref] = 200
	must(t, s.flush())
	s.settle()
	s.crash()
	s.check()
	must(t, s.store.Close())
}

// Copies do not use up reserved space.
func TestCompactKeepsReservation(t *testing.T) {
	s := newTestQueue(t, 512<<10)
	s.take(2, 60_000, 1)
	s.take(40, 60_000, 0)
	must(t, s.jobs())
	w, err := s.log.NewSnapshot(s.log.Flushed())
	must(t, err)
	must(t, w.Commit())
	s.log.Trim()
	var j *Job
	for j = s.log.Job(); j.Kind != JobCompact; j = s.log.Job() {
		must(t, j.Run())
		must(t, s.log.Advance())
	}
	must(t, j.Run())
	a := oneEntry(s.next, 1, uint64(s.next), 50_000)
	for err = s.log.Reserve(a.Size()); errors.Is(err, ErrNotReady); err = s.log.Reserve(a.Size()) {
		must(t, s.jobs())
	}
	must(t, err)
	s.disk.SetCapacity(s.disk.Used())
	must(t, s.log.Advance())
	must(t, s.log.Append(a))
	s.disk.SetCapacity(0)
	s.next++
	s.log.Trim()
	s.settle()
	s.check()
	if !s.event(EventCompacted) {
		t.Error("nothing was compacted when space was free again")
	}
	must(t, s.store.Close())
}

// TestCompactThenOlderSnapshot damages the newest snapshot after a compaction. Recovery uses the older one, and replays
// an entry whose body is stored only after that entry.
func TestCompactThenOlderSnapshot(t *testing.T) {
	s := newTestQueue(t, 16<<10)
	c := commitOf(segment.BodyRef{Term: 1, Seq: 7000}, 200, false)
	must(t, s.append(&Append{Bodies: []Body{{c.Ref, payload(c.Ref, 200)}}}))
	s.take(70, 256, 0) // the body is in the first segment, the entry in the third
	must(t, s.jobs())
	older := s.log.Flushed()
	w, err := s.log.NewSnapshot(older)
	must(t, err)
	must(t, w.Commit())
	data := segment.AppendData(nil, []segment.Commit{c}, nil)
	must(t, s.append(&Append{Entries: []segment.Entry{{Index: s.next, Term: 1, Data: data}}}))
	s.next++
	s.log.Retain(c.Ref)
	s.live[c.Ref] = 200
	must(t, s.flush())
	s.settle()
	if first := s.log.segs.list[0].file.Segment; first == 1 || s.log.manifest.current.Dropped.Upto.Index > older.Index {
		t.Fatalf("the log begins with segment %d, dropped up to %+v", first, s.log.manifest.current.Dropped.Upto)
	}
	must(t, s.disk.FlipBit(s.log.dir+"/"+format.SnapshotName(s.taken), 100, 1))
	s.crash()
	if got := s.log.Recovered().Snapshot; got != older {
		t.Fatalf("snapshot %+v, want %+v", got, older)
	}
	s.check()
	must(t, s.store.Close())
}

// On a full disk the compaction stops, the log stays usable and offers no more jobs, and the next trim starts it again.
func TestCompactDiskFull(t *testing.T) {
	s := newTestQueue(t, 16<<10)
	s.take(1, 12_000, 1)
	s.take(200, 256, 0)
	must(t, s.jobs())
	for s.log.segs.cur.end < 5000 || s.log.segs.cur.end > 7000 || len(s.log.segs.ready) > 0 {
		s.take(1, 256, 0) // until the copy needs a next segment that does not exist yet
		must(t, s.jobs())
	}
	w, err := s.log.NewSnapshot(s.log.Flushed())
	must(t, err)
	must(t, w.Commit())
	must(t, s.log.Advance())
	s.taken = s.log.Flushed().Index
	s.log.Trim()
	s.disk.SetCapacity(s.disk.Used())
	failed := 0
	for range 100 {
		j := s.log.Job()
		if j == nil {
			break
		}
		if err := j.Run(); errors.Is(err, fsync.ErrDiskFull) {
			failed++
		} else {
			must(t, err)
		}
		must(t, s.log.Advance())
	}
	if j := s.log.Job(); j != nil || failed == 0 || !s.event(EventDiskFull) {
		t.Fatalf("still wants a job (%v) after %d that failed: %+v", j, failed, s.events)
	}
	s.check()
	s.disk.SetCapacity(0)
	s.settle()
	if n := s.log.Stats().Segments; n > 3 {
		t.Errorf("%d segments when space is free again", n)
	}
	s.crash()
	s.check()
	must(t, s.store.Close())
}

// rollEarly does what an owner does before it takes a snapshot to return space.
func (w *world) rollEarly() error {
	if err := w.log.VoidReplaced(); err != nil {
		if err := w.jobs(); err != nil {
			return err
		}
	}
	w.log.Roll()
	if err := w.flush1(); err != nil {
		return err
	}
	return w.jobs()
}

// A log that leaves its segments early, drops all of them and saves checkpoints in between loses nothing and is not
// called corrupt, wherever it crashes. The script also truncates and installs snapshots before and after each.
func TestEarlyRollCrashEverywhere(t *testing.T) {
	tier.Search(t)
	relaxGC(t)
	smallSegments(t, 16<<10)
	seed := seedOf(t)
	w := newWorld(memfs.New(), processOptions{seed: seed, segBytes: 16 << 10})
	s := &suite{w: w, rng: newRand(seed + 1), second: secondCrash(), fail: func(err error) { t.Error(err) }}
	s.skip = tier.Size(t, 4, 0)
	w.fs = &tapFS{inner: w.mem, tap: func(op string, mids []mid) {
		s.fork(op, mids)
		s.stop = t.Failed()
	}}
	must(t, runScript(w, "aafpcesTp"+"zaaptp"+"aieTpz"+"afcaaBeTpa"))
	s.fork("the end", nil)
}

// An estimate counts the active segment once at most a quarter of it is live, and Roll lets it go.
func TestReclaimActiveSegment(t *testing.T) {
	for _, stay := range []int{0, 10, 50} {
		t.Run(fmt.Sprint(stay, " of 100 stay"), func(t *testing.T) {
			l := mustProcess(t, memfs.New(), processOptions{})
			l.appendFlushed(t, 100, 4000)
			var settled []segment.BodyRef
			for seq := range 100 {
				ref := segment.BodyRef{Term: 1, Seq: uint64(seq + 1)}
				if l.log.Retain(ref); seq < 100-stay {
					settled = append(settled, ref)
				}
			}
			gain := l.log.Reclaimable(slices.Values(settled))
			if gain.Live != int64(stay) || gain.Active != (stay < 25) {
				t.Fatalf("%+v", gain)
			}
			if !gain.Active {
				return
			}
			before := l.log.Stats()
			l.log.Roll()
			must(t, l.jobs())
			if l.log.Rolling() {
				t.Fatal("the segment is not sealed")
			}
			must(t, writeSnapshotAt(l.log, l.log.Last(), 10))
			for _, ref := range settled {
				l.log.Release(ref)
			}
			l.log.Trim()
			must(t, l.jobs())
			after := l.log.Stats()
			freed := before.LogBytes + before.PayloadBytes - after.LogBytes - after.PayloadBytes
			if freed < gain.Bytes*9/10 || after.LiveBodies != int64(stay) {
				t.Fatalf("%d bytes freed, %d estimated: %+v", freed, gain.Bytes, after)
			}
		})
	}
}

// A reservation that was never used does not make the next segment of an idle log larger.
func TestParkEndsReservation(t *testing.T) {
	l := mustProcess(t, memfs.New(), processOptions{})
	l.appendFlushed(t, 100, 4000)
	must(t, l.log.Reserve(segment.BatchMax))
	if err := l.log.Park(); err != nil && !errors.Is(err, ErrNotReady) {
		t.Fatal(err)
	}
	l.log.Roll()
	must(t, l.jobs())
	if s := l.log.segs.cur; l.log.Rolling() || s.size != l.log.firstBytes {
		t.Errorf("segment %d has %d bytes, want a new one of %d", s.file.Segment, s.size, l.log.firstBytes)
	}
}

// duringTrim returns a log whose trim job has removed its first segment, and whose owner has not called Advance since.
func duringTrim(t *testing.T) *process {
	t.Helper()
	l := mustProcess(t, memfs.New(), processOptions{})
	l.appendFlushed(t, 100, 4000)
	l.log.Roll()
	must(t, l.jobs())
	must(t, writeSnapshotAt(l.log, l.log.Last(), 10))
	l.log.Trim()
	must(t, l.log.Advance())
	if err := l.log.Park(); err != nil && !errors.Is(err, ErrNotReady) {
		t.Fatal(err)
	}
	for j := l.log.Job(); j != nil; j = l.log.Job() {
		must(t, j.Run())
		if j.Kind == JobTrim {
			l.log.segs.mu.Lock()
			defer l.log.segs.mu.Unlock()
			l.log.segs.closeSealedLocked(0)
			return l
		}
		must(t, l.log.Advance())
	}
	t.Fatal("no trim was offered")
	return nil
}

// A read of entries whose file a running trim has removed reports them as trimmed, not as damaged.
func TestReadDuringTrim(t *testing.T) {
	l := duringTrim(t)
	if _, err := l.log.Entries(1, 2, segment.BatchMax); !errors.Is(err, ErrTrimmed) {
		t.Errorf("Entries: %v, want ErrTrimmed", err)
	}
	l.log.entries.terms = nil // as after a restart
	if _, err := l.log.Term(2); !errors.Is(err, ErrTrimmed) {
		t.Errorf("Term: %v, want ErrTrimmed", err)
	}
}

// The scrub does not report a file as lost if a running trim has removed it.
func TestScrubDuringTrim(t *testing.T) {
	if list, _ := scrubAll(t, duringTrim(t).log, 1<<20); len(list) > 0 {
		t.Errorf("the scrub reports %+v", list)
	}
}

// The compactor chooses the shortest covered prefix of which at most a quarter is live.
func TestCompactorChoosesPrefix(t *testing.T) {
	for _, tt := range []struct {
		live   []int64 // of the 100 bodies in each segment
		snap   segment.Index
		shared bool
		want   int
	}{
		{[]int64{25, 100}, 9, false, 1},
		{[]int64{26, 100}, 9, false, 0},
		{[]int64{100, 0, 0, 0, 0}, 9, false, 4},
		{[]int64{100, 0, 0, 0, 0}, 3, false, 0},
		{[]int64{40, 100}, 9, true, 1},
		{[]int64{41, 100}, 9, true, 0},
	} {
		cp := &compactor{segs: &segmentSet{}, bodies: &bodyTable{}, entries: &entryTable{snap: Mark{Index: tt.snap}}}
		cp.shared = tt.shared
		for i, live := range tt.live {
			n := segment.Index(i + 1)
			cp.segs.list = append(cp.segs.list, &seg{
				Segment: index.Segment{Lo: n, Hi: n + 1, Bodies: 100, Payload: 1000},
				file:    segment.File{Segment: segment.Number(n)}, state: format.Sealed, end: 1000, live: live,
			})
		}
		if got := len(cp.compactable()); got != tt.want {
			t.Errorf("live %v, snapshot at %d: %d segments, want %d", tt.live, tt.snap, got, tt.want)
		}
	}
}
