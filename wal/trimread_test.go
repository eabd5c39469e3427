package wal

import (
	"errors"
	"testing"

	"weida/fsync/memfs"
	"weida/segment"
)

// duringTrim returns a log whose trim job has removed its first segment, and whose owner has not called Advance since.
func duringTrim(t *testing.T) *life {
	t.Helper()
	l := mustLife(t, memfs.New(), lifeOptions{})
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
			l.log.mu.Lock()
			defer l.log.mu.Unlock()
			l.log.closeSealedLocked(0)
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
	l.log.terms = nil // as after a restart
	if _, err := l.log.Term(2); !errors.Is(err, ErrTrimmed) {
		t.Errorf("Term: %v, want ErrTrimmed", err)
	}
}

// The scrub does not take a file that a running trim has removed for a lost one.
func TestScrubDuringTrim(t *testing.T) {
	if list, _ := scrubAll(t, duringTrim(t).log, 1<<20); len(list) > 0 {
		t.Errorf("the scrub reports %+v", list)
	}
}
