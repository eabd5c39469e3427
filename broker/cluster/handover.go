package cluster

import (
	"context"
	"errors"
	"maps"
	"sync"
	"time"

	"weida/broker/control"
	"weida/broker/queue/engine"
	"weida/broker/queue/mover"
	"weida/internal/host/wait"
)

// errNotLed ends a hand-over on a node that no longer leads the queue.
var errNotLed = errors.New("this node does not lead the queue")

// mayHandOver reports whether a queue may have messages for mover.Mover.HandOver. It reads none of them.
func (ms *Movers) mayHandOver(q *engine.Queue) (may bool) {
	if q.MayHandOver() {
		ms.registry.Read(func(s *control.State) { may = control.RoutesOf(s).IsBehindHash(uint64(q.ID())) })
	}
	return may
}

// HandsOver reports whether a queue that this node leads has messages to hand over, and why that has last failed.
func (m *Manager) HandsOver(q *engine.Queue) (_ bool, trouble string) {
	m.expirer.mu.Lock()
	trouble = m.expirer.troubles[q]
	m.expirer.mu.Unlock()
	return trouble != "" || m.Movers.mayHandOver(q), trouble
}

// handOver runs mover.Mover.HandOver for a queue, if that may have work.
func (ms *Movers) handOver(ctx context.Context, q *engine.Queue) (err error) {
	if ms.mayHandOver(q) && !ms.runJob(ctx, q, func(ctx context.Context, m *mover.Mover) { err = m.HandOver(ctx) }) {
		return errNotLed
	}
	return err
}

// handOvers runs a hand-over whenever an ownerless queue may need one. One goroutine at a time calls its methods.
type handOvers struct {
	movers  *Movers
	ended   func(uid uint64) // is called from another goroutine
	running sync.WaitGroup
	last    map[*engine.Queue]*handOverRun
}

// handOverRun is one hand-over of a queue. Its last two fields are set before done is closed.
type handOverRun struct {
	done   chan struct{}
	failed bool
	next   time.Time // the earliest start of the next one
}

// advance starts the hand-over that a queue needs. It reports whether the queue keeps its keys for now. It does so
// until one hand-over has succeeded, so that later messages stay behind the earlier ones of their keys.
func (h *handOvers) advance(ctx context.Context, q *engine.Queue) (keepsKeys bool) {
	last := h.last[q]
	switch {
	case !q.Ownerless():
		return false
	case last != nil && !wait.Closed(last.done):
		return true
	case !h.movers.mayHandOver(q):
		return false
	case last != nil && time.Now().Before(last.next):
		return last.failed
	}
	run := &handOverRun{done: make(chan struct{})}
	h.last[q] = run
	h.running.Go(func() {
		began := time.Now()
		run.failed = h.movers.handOver(ctx, q) != nil // the expirer repeats it, and reports the failure
		if counts := q.Counts(); run.failed || counts.Unsettled+counts.Dead > 0 {
			run.next = time.Now().Add(retryWait(began))
		}
		close(run.done)
		h.ended(uint64(q.ID()))
	})
	return last == nil || last.failed
}

// retryWait is the wait after a hand-over that has left messages. It may have read the whole backlog.
func retryWait(began time.Time) time.Duration { return expiryRetry + 4*time.Since(began) }

// forget drops the records of the queues that have an owner again, or that this node no longer leads.
func (h *handOvers) forget() {
	maps.DeleteFunc(h.last, func(q *engine.Queue, _ *handOverRun) bool { return servedTerm(q) == nil || !q.Ownerless() })
}
