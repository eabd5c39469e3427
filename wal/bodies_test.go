package wal

import (
	"errors"
	"runtime"
	"slices"
	"testing"

	"weida/fsync/memfs"
	"weida/fuzz/testbed/tier"
	"weida/segment"
)

// An entry may name a large body whose tombstone is in the same batch, and the batch survives a power cut.
func TestTombstoneOfLargeBody(t *testing.T) {
	disk, o := memfs.New(), processOptions{seed: 1}
	l := mustProcess(t, disk, o)
	must(t, l.append(oneEntry(1, 1, 1, 100)))
	c := commitOf(segment.BodyRef{Term: 2, Seq: 9}, 90_000, true)
	entry := segment.Entry{Index: 2, Term: 2, Data: segment.AppendData(nil, []segment.Commit{c}, nil)}
	if err := l.append(&Append{Entries: []segment.Entry{entry}}); !errors.Is(err, ErrAbsent) {
		t.Fatalf("an entry without its large body: %v", err)
	}
	must(t, l.append(&Append{Voids: []Void{{c.Ref, 1}}, Entries: []segment.Entry{entry}}))
	must(t, l.flush())
	disk.PowerCut(memfs.KeepNone, nil)
	o.seed++
	l = mustProcess(t, disk, o)
	if ok, err := l.log.Holds(c); !ok || err != nil || l.log.Last().Index != 2 {
		t.Fatalf("holds %v, %v, last %+v", ok, err, l.log.Last())
	}
	must(t, l.store.Close())
}

// An entry cannot name a body whose file a crash may have left unfinished, until the body is written again.
func TestEntryCannotNameUnfinishedBody(t *testing.T) {
	disk, o := memfs.New(), processOptions{seed: 1}
	l := mustProcess(t, disk, o)
	must(t, l.append(oneEntry(1, 1, 1, 100)))
	must(t, l.flush())
	c := commitOf(segment.BodyRef{Term: 2, Seq: 9}, 90_000, true)
	f, err := l.log.NewBody(c.Ref, c.Length)
	must(t, err)
	_, err = f.Write(payload(c.Ref, 50_000))
	must(t, err)
	disk.Kill()
	o.seed++
	l = mustProcess(t, disk, o)
	if ok, err := l.log.Holds(c); ok || err != nil {
		t.Fatalf("holds what is unfinished, %v", err)
	}
	entry := segment.Entry{Index: 2, Term: 2, Data: segment.AppendData(nil, []segment.Commit{c}, nil)}
	if err := l.append(&Append{Entries: []segment.Entry{entry}}); !errors.Is(err, ErrAbsent) {
		t.Fatalf("an entry beside what is unfinished: %v", err)
	}
	f, err = l.log.NewBody(c.Ref, c.Length)
	must(t, err)
	_, err = f.Write(payload(c.Ref, int(c.Length)))
	must(t, err)
	must(t, f.Finish(c.Digest))
	must(t, l.append(&Append{Large: []*BodyFile{f}, Entries: []segment.Entry{entry}}))
	if ok, err := l.log.Holds(c); !ok || err != nil {
		t.Fatalf("holds %v, %v", ok, err)
	}
	must(t, l.store.Close())
}

// slowHolder is holderLocked without its cache.
func (l *Log) slowHolder(t *testing.T, ref segment.BodyRef) *seg {
	for _, s := range slices.Backward(l.segs.list) {
		must(t, l.segs.loadRefsLocked(s))
		if s.Bodies > 0 && s.Refs.Has(ref) {
			return s
		}
	}
	return nil
}

// TestHolderRandom looks bodies up in order from many starting points, while bodies are appended, appended again,
// copied and dropped. The lookup cache never changes a result. WEIDA_SEED repeats a run.
func TestHolderRandom(t *testing.T) {
	seed := seedOf(t)
	t.Logf("seed %d", seed)
	rng := newRand(seed)
	s := newTestQueue(t, 8<<10)
	next := segment.BodyRef{Term: 1, Seq: 1}
	ask := func(n int) {
		for range n {
			s.log.segs.mu.Lock()
			got, err := s.log.bodies.holderLocked(next)
			want := s.log.slowHolder(t, next)
			s.log.segs.mu.Unlock()
			must(t, err)
			if got != want {
				t.Fatalf("body %v: found %+v, want %+v", next, got, want)
			}
			next.Seq++
		}
	}
	for range 60 * runsOf(t, 10) {
		switch rng.IntN(8) {
		case 0, 1, 2:
			s.take(1+rng.IntN(20), 1+rng.IntN(400), rng.IntN(12))
		case 3:
			if len(s.log.segs.list) > 0 && s.log.segs.list[0].Bodies > 0 {
				next = s.log.segs.list[0].MinRef
				ask(1)
			}
			if rng.IntN(3) == 0 {
				s.settle()
			} else {
				must(t, s.jobs())
			}
		case 4:
			for ref := range s.live {
				if rng.IntN(3) == 0 {
					s.release(ref)
				}
			}
		case 5: // append a body again
			ref := segment.BodyRef{Term: 1, Seq: 1 + rng.Uint64N(uint64(s.next))}
			if ref.Seq < uint64(s.next) {
				must(t, s.append(&Append{Bodies: []Body{{ref, payload(ref, 100)}}}))
			}
			if _, ok := s.live[ref]; ok {
				s.live[ref] = 100
			}
		default:
			next.Seq = 1 + rng.Uint64N(uint64(s.next)+5)
			ask(1 + rng.IntN(100))
			continue
		}
		next.Seq = max(1, next.Seq-1) // the last one again
		ask(1)
	}
	s.check()
	must(t, s.store.Close())
}

// TestDroppedBodyIsAbsent looks a body up just before its segment is dropped. Afterwards the body is absent and no
// entry may name it.
func TestDroppedBodyIsAbsent(t *testing.T) {
	s := newTestQueue(t, 8<<10)
	s.take(60, 256, 0)
	c := commitOf(segment.BodyRef{Term: 1, Seq: 1}, 256, false)
	must(t, s.jobs())
	if ok, err := s.log.Holds(c); err != nil || !ok {
		t.Fatal("the body is not here", err)
	}
	s.settle()
	if ok, err := s.log.Holds(c); err != nil || ok {
		t.Errorf("the body is still here: %v", err)
	}
	if s.log.Retain(c.Ref) {
		t.Error("a body that was dropped was retained")
	}
	data := segment.AppendData(nil, []segment.Commit{c}, nil)
	err := s.append(&Append{Entries: []segment.Entry{{Index: s.next, Term: 1, Data: data}}})
	if !errors.Is(err, ErrAbsent) {
		t.Errorf("an entry names a body that was dropped: %v", err)
	}
	must(t, s.store.Close())
}

// A live body costs at most 16 bytes of heap, and almost nothing if its neighbours are live too.
func TestMemoryPerLive(t *testing.T) {
	tier.Volume(t)
	const messages = 120_000
	s := realStore(t, t.TempDir())
	l, err := s.OpenLog(testGroup)
	must(t, err)
	must(t, fill(l, messages, 64, 256))
	before := heap()
	for seq := range uint64(messages) {
		l.Retain(segment.BodyRef{Term: 1, Seq: seq + 1})
	}
	if per := float64(int64(heap())-int64(before)) / messages; per > 0.1 {
		t.Errorf("%.2f bytes for a body of which all others are live too", per)
	}
	for seq := uint64(1); seq <= messages; seq += 2 {
		l.Release(segment.BodyRef{Term: 1, Seq: seq})
	}
	per := float64(int64(heap())-int64(before)) / (messages / 2)
	t.Logf("%.2f bytes of heap for each live body when every second is settled", per)
	if per > 16 {
		t.Errorf("%.1f bytes for a live body, at most 16", per)
	}
	runtime.KeepAlive(l)
	must(t, s.Close())
}

// A body is kept until it is released as often as it was retained, even if it is copied or appended again in between.
func TestRetainTwice(t *testing.T) {
	s := newTestQueue(t, 16<<10)
	s.take(1, 300, 1)
	ref := segment.BodyRef{Term: 1, Seq: 1}
	s.log.Retain(ref)
	for range 3 {
		s.take(100, 300, 0)
		s.settle()
		must(t, s.append(&Append{Bodies: []Body{{ref, payload(ref, 300)}}}))
	}
	s.log.Release(ref)
	s.take(100, 300, 0)
	s.settle()
	s.check()
	s.release(ref)
	s.take(100, 300, 0)
	s.settle()
	if _, err := s.log.OpenRef(ref); !errors.Is(err, ErrAbsent) {
		t.Errorf("released as often as retained: %v", err)
	}
	defer func() {
		if recover() == nil {
			t.Error("released more often than retained, and nobody noticed")
		}
		must(t, s.store.Close())
	}()
	must(t, s.append(&Append{Bodies: []Body{{ref, payload(ref, 300)}}}))
	s.log.Release(ref)
}

// A large body's file that a crash left unfinished does not count as the body until it is written again.
func TestUnfinishedLargeBodyIsAbsent(t *testing.T) {
	fs := memfs.New()
	l := mustProcess(t, fs, processOptions{seed: 1})
	must(t, l.append(oneEntry(1, 1, 1, 100)))
	must(t, l.flush())
	c := commitOf(segment.BodyRef{Term: 1, Seq: 2}, 90_000, true)
	f, err := l.log.NewBody(c.Ref, c.Length)
	must(t, err)
	_, err = f.Write(payload(c.Ref, 70_000))
	must(t, err)
	fs.PowerCut(memfs.KeepAll, nil)
	l = mustProcess(t, fs, processOptions{seed: 2})
	data := segment.AppendData(nil, []segment.Commit{c}, nil)
	a := &Append{Entries: []segment.Entry{{Index: 2, Term: 1, Data: data}}}
	if err := l.append(a); !errors.Is(err, ErrAbsent) {
		t.Fatalf("an entry names a large body of which a part is here: %v", err)
	}
	if ok, err := l.log.Holds(c); ok || err != nil {
		t.Fatalf("a part of a large body is held to be the body: %v", err)
	}
	if _, err := l.log.OpenRef(c.Ref); !errors.Is(err, ErrAbsent) {
		t.Fatalf("a part of a large body was opened: %v", err)
	}
	f, err = l.log.NewBody(c.Ref, c.Length)
	must(t, err)
	_, err = f.Write(payload(c.Ref, 90_000))
	must(t, err)
	must(t, f.Finish(c.Digest))
	a.Large = []*BodyFile{f}
	must(t, l.append(a))
	must(t, l.flush())
	fs.PowerCut(memfs.KeepNone, nil)
	l = mustProcess(t, fs, processOptions{seed: 3})
	checkEntries(t, l.log)
	must(t, l.store.Close())
}

// The unfinished file of a large body with a tombstone is not damage for a reader, a scrub or recovery, even if an
// entry names the body.
func TestUnfinishedBodyWithTombstone(t *testing.T) {
	fs := memfs.New()
	l := mustProcess(t, fs, processOptions{seed: 1})
	must(t, l.append(oneEntry(1, 1, 1, 100)))
	must(t, l.flush())
	c := commitOf(segment.BodyRef{Term: 1, Seq: 2}, 90_000, true)
	f, err := l.log.NewBody(c.Ref, c.Length)
	must(t, err)
	_, err = f.Write(payload(c.Ref, 70_000))
	must(t, err)
	fs.PowerCut(memfs.KeepAll, nil)
	l = mustProcess(t, fs, processOptions{seed: 2})
	data := segment.AppendData(nil, []segment.Commit{c}, nil)
	must(t, l.append(&Append{
		Voids: []Void{{c.Ref, 1}}, Entries: []segment.Entry{{Index: 2, Term: 1, Data: data}},
	}))
	must(t, l.flush())
	for process := range uint64(2) {
		if process > 0 {
			fs.PowerCut(memfs.KeepNone, nil)
			l = mustProcess(t, fs, processOptions{seed: 2 + process})
		}
		if _, err := l.log.OpenBody(c); !errors.Is(err, ErrAbsent) {
			t.Errorf("process %d: a part of a settled body: %v", process, err)
		}
		if _, err := l.log.OpenRef(c.Ref); !errors.Is(err, ErrAbsent) {
			t.Errorf("process %d: a part of a settled body by its ref: %v", process, err)
		}
		if ok, err := l.log.Holds(c); !ok || err != nil {
			t.Errorf("process %d: the tombstone is not here: %v", process, err)
		}
		if list, _ := scrubAll(t, l.log, 1<<20); len(list) > 0 {
			t.Errorf("process %d: a scrub finds %v", process, list)
		}
	}
	must(t, l.store.Close())
}
