package wal

import (
	"bytes"
	"errors"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"

	"weida/fsync"
	"weida/fsync/memfs"
	"weida/segment"
)

// A scrub that reports a damaged body reads the pending set, which a trim changes. The race detector fails this test
// if the trim does that without the mutex.
func TestTrimDuringScrub(t *testing.T) {
	disk, p := newScrubbed(t, 24)
	l, ref := p.log, segment.BodyRef{Term: 1, Seq: 12}
	l.Release(ref) // the scrub consults the pending set only for a body that is not retained
	path := l.segPath(l.segs.segmentOf(12).file.Segment)
	raw, err := disk.Bytes(path)
	must(t, err)
	at := bytes.Index(raw, payload(ref, 300))
	f, err := disk.Open(path, fsync.ReadWrite)
	must(t, err)
	_, err = f.WriteAt([]byte{^raw[at]}, int64(at))
	must(t, errors.Join(err, f.Sync(), f.Close()))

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
	scrubs.Go(func() {
		for !stop.Load() {
			var found []Damage
			_, _, err := l.NewScrub(func(d Damage) { found = append(found, d) }).Step(1 << 30)
			if err != nil || len(found) != 1 || found[0].Ref != ref {
				t.Errorf("the scrub found %+v, %v; want body %v", found, err, ref)
				stop.Store(true)
			}
			reports.Add(1)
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
