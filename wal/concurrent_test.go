package wal

import (
	"errors"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"

	"weida/fsync/memfs"
	"weida/segment"
)

// A scrub that reports a damaged body reads the pending set, which a trim changes. The race detector fails this test
// if the trim does that without the mutex.
func TestTrimDuringScrub(t *testing.T) {
	_, p := newScrubbed(t, 24)
	l, ref := p.log, segment.BodyRef{Term: 1, Seq: 12}
	l.Release(ref) // the scrub consults the pending set only for a body that is not retained

	var reports atomic.Int64
	var stop atomic.Bool
	// The owner waits at the end of the trim. Its next use of the mutex would order the accesses and hide the race.
	l.event = func(e Event) {
		for n := reports.Load() + 2; e.Kind == EventTrimmed && reports.Load() < n && !stop.Load(); {
			runtime.Gosched()
		}
	}
	var scrubs sync.WaitGroup
	defer scrubs.Wait()
	defer stop.Store(true)
	// Only the report is repeated. A whole scrub shares the pools of package fmt with the trim, which orders them too.
	s := l.NewScrub(func(Damage) { reports.Add(1) })
	v := s.segmentNow(l.segs.segmentOf(12).file.Segment)
	scrubs.Go(func() {
		for !stop.Load() {
			s.reportBody(&scrubFile{segment: v.n}, nil, v, ref, 0, &segment.CorruptError{})
		}
	})
	l.DropThrough(1)
	must(t, p.jobs())
	if l.First() != 2 {
		t.Fatalf("the log begins with entry %d, want 2", l.First())
	}
}

// NewBody, on any goroutine, forgets a file that a crash may have left unfinished. The race detector fails this test if
// the owner meanwhile reads the table of large bodies without the mutex.
func TestNewBodyDuringOwnerReads(t *testing.T) {
	c := commitOf(segment.BodyRef{Term: 1, Seq: 1}, 150_000, true)
	p := mustProcess(t, memfs.New(), processOptions{})
	_, err := p.log.NewBody(c.Ref, c.Length)
	must(t, errors.Join(err, p.log.Close()))
	l, err := p.store.OpenLog(testGroup)
	must(t, err)

	done := make(chan error, 1)
	go func() {
		_, err := l.NewBody(c.Ref, c.Length)
		done <- err
	}()
	if held, err := l.Holds(c); held || err != nil {
		t.Errorf("Holds = %v, %v for an unfinished body", held, err)
	}
	entry := segment.Entry{Index: 1, Term: 1, Data: segment.AppendData(nil, []segment.Commit{c}, nil)}
	if err := l.Append(&Append{Entries: []segment.Entry{entry}}); !errors.Is(err, ErrAbsent) {
		t.Errorf("Append = %v for an entry that names an unfinished body", err)
	}
	l.DropUnnamed(1)
	if j := l.Job(); j != nil {
		t.Errorf("job %q is offered, but nothing can be dropped", j.Kind)
	}
	must(t, <-done)
}
