package fsync

import (
	"testing"
	"time"
)

// A part whose flush has ended is not detached, even before it is finished. Its goroutine continues as the loop, so a
// replacement would be a second loop.
func TestEndedFlushIsNotDetached(t *testing.T) {
	now := time.Unix(0, 0)
	f := NewFlusher(Options{Strategy: Files, LateAfter: time.Second, Now: func() time.Time { return now }})
	slow, other := f.NewTarget("slow", nil), f.NewTarget("other", nil)
	f.waiting = []*Target{other}
	r := newRound(f, []part{{t: slow}}, Files)
	r.onLoop = true
	p := r.takePart()
	now = now.Add(2 * time.Second)
	detach := func() int {
		r.mu.Lock()
		defer r.mu.Unlock()
		return r.detachSlowLocked(now)
	}
	p.worker = false // as flushPart does under the same lock, before it tells the target
	if n := detach(); n != 0 || p.detached {
		t.Fatalf("detached %d parts of a flush that has ended", n)
	}
	p.worker = true
	if n := detach(); n != 1 || !p.detached {
		t.Fatalf("detached %d parts of a flush that is stuck", n)
	}
}
