package wal

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"

	"weida/fsync"
	"weida/fsync/memfs"
	"weida/segment"
	"weida/wal/internal/format"
)

// The log is recovered after a clean stop, a kill and a power cut.
func TestAppendReadReopen(t *testing.T) {
	smallSegments(t, 8<<10)
	fs := memfs.New()
	o := processOptions{segBytes: 8 << 10}
	l := mustProcess(t, fs, o)
	for i := segment.Index(1); i <= 100; i++ {
		must(t, l.append(oneEntry(i, 1, uint64(i), 300)))
		if i%7 == 0 {
			must(t, l.flush())
		}
	}
	if got := l.log.Flushed().Index; got != 98 {
		t.Fatalf("flushed %d, want 98", got)
	}
	must(t, l.jobs())
	checkEntries(t, l.log)
	if !l.event(EventSegmentSealed) {
		t.Fatal("nothing was sealed")
	}
	for _, clean := range []bool{true, false} {
		if clean {
			must(t, l.store.Close())
		} else {
			fs.Kill()
		}
		l = mustProcess(t, fs, o)
		if want := (Mark{Term: 1, Index: 100}); l.log.Last() != want || l.log.Flushed() != want || l.log.First() != 1 {
			t.Fatalf("clean %v: recovered %+v", clean, l.log.Recovered())
		}
		checkEntries(t, l.log)
	}
	must(t, l.append(oneEntry(101, 2, 1, 10)))
	must(t, l.flush())
	fs.PowerCut(memfs.KeepNone, nil)
	l = mustProcess(t, fs, o)
	if l.log.Last() != (Mark{Term: 2, Index: 101}) {
		t.Fatalf("recovered %+v", l.log.Recovered())
	}
	checkEntries(t, l.log)
}

// A recovered log reports its end as flushed, also if the last batch is in a sealed segment and the active one is
// empty. openProcess makes the check.
func TestEndOfASealedLog(t *testing.T) {
	smallSegments(t, 8<<10)
	fs := memfs.New()
	o := processOptions{segBytes: 8 << 10}
	l := mustProcess(t, fs, o)
	empty := 0
	for i := segment.Index(1); i <= 60; i++ {
		must(t, l.append(oneEntry(i, 1, uint64(i), 1200)))
		must(t, l.flush())
		if err := l.log.Reserve(6 << 10); err != nil && !errors.Is(err, ErrNotReady) { // most of a segment: it rolls
			t.Fatal(err)
		}
		must(t, l.jobs())
		fs.Kill()
		l = mustProcess(t, fs, o)
		if open := l.log.manifest.current.Segments; open[len(open)-1].State != format.Sealed && l.log.segs.cur != nil &&
			l.log.segs.cur.end == segment.FirstBatch {
			empty++
		}
	}
	if empty == 0 {
		t.Error("no segment was open and empty")
	}
}

// A truncation removes a suffix, across segments and openings, and leaves no hole.
func TestTruncate(t *testing.T) {
	smallSegments(t, 8<<10)
	fs := memfs.New()
	o := processOptions{segBytes: 8 << 10}
	l := mustProcess(t, fs, o)
	for i := segment.Index(1); i <= 60; i++ {
		must(t, l.append(oneEntry(i, 1, uint64(i), 300)))
	}
	must(t, l.flush())
	a := oneEntry(20, 3, 1, 50)
	a.Truncate = 20
	must(t, l.append(a))
	if l.log.Flushed() != (Mark{Term: 1, Index: 19}) {
		t.Fatalf("flushed %+v after the truncation", l.log.Flushed())
	}
	for i := segment.Index(21); i <= 30; i++ {
		must(t, l.append(oneEntry(i, 3, uint64(i), 300)))
	}
	b := oneEntry(25, 4, 1, 50)
	b.Truncate = 25
	must(t, l.append(b))
	must(t, l.jobs())
	check := func() {
		t.Helper()
		checkEntries(t, l.log)
		for i, want := range map[segment.Index]segment.Term{19: 1, 20: 3, 24: 3, 25: 4} {
			if got, err := l.log.Term(i); err != nil || got != want {
				t.Fatalf("Term(%d) = %d, %v; want %d", i, got, err, want)
			}
		}
		if _, err := l.log.Entries(1, 27, 1); !errors.Is(err, ErrAbsent) {
			t.Fatalf("void entry: %v", err)
		}
	}
	check()
	// The bodies of truncated entries are kept.
	c := commitOf(segment.BodyRef{Term: 1, Seq: 40}, 300, false)
	if got := readAll(t, l.log, c); !bytes.Equal(got, payload(c.Ref, 300)) {
		t.Fatal("the body of a void entry is another")
	}
	fs.Kill()
	l = mustProcess(t, fs, o)
	check()
	must(t, l.store.Close())
	l = mustProcess(t, fs, o)
	check()
}

// A trim removes a prefix only, keeps what is live, and survives a crash.
func TestLargeTrimSnapshotPark(t *testing.T) {
	smallSegments(t, 8<<10)
	fs := memfs.New()
	o := processOptions{segBytes: 8 << 10}
	l := mustProcess(t, fs, o)
	ref := segment.BodyRef{Term: 1, Seq: 1000}
	const n = 200_000
	f, err := l.log.NewBody(ref, n)
	must(t, err)
	_, err = f.Write(payload(ref, n))
	must(t, err)
	c := commitOf(ref, n, true)
	must(t, f.Finish(c.Digest))
	must(t, l.append(&Append{
		Large:   []*BodyFile{f},
		Entries: []segment.Entry{{Index: 1, Term: 1, Data: segment.AppendData(nil, []segment.Commit{c}, nil)}},
	}))
	l.log.Retain(ref)
	for i := segment.Index(2); i <= 100; i++ {
		must(t, l.append(oneEntry(i, 1, uint64(i), 300)))
		l.log.Retain(segment.BodyRef{Term: 1, Seq: uint64(i)})
	}
	must(t, l.flush())
	must(t, l.jobs())
	w, err := l.log.NewSnapshot(Mark{Term: 1, Index: 80})
	must(t, err)
	_, err = w.Write([]byte("state"))
	must(t, err)
	must(t, w.Commit())
	before := l.log.Stats()
	l.log.Trim()
	must(t, l.jobs())
	if got := l.log.Stats(); got.Segments != before.Segments {
		t.Fatalf("live bodies were trimmed: %+v", got)
	}
	l.log.Release(ref)
	for i := uint64(2); i <= 80; i++ {
		l.log.Release(segment.BodyRef{Term: 1, Seq: i})
	}
	l.log.Trim()
	must(t, l.jobs())
	after := l.log.Stats()
	if after.Segments >= before.Segments || after.LargeBytes != 0 || l.log.First() < 50 || l.log.First() > 81 {
		t.Fatalf("after the trim: %+v, first %d", after, l.log.First())
	}
	if _, err := l.log.OpenBody(c); !errors.Is(err, ErrAbsent) {
		t.Fatalf("trimmed body: %v", err)
	}
	if _, err := l.log.Entries(1, 3, 1); !errors.Is(err, ErrTrimmed) {
		t.Fatalf("trimmed entry: %v", err)
	}
	checkEntries(t, l.log)
	for range 10 {
		if err = l.log.Park(); err == nil {
			break
		}
		for l.fl.Step() {
		}
	}
	must(t, err)
	checkEntries(t, l.log)
	first := l.log.First()
	fs.PowerCut(memfs.KeepNone, nil)
	l = mustProcess(t, fs, o)
	if l.log.First() != first || l.log.Recovered().Snapshot != (Mark{Term: 1, Index: 80}) ||
		l.log.Recovered().Commit < 80 {
		t.Fatalf("recovered %+v", l.log.Recovered())
	}
	checkEntries(t, l.log)
}

// A parked log records its commit index, also for the last entry, which no later batch covers.
func TestParkedLogKnowsWhatIsCommitted(t *testing.T) {
	fs := memfs.New()
	l := mustProcess(t, fs, processOptions{})
	park := func() {
		t.Helper()
		var err error
		for range 10 {
			if err = l.log.Park(); err == nil {
				return
			}
			for l.fl.Step() {
			}
		}
		t.Fatal(err)
	}
	for i := segment.Index(1); i <= 3; i++ {
		must(t, l.append(oneEntry(i, 1, uint64(i), 10)))
		l.log.Committed(i - 1)
	}
	park()
	l.log.Committed(3) // it was parked already
	park()
	fs.PowerCut(memfs.KeepNone, nil)
	l = mustProcess(t, fs, processOptions{})
	if got := l.log.Recovered(); got.Commit != 3 {
		t.Fatalf("recovered %+v", got)
	}
}

// A snapshot that conflicts with the log replaces it.
func TestSnapshotReplacesLog(t *testing.T) {
	for _, mark := range []Mark{{Term: 5, Index: 50}, {Term: 3, Index: 15}} {
		fs := memfs.New()
		o := processOptions{}
		l := mustProcess(t, fs, o)
		for i := segment.Index(1); i <= 20; i++ {
			must(t, l.append(oneEntry(i, 1, uint64(i), 30)))
		}
		must(t, l.flush())
		w, err := l.log.NewSnapshot(mark)
		must(t, err)
		must(t, w.Commit())
		must(t, l.log.Advance())
		check := func(last Mark) {
			t.Helper()
			if l.log.Last() != last || l.log.First() != mark.Index+1 || l.log.Flushed().Index > last.Index {
				t.Fatalf("last %+v first %d, want %+v after %+v", l.log.Last(), l.log.First(), last, mark)
			}
			checkEntries(t, l.log)
		}
		check(mark)
		fs.PowerCut(memfs.KeepNone, nil)
		l = mustProcess(t, fs, o)
		check(mark)
		for i := segment.Index(1); i <= 5; i++ {
			must(t, l.append(oneEntry(mark.Index+i, 7, uint64(i), 30)))
		}
		check(Mark{Term: 7, Index: mark.Index + 5})
		must(t, l.flush())
		fs.PowerCut(memfs.KeepNone, nil)
		l = mustProcess(t, fs, o)
		check(Mark{Term: 7, Index: mark.Index + 5})
		must(t, l.store.Close())
		l = mustProcess(t, fs, o)
		check(Mark{Term: 7, Index: mark.Index + 5})
	}
}

// An empty log still reports its last mark, and a non-empty range returns at least one entry.
func TestEntriesBounds(t *testing.T) {
	fs := memfs.New()
	l := mustProcess(t, fs, processOptions{})
	if l.log.Last() != (Mark{}) || l.log.First() != 1 {
		t.Fatalf("an empty log: last %+v, first %d", l.log.Last(), l.log.First())
	}
	must(t, l.append(&Append{Entries: []segment.Entry{{Index: 1, Term: 1}}}))
	must(t, l.appendRange(2, 11, 1))
	for _, tt := range []struct {
		lo, limit segment.Index
		bytes     int64
		want      int
	}{{1, 11, 0, 1}, {1, 11, 1 << 30, 10}, {2, 11, 0, 1}, {5, 5, 9, 0}, {2, 5, 2 * 60, 2}, {10, 11, 0, 1}} {
		list, err := l.log.Entries(tt.lo, tt.limit, tt.bytes)
		must(t, err)
		if len(list) != tt.want || tt.want > 0 && list[0].Index != tt.lo {
			t.Errorf("Entries(%d, %d, %d) gave %d entries, want %d", tt.lo, tt.limit, tt.bytes, len(list), tt.want)
		}
	}
	if _, err := l.log.Term(11); !errors.Is(err, ErrAbsent) {
		t.Errorf("Term(11): %v", err)
	}
}

// A failed flush poisons only its own log, which stays readable.
func TestPoisonAffectsOneGroup(t *testing.T) {
	fs := memfs.New()
	l := mustProcess(t, fs, processOptions{})
	other, err := l.store.OpenLog(testGroup + 1)
	must(t, err)
	sick, well := l.log, &process{fl: l.fl, log: other}
	must(t, l.appendRange(1, 4, 1))
	must(t, l.flush())
	must(t, well.appendRange(1, 4, 1))
	must(t, l.append(oneEntry(4, 1, 4, 10)))
	must(t, fs.FailWriteback("/node/data/groups/7/"+format.SegmentName(1)))
	sick.RequestFlush()
	must(t, well.flush())
	if err := sick.Advance(); !errors.Is(err, fsync.ErrPoisoned) {
		t.Fatalf("the sick log says %v", err)
	}
	if got := other.Flushed(); got != (Mark{Term: 1, Index: 3}) {
		t.Fatalf("the other log flushed %+v", got)
	}
	if got := sick.Flushed(); got != (Mark{Term: 1, Index: 3}) {
		t.Fatalf("the sick log flushed %+v", got)
	}
	checkEntries(t, sick)
	for _, err := range []error{
		sick.Append(oneEntry(5, 1, 5, 1)), sick.SetHardState(HardState{Term: 9}), sick.Park(), sick.Close(),
	} {
		if !errors.Is(err, fsync.ErrPoisoned) {
			t.Errorf("a poisoned log answers %v", err)
		}
	}
	if !l.event(EventLogPoisoned) {
		t.Error("no event tells of it")
	}
	must(t, well.appendRange(4, 8, 1))
	must(t, well.flush())
	checkEntries(t, other)
}

// Several goroutines read bodies while the owner appends, rolls, seals and trims on real files, with jobs on another
// goroutine. A body is correct, or absent once released. Every 40th body stays live and is copied forward.
func TestReadersConcurrentWithOwner(t *testing.T) {
	smallSegments(t, 32<<10)
	s := realStore(t, t.TempDir())
	s.o.SegmentBytes = 32 << 10
	l, err := s.OpenLog(testGroup)
	must(t, err)
	var last, released atomic.Uint64
	stop := make(chan struct{})
	var readers sync.WaitGroup
	for k := range uint64(3) {
		readers.Go(func() {
			rng := newRand(k)
			for {
				select {
				case <-stop:
					return
				default:
					readOne(t, l, rng, last.Load(), &released)
				}
			}
		})
	}
	var job chan error
	for i := segment.Index(1); i <= 600; i++ {
		for {
			err := l.Append(oneEntry(i, 1, uint64(i), 300))
			if err == nil {
				break
			}
			if !errors.Is(err, ErrNotReady) {
				t.Fatal(err)
			}
			l.RequestFlush() // what the job waits for
			if job = startJob(l, job); job != nil {
				must(t, <-job)
				job = nil
			}
			must(t, l.Advance())
		}
		l.Retain(segment.BodyRef{Term: 1, Seq: uint64(i)})
		last.Store(uint64(i))
		l.RequestFlush()
		must(t, l.Advance())
		if job = startJob(l, job); job != nil {
			select {
			case err := <-job:
				must(t, err)
				job = nil
				must(t, l.Advance())
			default:
			}
		}
		if i%160 == 0 {
			if job != nil { // one slow piece of work at a time
				must(t, <-job)
				job = nil
				must(t, l.Advance())
			}
			takeSnapshot(t, l, i, &released)
		}
	}
	if job != nil {
		must(t, <-job)
		must(t, l.Advance())
	}
	for job = startJob(l, nil); job != nil; job = startJob(l, nil) {
		must(t, <-job)
		must(t, l.Advance())
	}
	close(stop)
	readers.Wait()
	if first := l.First(); first == 1 {
		t.Error("nothing was trimmed")
	}
	if l.holderOf(segment.BodyRef{Term: 1, Seq: 40}) < 5 {
		t.Error("nothing was compacted")
	}
	must(t, s.Close())
}

// startJob begins the next job unless one is running.
func startJob(l *Log, running chan error) chan error {
	if running != nil {
		return running
	}
	j := l.Job()
	if j == nil {
		return nil
	}
	done := make(chan error, 1)
	go func() { done <- j.Run() }()
	return done
}

func takeSnapshot(t *testing.T, l *Log, i segment.Index, released *atomic.Uint64) {
	t.Helper()
	w, err := l.NewSnapshot(Mark{Term: 1, Index: i})
	must(t, err)
	must(t, w.Commit())
	must(t, l.Advance())
	from := released.Swap(uint64(i))
	for seq := from + 1; seq <= uint64(i); seq++ {
		if !stays(seq) {
			l.Release(segment.BodyRef{Term: 1, Seq: seq})
		}
	}
	l.Trim()
}

func stays(seq uint64) bool { return seq%40 == 0 }

func readOne(t *testing.T, l *Log, rng *rand.Rand, last uint64, released *atomic.Uint64) {
	if last == 0 {
		return
	}
	seq := 1 + rng.Uint64N(last)
	err := checkOne(l, commitOf(segment.BodyRef{Term: 1, Seq: seq}, 300, false))
	if err != nil && (!errors.Is(err, ErrAbsent) || seq > released.Load() || stays(seq)) {
		t.Errorf("body %d: %v", seq, err)
	}
	l.Stats()
}

// holderOf returns the segment with the newest copy of a body.
func (l *Log) holderOf(ref segment.BodyRef) segment.Number {
	l.segs.mu.Lock()
	defer l.segs.mu.Unlock()
	if s, err := l.bodies.holderLocked(ref); err == nil && s != nil {
		return s.file.Segment
	}
	return 0
}

// Recovery reads no batch of a sealed segment, so the commit index in them has to be kept elsewhere.
func TestSealingKeepsCommitIndex(t *testing.T) {
	fs := memfs.New()
	l := mustProcess(t, fs, processOptions{})
	for i := range segment.Index(3) {
		a := oneEntry(i+1, 1, uint64(i+1), 100)
		a.Commit = i
		must(t, l.append(a))
	}
	l.log.Roll()
	must(t, l.flush())
	must(t, l.jobs())
	if l.log.Rolling() {
		t.Fatal("the segment is not sealed")
	}
	fs.PowerCut(memfs.KeepNone, nil)
	if got := mustProcess(t, fs, processOptions{}).log.Recovered(); got.Commit != 2 || got.Last.Index != 3 {
		t.Errorf("commit index %d with %d entries, want 2 with 3", got.Commit, got.Last.Index)
	}
}
