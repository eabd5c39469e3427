package session

import (
	"context"
	"sync"
	"time"

	"weida/broker/endpoint"
	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/internal/host/wait"
)

// A subscription that has lost its stream waits for its consumer to resume. If it is exclusive or the single active
// consumer, all others wait with it. So it ends at once if its owner is known to be gone.

const (
	// ownerCheck is how often a leader asks about the owners that a single active consumer waits for.
	ownerCheck = 250 * time.Millisecond
	// suspendedMax is the longest time for which a subscription waits for its consumer.
	suspendedMax = engine.ReattachGrace + endpoint.ClientIdleMax
)

// endBlockers detaches those of queue.State.Blockers whose owners are gone.
func (s *Server) endBlockers(ctx context.Context, q *engine.Queue, attach *queue.Command) {
	type blocker struct {
		subscription, owner string
		session             uint64
	}
	var list []blocker
	q.Read(func(state *queue.State) {
		state.Blockers(attach, func(subscription string, session uint64, owner string) {
			list = append(list, blocker{subscription, owner, session})
		})
	})
	for _, b := range list {
		switch {
		case s.o.OwnerGone != nil && s.o.OwnerGone(ctx, b.owner):
			q.Detach(b.subscription, b.session)
		case attach != nil: // it is refused anyway
			return
		}
	}
}

// endRestarted comes before a new consumer or receive. It returns the messages that the consumers of a node held before
// its restart, so that later messages do not overtake them.
func (s *Server) endRestarted(q *engine.Queue) {
	if s.o.OwnerRestarted != nil {
		q.DetachOwners(s.o.OwnerRestarted)
	}
}

// ownerWatches has the time until which the owners of each queue with a single active consumer are watched.
type ownerWatches struct {
	mu    sync.Mutex
	until map[*engine.LeaderTerm]time.Time // guarded by mu
}

// extend reports whether the watch is a new one.
func (w *ownerWatches) extend(term *engine.LeaderTerm) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.until == nil {
		w.until = make(map[*engine.LeaderTerm]time.Time)
	}
	_, watched := w.until[term]
	w.until[term] = time.Now().Add(suspendedMax)
	return !watched
}

// endIfOver ends a watch whose time has passed or whose context has ended, and reports whether it did.
func (w *ownerWatches) endIfOver(ctx context.Context, term *engine.LeaderTerm) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	over := ctx.Err() != nil || term.Context().Err() != nil || time.Now().After(w.until[term])
	if over {
		delete(w.until, term)
	}
	return over
}

// watchOwners is called when a consumer begins or loses its stream. Either may leave a single active consumer waiting
// for a suspended one.
func (c *consumer) watchOwners() {
	s, q, term := c.session.server, c.queue, c.term
	if !q.Delivery().SingleActiveConsumer || !s.owners.extend(term) {
		return
	}
	go func() {
		for !s.owners.endIfOver(s.work, term) {
			if wait.Sleep(s.work, ownerCheck) {
				s.endBlockers(s.work, q, nil)
			}
		}
	}()
}
