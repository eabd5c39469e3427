package cluster

import (
	"context"
	"errors"
	"maps"
	"sync"
	"time"

	"weida/broker/control"
	"weida/broker/engine"
	"weida/broker/queue"
	"weida/internal/host/wait"
)

// errNotLed ends a hand-over on a node that no longer leads the queue.
var errNotLed = errors.New("this node does not lead the queue")

// mayHandOver reports whether a queue may have messages for engine.Mover.HandOver. It reads none of them.
func (ms *Movers) mayHandOver(q *engine.Queue) (may bool) {
	if q.MayHandOver() {
		ms.registry.Read(func(s *control.State) { may = control.RoutesOf(s).SharesKeys(uint64(q.ID())) })
	}
	return may
}

// handOver runs engine.Mover.HandOver for a queue, if that may have work.
func (ms *Movers) handOver(ctx context.Context, q *engine.Queue) (err error) {
	if ms.mayHandOver(q) && !ms.runJob(ctx, q, func(ctx context.Context, m *engine.Mover) { err = m.HandOver(ctx) }) {
		return errNotLed
	}
	return err
}

// handOverLead is how long an ownerless queue keeps its keys, so that later messages stay behind those that it hands
// over.
const handOverLead = 5 * time.Second

// handOvers runs a hand-over when a queue has lost its owner, and again after each change of its messages or of the
// routes. The expirer repeats one that has failed. One goroutine at a time calls its methods.
type handOvers struct {
	movers  *Movers
	ended   func(uid uint64) // is called from another goroutine
	running sync.WaitGroup
	last    map[*engine.Queue]handOverRun
}

// handOverRun is one hand-over of a queue.
type handOverRun struct {
	next, routes uint64 // the queue's next offset and the version of the routes when it began
	done         chan struct{}
}

// advance starts the hand-over that a queue needs. It reports whether the queue keeps its keys for now.
func (h *handOvers) advance(ctx context.Context, q *engine.Queue) (keepsKeys bool) {
	last, repeats := h.last[q]
	run := handOverRun{done: make(chan struct{})}
	q.Read(func(s *queue.State) { run.next = s.Next() })
	h.movers.registry.Read(func(s *control.State) { run.routes = control.RoutesOf(s).Version() })
	switch {
	case !q.Ownerless() || !h.movers.mayHandOver(q):
		return false
	case repeats && !wait.Closed(last.done):
		return true
	case repeats && run.next == last.next && run.routes == last.routes:
		return false
	}
	h.last[q] = run
	h.running.Go(func() {
		ctx, cancel := context.WithTimeout(ctx, handOverLead)
		defer cancel()
		_ = h.movers.handOver(ctx, q) // the expirer reports a failure
		close(run.done)
		h.ended(uint64(q.ID()))
	})
	return !repeats
}

// forget drops the records of the queues that have an owner again, or that this node no longer leads.
func (h *handOvers) forget() {
	maps.DeleteFunc(h.last, func(q *engine.Queue, _ handOverRun) bool { return servedTerm(q) == nil || !q.Ownerless() })
}
