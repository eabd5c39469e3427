package engine

import (
	"context"
	"time"

	"weida/broker/queue"
	"weida/broker/wire"
)

// firstUseGrace is the least time for which a new queue is ready, so that its creator can use it.
const firstUseGrace = time.Second

func hasLifetime(p queue.Policy) bool { return p.AutoDelete|p.Expires != 0 }

// graceLifetime gives the clients of an earlier leader ReattachGrace to use the queue again. A new queue has no policy
// yet, and gets no grace.
func (q *Queue) graceLifetime() {
	if hasLifetime(q.Policy()) {
		q.keptUntil.Store(new(q.o.Clock.Now().Add(ReattachGrace)))
	}
}

// announceUnused tells the node when the end of the queue's lifetime has got another time.
func (m *Machine) announceUnused() {
	var at uint64
	if m.leading {
		at, _ = m.q.state.UnusedUntil()
	}
	if at != m.unusedUntil && at != 0 && m.q.o.Unused != nil {
		m.q.o.Unused(m.q)
	}
	m.unusedUntil = at
}

// UntilUnused returns how long the leader has to wait before it proposes queue.EndUnused. ok is as for
// queue.State.UnusedUntil.
func (q *Queue) UntilUnused() (wait time.Duration, ok bool) {
	var at uint64
	var ended bool
	q.Read(func(s *queue.State) {
		at, ok = s.UnusedUntil()
		ended = s.Ended()
	})
	if !ok || ended {
		return 0, ok
	}
	wait = duration(at - min(at, q.Time()))
	if !q.Ready() {
		return max(wait, firstUseGrace), true
	}
	return max(wait, q.keptUntil.Load().Sub(q.o.Clock.Now())), true
}

// Keep counts as a use of a queue whose lifetime depends on its use. The code wire.QueueClosing says that it is too
// late, and the queue is about to be deleted. The other errors are those of Ask.
func (q *Queue) Keep(ctx context.Context) *wire.Error {
	if !hasLifetime(q.Policy()) {
		return nil
	}
	e, err := q.Ask(ctx, queue.Command{Kind: queue.Keep})
	if e.Kind == queue.Refused {
		return &wire.Error{Code: wire.QueueClosing, Detail: UnusedDetail}
	}
	return err
}

// UnusedDetail is the detail of the errors of a queue whose lifetime is over.
const UnusedDetail = "It was unused for longer than its lifetime allows"
