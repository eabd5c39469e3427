package exchange

import (
	"sync"
	"time"
)

const (
	// wideMin is the number of queues from which the waker wakes the targets of a message.
	wideMin = 64
	// wakeBatch is how many targets the waker wakes before it lets other goroutines run.
	wakeBatch = 2
	// wakeDelayMax is the longest that it delays a target so. A busy node must not make a queue look unavailable.
	wakeDelayMax = SenderPatience / 3
)

// waker wakes the targets of messages with many queues, a few at a time. Go runs goroutines in the order in which they
// became ready. If a thousand targets became ready at once, each step of another client's publish would wait for all.
//
// The copies are in their backlogs meanwhile, so their order is kept, and a target that is woken later sends more of
// them at once. Any goroutine may call add.
type waker struct {
	spawn func(func())
	yield func() // runtime.Gosched

	mu      sync.Mutex
	list    []wakeup // guarded by mu; oldest first
	running bool     // guarded by mu; a goroutine is in run
}

// wakeup is a backlog that waits for the waker.
type wakeup struct {
	backlog *backlog
	since   time.Time
}

// isWide reports whether the waker wakes the targets of a message. Only a Sender's targets have the patience for that.
func (m *Message) isWide() bool { return m.numbered && len(m.queues) >= wideMin }

// add has the target of a backlog woken soon.
func (w *waker) add(b *backlog) {
	if b.listed.Swap(true) {
		return
	}
	w.mu.Lock()
	w.list = append(w.list, wakeup{b, time.Now()})
	idle := !w.running
	w.running = true
	w.mu.Unlock()
	if idle {
		w.spawn(w.run)
	}
}

func (w *waker) run() {
	for woken := 0; ; woken++ {
		next, ok := w.next()
		if !ok {
			return
		}
		if woken > 0 && woken%wakeBatch == 0 && time.Since(next.since) < wakeDelayMax {
			w.yield()
		}
		next.backlog.listed.Store(false)
		next.backlog.wake()
	}
}

// next removes the oldest wakeup. If there is none, the caller must end.
func (w *waker) next() (next wakeup, ok bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.running = len(w.list) > 0; !w.running {
		w.list = nil
		return next, false
	}
	next, w.list = w.list[0], w.list[1:]
	return next, true
}
