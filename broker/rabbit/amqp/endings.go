package amqp

import (
	"slices"
	"sync"
	"time"
)

const (
	// endingsMax limits the consumers of a node that end at the same time. Each takes about twice its usual memory then.
	endingsMax = 512
	// endingsStall is how long others wait while none of those finishes. Their queues may have no leader.
	endingsStall = time.Second
)

// endings runs the steps with which consumers end. A step that waits for its turn has no goroutine. The zero value is
// ready.
type endings struct {
	mu      sync.Mutex
	running int         // guarded by mu; the goroutines since the last stall
	stalls  int         // guarded by mu
	waiting []func()    // guarded by mu
	timer   *time.Timer // guarded by mu; calls startAll
}

// start does not block.
func (e *endings) start(step func()) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.running < endingsMax {
		e.running++
		go e.run(step, e.stalls)
		return
	}
	if len(e.waiting) == 0 {
		e.timer = time.AfterFunc(endingsStall, e.startAll)
	}
	e.waiting = append(e.waiting, step)
}

func (e *endings) run(step func(), stalls int) {
	for ; step != nil; step = e.next(stalls) {
		step()
	}
}

// next returns the next step for a goroutine that began after some stalls, or nil. The newest step goes first, so that
// one basic.cancel does not wait for the thousands of consumers of another client.
func (e *endings) next(stalls int) func() {
	e.mu.Lock()
	defer e.mu.Unlock()
	if stalls != e.stalls {
		return nil
	}
	if len(e.waiting) == 0 {
		e.running--
		return nil
	}
	last := len(e.waiting) - 1
	step := e.waiting[last]
	e.waiting = slices.Delete(e.waiting, last, last+1)
	e.timer.Reset(endingsStall)
	if len(e.waiting) == 0 {
		e.waiting = nil
		e.timer.Stop()
	}
	return step
}

// startAll ends a stall. The steps so far no longer count against endingsMax.
func (e *endings) startAll() {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, step := range e.waiting {
		go step()
	}
	e.waiting = nil
	e.running = 0
	e.stalls++
}
