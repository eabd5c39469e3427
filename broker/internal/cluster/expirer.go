package cluster

import (
	"context"
	"sync"
	"time"

	"weida/broker/control"
	"weida/broker/engine"
	"weida/broker/internal/registry"
	"weida/broker/queue"
)

// expiryRetry is the wait after an attempt to delete an unused queue.
const expiryRetry = 250 * time.Millisecond

// expirer deletes the queues that this node leads, once they have been unused for longer than their lifetime allows.
// It has a goroutine for each such queue that is unused now.
type expirer struct {
	registry *registry.Registry
	catchUp  func(context.Context) bool // Manager.CatchUp

	mu      sync.Mutex
	tasks   *tasks                          // guarded by mu; nil unless the node runs
	running map[*engine.Queue]chan struct{} // guarded by mu; wakes the queue's goroutine
}

func (e *expirer) start() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.tasks, e.running = newTasks(), make(map[*engine.Queue]chan struct{})
}

func (e *expirer) stop() {
	e.mu.Lock()
	t := e.tasks
	e.tasks = nil
	e.mu.Unlock()
	if t != nil {
		t.stop()
	}
}

// watch is engine.Options.Unused.
func (e *expirer) watch(q *engine.Queue) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.tasks == nil {
		return
	}
	if e.running[q] == nil {
		wake := make(chan struct{}, 1)
		e.running[q] = wake
		e.tasks.run(func(ctx context.Context) { e.run(ctx, q, wake) })
	}
	select {
	case e.running[q] <- struct{}{}:
	default:
	}
}

// next returns the term in which this node leads an unused queue, and the time that the queue has left. If it returns
// nil, the queue's goroutine must end, and a later call of watch starts another.
func (e *expirer) next(q *engine.Queue) (*engine.LeaderTerm, time.Duration) {
	e.mu.Lock()
	defer e.mu.Unlock()
	term := servedTerm(q)
	wait, unused := q.UntilUnused()
	if term == nil || !unused {
		delete(e.running, q)
		return nil, 0
	}
	return term, wait
}

func (e *expirer) run(ctx context.Context, q *engine.Queue, wake <-chan struct{}) {
	for ctx.Err() == nil {
		term, wait := e.next(q)
		if term == nil {
			return
		}
		if wait == 0 {
			e.expire(ctx, q)
			wait = expiryRetry
		}
		select {
		case <-time.After(wait):
		case <-wake:
		case <-term.Done():
		case <-q.Gone():
		case <-ctx.Done():
		}
	}
}

// expire makes one attempt to delete a queue. It ends the queue only if the control group has a leader, because an
// ended queue is of no use until it is deleted.
func (e *expirer) expire(ctx context.Context, q *engine.Queue) {
	ctx, cancel := context.WithTimeout(ctx, registry.CommitTimeout)
	defer cancel()
	if !e.catchUp(ctx) {
		return
	}
	k, exists := e.registry.QueueOf(uint64(q.ID()))
	policy := engine.PolicyOf(&k.Spec)
	if !exists || k.Metadata.DeletionTimestamp != 0 || q.Policy() != policy {
		return
	}
	if _, err := q.Ask(ctx, queue.Command{Kind: queue.EndUnused}); err != nil {
		return
	}
	var ended bool
	if q.Read(func(s *queue.State) { ended = s.Ended() && s.Policy() == policy }); !ended {
		return
	}
	messages, deletion := q.Counts().Present(), control.ExpireQueue(&k, time.Now().UnixMilli())
	switch res, err := e.registry.Propose(ctx, control.Command{Mutation: &deletion}); {
	case err != nil:
		q.Log().Warn("the deletion of an unused queue may not be committed", "messages", messages, "err", err)
	case res.Changed:
		q.Log().Info("unused queue deleted", "messages", messages, "auto_delete", k.Spec.Lifetime.AutoDelete,
			"expires", time.Duration(k.Spec.Lifetime.Expires))
	}
}
