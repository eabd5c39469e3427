package wal

import (
	"bytes"
	"errors"
	"maps"
	"testing"

	"weida/fsync/faultfs"
	"weida/fsync/memfs"
	"weida/segment"
	"weida/wal/internal/format"
	"weida/wal/internal/index"
)

func seqRef(seq uint64) segment.BodyRef { return segment.BodyRef{Term: 1, Seq: seq} }

// retainAll retains a run, and returns how many of its bodies the log holds.
func retainAll(t *testing.T, l *Log, from, n uint64) (sum uint64) {
	t.Helper()
	for end := from + n; from < end; {
		k, held, err := l.RetainRun(seqRef(from), end-from)
		must(t, err)
		if from += k; held {
			sum += k
		}
	}
	return sum
}

// The test would not end if a call visited each of the 5 trillion refs.
func TestRunsCostNothingPerBody(t *testing.T) {
	const segments, each = 5000, 1_000_000_000
	l := newLog(&Store{}, testGroup)
	for i := range uint64(segments) {
		l.segs.list = append(l.segs.list, &seg{
			Segment: index.Segment{MinRef: seqRef(i*each + 1), MaxRef: seqRef((i + 1) * each), Bodies: each, Payload: each},
			state:   format.Sealed, end: each, footer: segment.Footer{Bodies: each},
		})
	}
	l.bodies.maxRef = seqRef(segments * each)
	l.segs.summarizeLocked()
	for range 2 {
		if n := retainAll(t, l, 1, 2*segments*each); n != segments*each || l.Stats().LiveBodies != segments*each {
			t.Fatalf("%d are held: %+v", n, l.Stats())
		}
	}
	const cut = 4000*each + 7
	gain := l.ReclaimableRuns(maps.All(map[segment.BodyRef]uint64{seqRef(1): cut}))
	l.ReleaseRun(seqRef(1), cut)
	if gain.Bytes != 4000*each || gain.Live != segments*each-cut || l.Stats().LiveBodies != gain.Live {
		t.Errorf("%+v, %+v", gain, l.Stats())
	}
}

// Lookups in several buckets of segments find the newest copy, before and after a trim and a restart.
func TestRunsAmongCopies(t *testing.T) {
	s, rng := newTestQueue(t, 4<<10), newRand(1)
	for range 200 {
		s.take(6, 300, 1)
		if ref := seqRef(1 + rng.Uint64N(uint64(s.next-1))); rng.IntN(3) == 0 {
			must(t, s.append(&Append{Bodies: []Body{{ref, payload(ref, 300)}}, copies: true}))
		}
	}
	for round := range uint64(2) {
		s.log.ReleaseRun(seqRef(1+100*round), 100)
		maps.DeleteFunc(s.live, func(ref segment.BodyRef, _ int) bool { return ref.Seq <= 100*(round+1) })
		s.settle()
		s.check()
		if len(s.log.segs.buckets) < 2 {
			t.Fatalf("only %d segments", len(s.log.segs.list))
		}
		for seq := uint64(1); seq < 1300; {
			got, k, err := s.log.bodies.leadingLocked(seqRef(seq), 50)
			must(t, err)
			for end := seq + k; seq < end; seq++ {
				if got != s.log.slowHolder(t, seqRef(seq)) {
					t.Fatalf("body %d is found in the wrong segment", seq)
				}
			}
		}
		s.crash()
	}
}

func TestOpenReadsFewRowsOfAFooter(t *testing.T) {
	const bodies, gap = 100_000, 31_234
	disk := memfs.New()
	l := mustProcess(t, disk, processOptions{})
	var a Append
	for seq := uint64(1); seq <= bodies; seq++ {
		if seq != gap {
			a.Bodies = append(a.Bodies, Body{seqRef(seq), []byte{1}})
		}
		if seq%2000 == 0 {
			must(t, l.append(&a))
			a.Bodies = nil
		}
	}
	l.log.Roll()
	must(t, errors.Join(l.flush(), l.jobs(), l.store.Close()))
	fs := faultfs.New(disk)
	fs.Count(faultfs.OpRead)
	l, err := openProcess(fs, processOptions{boot: disk.BootID()})
	must(t, err)
	if n := retainAll(t, l.log, 1, bodies); n != bodies-1 || !l.log.HasSegment(1, true) || fs.Ops() > 70 {
		t.Errorf("%d bodies after %d reads", n, fs.Ops()) // all rows would take 780
	}
	if k, stored := l.log.StoredRun(seqRef(gap), 9); k != 1 || stored {
		t.Errorf("the gap: %d, %v", k, stored)
	}
}

func TestColdReadOpensItsFileWithoutTheLock(t *testing.T) {
	disk := memfs.New()
	fs := faultfs.New(disk)
	l := newScrubbedOn(t, fs, disk.BootID(), 24)
	gate, read := fs.Gate(faultfs.Match{Op: faultfs.OpOpen, Path: l.log.segPath(1)}), make(chan error)
	go func() { read <- checkOne(l.log, commitOf(seqRef(1), 300, false)) }()
	<-gate.Entered()
	must(t, l.append(oneEntry(25, 1, 25, 10)))
	gate.Open()
	must(t, <-read)
}

func TestSegmentsGrowWithTheLog(t *testing.T) {
	s := newTestQueue(t, 16<<10)
	for range 100 {
		s.take(25, 3000, 1)
	}
	s.crash()
	s.check()
	segs := s.log.segs
	if last := segs.list[segs.sealedCount()-1]; last.end < 24<<10 || last.end > segs.sealedBytes/segmentShare {
		t.Errorf("a segment of %d bytes in a log of %d", last.end, segs.sealedBytes)
	}
	for _, c := range []struct{ log, size, records, want int64 }{
		{4 << 30, 16 << 20, 0, 16 << 20},
		{1 << 50, 252 << 20, 0, 256 << 20},
		{1 << 50, 256 << 20, 0, 256 << 20},
		{1 << 50, 64 << 20, 450_000, 64 << 20},
		{0, 64 << 20, 0, 64 << 20},
	} {
		ap := appender{logEnv: &logEnv{segBytes: segmentBytes}, segs: &segmentSet{sealedBytes: c.log}}
		if got := ap.capacity(&seg{Segment: index.Segment{Records: c.records}, size: c.size, end: c.size}); got != c.want {
			t.Errorf("%+v: capacity %d", c, got)
		}
	}
}

func TestReleasesInOrderCopyNothing(t *testing.T) {
	s := newTestQueue(t, 16<<10)
	s.take(1000, 300, 1)
	for seq := range uint64(100) {
		s.release(seqRef(seq + 1))
		s.settle()
	}
	if s.check(); s.event(EventCompacted) || s.log.HasSegment(3, false) {
		t.Errorf("%+v", s.events)
	}
}

// Recovery does not read the entry that names the body, because a snapshot covers it.
func TestLargeFileIsDeletedInItsOwnTerm(t *testing.T) {
	disk, l := newScrubbed(t, 24)
	must(t, errors.Join(writeSnapshotAt(l.log, l.log.Last(), 10), l.store.Close()))
	l = mustProcess(t, disk, processOptions{segBytes: 4 << 10, seed: 2})
	l.log.Retain(seqRef(5000))
	l.log.ReleaseRun(seqRef(100), 1<<40)
	l.log.Trim()
	must(t, l.jobs())
	if _, err := disk.Bytes(l.log.path(format.BodyName(seqRef(5000)))); !format.IsAbsent(err) {
		t.Errorf("the file is left: %v", err)
	}
}

func TestLeftoverFileCountsOnceItIsChecked(t *testing.T) {
	for _, damaged := range []bool{false, true} {
		disk, c := memfs.New(), commitOf(seqRef(1), 150_000, true)
		l := mustProcess(t, disk, processOptions{})
		f, err := l.log.NewBody(c.Ref, c.Length)
		must(t, err)
		_, err = f.Write(payload(c.Ref, int(c.Length)))
		must(t, errors.Join(err, f.Finish(c.Digest)))
		disk.Kill()
		if l = mustProcess(t, disk, processOptions{seed: 2}); damaged {
			must(t, disk.FlipBit(l.log.path(format.BodyName(c.Ref)), 100_000, 1))
		}
		before := retainAll(t, l.log, 1, 1)
		err = l.log.LeftoverCheck(c)()
		if before != 0 || (err != nil) != damaged || (retainAll(t, l.log, 1, 1) == 0) != damaged {
			t.Fatalf("damaged %v: %d held before the check, which returns %v", damaged, before, err)
		}
		if disk.PowerCut(memfs.KeepNone, nil); !damaged {
			must(t, checkOne(mustProcess(t, disk, processOptions{seed: 3}).log, c))
		}
	}
}

// The log is opened with a damaged row. The footer gets its old bytes, unless a batch is damaged too.
func TestRebuildIndex(t *testing.T) {
	for _, batch := range []bool{false, true} {
		disk, l := newScrubbed(t, 24)
		path, footer := l.log.segPath(1), l.log.segs.list[0].footer
		want, err := disk.Bytes(path)
		must(t, errors.Join(err, l.store.Close(), disk.FlipBit(path, footer.Pos+footer.Size-20, 1)))
		if l = mustProcess(t, disk, processOptions{segBytes: 4 << 10, seed: 2}); batch {
			must(t, disk.FlipBit(path, 300, 1))
		}
		retainAll(t, l.log, 1, 24)
		var results []bool
		l.log.RebuildIndex(1, func(intact bool) { results = append(results, intact) })
		must(t, l.jobs())
		disk.PowerCut(memfs.KeepNone, nil)
		got, err := disk.Bytes(path)
		if err != nil || len(results) != 1 || results[0] == batch || bytes.Equal(got, want) == batch {
			t.Errorf("damaged batch %v: results %v, %v", batch, results, err)
		}
	}
}

// fetchLarge appends a large body that no entry names, as an install does.
func fetchLarge(t *testing.T, l *process, c segment.Commit) {
	t.Helper()
	f, err := l.log.NewBody(c.Ref, c.Length)
	must(t, err)
	_, err = f.Write(payload(c.Ref, int(c.Length)))
	must(t, errors.Join(err, f.Finish(c.Digest), l.append(&Append{Large: []*BodyFile{f}}), l.flush(), l.jobs()))
}

func TestFileThatIsBeingTrimmedDoesNotCount(t *testing.T) {
	disk, c := memfs.New(), commitOf(seqRef(1), 150_000, true)
	fetchLarge(t, mustProcess(t, disk, processOptions{}), c)
	disk.Kill()
	l := mustProcess(t, disk, processOptions{seed: 2})
	must(t, l.jobs())
	l.log.DropUnnamed(2)
	trim := l.log.Job()
	if _, err := l.log.NewBody(c.Ref, c.Length); err == nil {
		t.Fatal("the trim would remove the new file")
	}
	must(t, l.log.LeftoverCheck(c)())
	if held, _ := l.log.Holds(c); held || retainAll(t, l.log, 1, 1) > 0 {
		t.Error("the file counts")
	}
	must(t, errors.Join(trim.Run(), l.log.Advance()))
	fetchLarge(t, l, c)
	must(t, checkOne(l.log, c))
}

func TestAbandonedBodiesStayOnlyForAnAwaitedEntry(t *testing.T) {
	for _, awaited := range []bool{false, true} {
		l := mustProcess(t, memfs.New(), processOptions{})
		commits := []segment.Commit{commitOf(seqRef(1), 300, false), commitOf(seqRef(2), 150_000, true)}
		must(t, l.append(&Append{Bodies: []Body{{seqRef(1), payload(seqRef(1), 300)}}}))
		fetchLarge(t, l, commits[1])
		if l.log.AbandonUnnamed(); awaited {
			l.log.AwaitEntry(&segment.Entry{Index: 1, Term: 1, Data: segment.AppendData(nil, commits, nil)})
		}
		l.log.Roll()
		must(t, errors.Join(l.flush(), l.jobs()))
		l.log.Trim()
		must(t, l.jobs())
		for _, c := range commits {
			if err := checkOne(l.log, c); (err == nil) != awaited {
				t.Errorf("awaited %v: body %v: %v", awaited, c.Ref, err)
			}
		}
	}
}

// A fetched body is damaged between two installs, while nothing retains it.
func TestBodyThatSealingLeftOutDoesNotCount(t *testing.T) {
	disk := memfs.New()
	l, body := mustProcess(t, disk, processOptions{}), payload(seqRef(1), 300)
	must(t, errors.Join(l.append(&Append{Bodies: []Body{{seqRef(1), body}, {seqRef(2), nil}}}), l.flush()))
	retainAll(t, l.log, 1, 2)
	l.log.ReleaseAll()
	raw, err := disk.Bytes(l.log.segPath(1))
	must(t, errors.Join(err, disk.FlipBit(l.log.segPath(1), int64(bytes.Index(raw, body)+100), 1)))
	l.log.Roll()
	must(t, errors.Join(l.flush(), l.jobs()))
	if n := retainAll(t, l.log, 1, 2); n != 1 || !l.log.HasSegment(1, true) {
		t.Errorf("%d bodies count", n)
	}
}

// A leader would report an absent body as settled.
func TestLiveBodyWithoutItsSegmentIsDamaged(t *testing.T) {
	disk, l := newScrubbed(t, 24)
	l.log.segs.closeSealedLocked(0)
	must(t, disk.Remove(l.log.segPath(1)))
	if _, err := l.log.OpenRef(seqRef(1)); !format.IsCorrupt(err) {
		t.Error(err)
	}
}

// A log runs one job at a time, so a trim of everything would keep appends waiting for their next segment.
func TestLongTrimLetsOtherJobsRun(t *testing.T) {
	s := newTestQueue(t, 4<<10)
	s.take(600, 300, 1)
	s.settle()
	before := s.log.Stats().Segments
	s.log.ReleaseRun(seqRef(1), 600)
	s.log.Trim()
	must(t, errors.Join(s.log.Job().Run(), s.log.Advance()))
	if left := s.log.Stats().Segments; left != before-trimSegments || left < 2*trimSegments {
		t.Errorf("one trim leaves %d of %d segments", left, before)
	}
	if must(t, s.jobs()); s.log.Stats().Segments > 2 {
		t.Errorf("after all trims: %+v", s.log.Stats())
	}
}
