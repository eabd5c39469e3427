package cluster

import (
	"cmp"
	"context"
	"sync"
	"time"

	"weida/broker/cluster/registry"
	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/internal/host/wait"
)

// expiryRetry is the wait after an attempt to delete an unused queue.
const expiryRetry = 250 * time.Millisecond

// holdsPatience is how long after the end of a lifetime the expirer still asks for holds. No hold lasts that long, so
// it only limits the wait for a node that does not answer.
const holdsPatience = 3 * time.Minute

// An abandoned queue waits up to lastMovesWait for its moves, and looks every lastMovesPoll.
const (
	lastMovesWait = 3 * time.Second
	lastMovesPoll = 5 * time.Millisecond
)

// expirer deletes the queues that this node leads, once they have been unused for longer than their lifetime allows.
// It has a goroutine for each such queue that is unused now.
type expirer struct {
	registry *registry.Registry
	movers   *Movers
	catchUp  func(context.Context) bool                                         // Manager.CatchUp
	held     func(context.Context, *control.Queue, time.Duration) time.Duration // Config.Held

	mu      sync.Mutex
	tasks   *tasks                          // guarded by mu; nil unless the node runs
	running map[*engine.Queue]chan struct{} // guarded by mu; wakes the queue's goroutine
	// troubles says why the last hand-over of a queue in running has failed. It is guarded by mu.
	troubles map[*engine.Queue]string
}

func (e *expirer) start() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.tasks, e.running = newTasks(), make(map[*engine.Queue]chan struct{})
	e.troubles = make(map[*engine.Queue]string)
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

// watchLifetime is engine.Options.Unused.
func (m *Manager) watchLifetime(q *engine.Queue) {
	m.expirer.watch(q)
	m.owners.watch(q)
}

// watch makes sure that a goroutine waits for the end of a queue's lifetime.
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
	wait.Notify(e.running[q])
}

// next returns the term in which this node leads an unused queue, and the time that the queue has left. If it returns
// nil, the queue's goroutine must end, and a later call of watch starts another.
func (e *expirer) next(q *engine.Queue) (*engine.LeaderTerm, time.Duration) {
	e.mu.Lock()
	defer e.mu.Unlock()
	term := servedTerm(q)
	left, unused := q.UntilUnused()
	if term == nil || !unused {
		delete(e.running, q)
		delete(e.troubles, q)
		return nil, 0
	}
	return term, left
}

func (e *expirer) run(ctx context.Context, q *engine.Queue, wake <-chan struct{}) {
	for reported := false; ctx.Err() == nil; {
		term, left := e.next(q)
		if term == nil {
			return
		}
		if left == 0 {
			var err error
			if left, err = e.handOverAndExpire(ctx, q); err != nil && !reported && ctx.Err() == nil {
				reported = true
				q.Log().Warn("an unused queue stays until the other queues of its hashing exchange take its messages",
					"why", err)
			}
		}
		select {
		case <-time.After(left):
		case <-wake:
		case <-term.Done():
		case <-q.Gone():
		case <-ctx.Done():
		}
	}
}

// handOverAndExpire returns how long to wait before the next attempt.
func (e *expirer) handOverAndExpire(ctx context.Context, q *engine.Queue) (time.Duration, error) {
	began := time.Now()
	err := e.movers.handOver(ctx, q)
	e.mu.Lock()
	delete(e.troubles, q)
	if err != nil {
		e.troubles[q] = err.Error()
	}
	e.mu.Unlock()
	if err != nil {
		return retryWait(began), err
	}
	return cmp.Or(e.expire(ctx, q), expiryRetry), nil
}

// current returns a queue's record if the queue may end now. The control group must have a leader, because an ended
// queue is of no use until it is deleted.
func (e *expirer) current(ctx context.Context, q *engine.Queue) (control.Queue, bool) {
	if !e.catchUp(ctx) {
		return control.Queue{}, false
	}
	k, exists := e.registry.QueueOf(uint64(q.ID()))
	return k, exists && k.Metadata.DeletionTimestamp == 0 && q.Policy() == engine.PolicyOf(&k.Spec)
}

// expire makes one attempt to delete a queue. It returns how long to wait before the next one, or 0.
func (e *expirer) expire(ctx context.Context, q *engine.Queue) time.Duration {
	ctx, cancel := context.WithTimeout(ctx, registry.CommitTimeout)
	defer cancel()
	k, exists := e.registry.QueueOf(uint64(q.ID()))
	if exists && k.Metadata.DeletionTimestamp == 0 && hasEnded(q, &k) {
		e.delete(ctx, q, &k) // the control leader refuses that if the record is out of date
		return 0
	}
	left := q.EndUnused(ctx, func() time.Duration {
		var ok bool
		if k, ok = e.current(ctx, q); !ok {
			return expiryRetry
		}
		if left := e.untilExpiry(q, &k); left > 0 {
			return left
		}
		return e.untilReleased(ctx, q, &k)
	})
	if left == 0 && hasEnded(q, &k) {
		e.delete(ctx, q, &k)
	}
	return left
}

// untilExpiry returns how long a queue that a client has declared again waits for its next consumer.
func (e *expirer) untilExpiry(q *engine.Queue, k *control.Queue) time.Duration {
	var deadline uint64
	var collects bool
	q.Read(func(s *queue.State) { deadline = s.RedeclaredUntil() })
	if e.registry.Read(func(s *control.State) { collects = s.CollectsResults(k) }); collects {
		return 0
	}
	return time.Duration(deadline-min(deadline, q.Time())) * time.Millisecond
}

// untilReleased returns how long the clients that have declared a queue still hold it.
func (e *expirer) untilReleased(ctx context.Context, q *engine.Queue, k *control.Queue) time.Duration {
	var deadline uint64
	q.Read(func(s *queue.State) { deadline, _ = s.KeptUntil() })
	overdue := time.Duration(max(q.Time(), deadline)-deadline) * time.Millisecond
	if e.held == nil || q.Ownerless() || hasEnded(q, k) || overdue > holdsPatience {
		return 0
	}
	return e.held(ctx, k, overdue)
}

// hasEnded reports whether a queue has ended under the spec of its record.
func hasEnded(q *engine.Queue, k *control.Queue) (ended bool) {
	q.Read(func(s *queue.State) { ended = s.Ended() && s.Policy() == engine.PolicyOf(&k.Spec) })
	return ended
}

// EndAbandoned ends a queue with DeleteOnCancel that this node leads, if its last consumer has left. It reports whether
// the queue has ended. Its deletion follows.
func (m *Manager) EndAbandoned(ctx context.Context, q *engine.Queue) (ended bool) {
	moves, cancel := context.WithTimeout(ctx, lastMovesWait)
	defer cancel()
	awaitLastMoves(moves, q)
	q.EndAbandoned(ctx, func() bool {
		k, ok := m.expirer.current(ctx, q)
		return ok && k.Spec.DeleteOnCancel && m.Movers.handOver(moves, q) == nil
	})
	if q.Read(func(s *queue.State) { ended = s.Ended() }); ended {
		m.expirer.watch(q)
	}
	return ended
}

// awaitLastMoves waits for the dead letters of an abandoned queue to leave, unless their move is in trouble.
func awaitLastMoves(ctx context.Context, q *engine.Queue) {
	for {
		var moves bool
		q.Read(func(s *queue.State) { moves = s.Abandoned() && (s.Moving() != 0 || s.CanMove()) })
		if !moves || q.MoveTrouble() != "" || !wait.Sleep(ctx, lastMovesPoll) {
			return
		}
	}
}

// delete deletes a queue that has ended.
func (e *expirer) delete(ctx context.Context, q *engine.Queue, k *control.Queue) {
	if e.movers.handOver(ctx, q) != nil { // a message has come just before the end
		return
	}
	counts := q.Counts()
	messages, deletion := counts.Present(), control.ExpireQueue(k, time.Now().UnixMilli())
	switch res, err := e.registry.Propose(ctx, control.Command{Mutation: &deletion}); {
	case err != nil:
		q.Log().Warn("the deletion of an unused queue may not be committed", "messages", messages, "err", err)
	case res.Changed && counts.Delayed > 0:
		q.Log().Warn("an unused queue was deleted with messages that were not due yet", "messages", messages,
			"delayed", counts.Delayed)
	case res.Changed:
		q.Log().Info("unused queue deleted", "messages", messages, "auto_delete", k.Spec.Lifetime.AutoDelete,
			"expires", time.Duration(k.Spec.Lifetime.Expires))
	}
}
