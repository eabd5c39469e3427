package engine

import (
	"context"
	"sync/atomic"
	"time"

	"weida/broker/queue"
	"weida/broker/wire"
	"weida/internal/host/slowlock"
)

// firstUseGrace is the least time for which a new queue is ready, so that its creator can use it.
const firstUseGrace = time.Second

// lastDeadLettersWait limits how long the end of a queue waits for messages that are about to become dead letters.
const lastDeadLettersWait = 30 * time.Second

// deletionWait is how long the leader leaves the deletion of a queue to the caller of EndIf.
const deletionWait = 5 * time.Second

// ending is what the leader knows of the end of a queue's lifetime, beside the log.
type ending struct {
	// mu is held while an EndUnused is proposed. A Keep therefore either prevents that command, or follows it in the log.
	mu    slowlock.Mutex
	keeps atomic.Uint64 // changed under mu; counts the calls of Keep

	deletedAt atomic.Pointer[time.Time] // see EndIf; may be nil

	deadline   uint64 // guarded by mu; the time of State.KeptUntil that lastExpiry is for
	lastExpiry uint64 // guarded by mu; the queue waits for the messages that expire up to this queue time
}

func hasLifetime(p queue.Policy) bool { return p.AutoDelete|p.Expires != 0 }

// graceLifetime gives the clients of an earlier leader ReattachGrace to use the queue again. A new queue has no policy
// yet, and gets no grace.
func (q *Queue) graceLifetime() {
	if hasLifetime(q.Policy()) {
		q.keptUntil.Store(new(q.o.Clock.Now().Add(ReattachGrace)))
	}
}

// announceUnused tells the node when the end of the queue's lifetime has got another time, its owner has gone
// or come, or it may have messages to hand over.
func (m *Machine) announceUnused() {
	var at uint64
	if m.leading {
		at, _ = m.q.state.KeptUntil()
	}
	ownerless := m.leading && m.q.isOwnerless(m.q.state)
	changed := (at != m.unusedUntil && at != 0) || ownerless != m.ownerless
	if (changed || (ownerless && mayHandOver(m.q.state))) && m.q.o.Unused != nil {
		m.q.o.Unused(m.q)
	}
	m.unusedUntil = at
	m.ownerless = ownerless
}

// Ownerless is queue.State.Ownerless, unless a client that polls has taken the place of the last consumer. None can
// in a queue with DeleteOnCancel.
func (q *Queue) Ownerless() bool { return read(q, q.isOwnerless) }

func (q *Queue) isOwnerless(s *queue.State) bool {
	return s.Ownerless() && (!q.polled.Load() || q.spec.Load().DeleteOnCancel)
}

// notePoll is called on the shard after each command. Only a poll after the last consumer takes its place.
func (q *Queue) notePoll(c *queue.Command) {
	asks := c.Kind == queue.Attach || c.Kind == queue.Limit || c.Kind == queue.Grant
	if c.Kind == queue.Lease || (asks && queue.IsPull(c.Subscription)) {
		q.polled.Store(q.state.Ownerless())
	} else if c.Kind == queue.Attach {
		q.polled.Store(false)
	}
}

// CheckOwner refuses a pull, a poll or a pause that would keep the queue of a client that has gone.
func (q *Queue) CheckOwner() *wire.Error {
	if q.spec.Load().DeleteOnCancel && q.Ownerless() {
		return &wire.Error{Code: wire.QueueClosing, Detail: "It has lost its last consumer"}
	}
	return nil
}

// UntilUnused returns how long the leader has to wait before it proposes queue.EndUnused. ok is as for
// queue.State.KeptUntil.
func (q *Queue) UntilUnused() (wait time.Duration, ok bool) {
	var at uint64
	var ended bool
	q.Read(func(s *queue.State) {
		at, ok = s.KeptUntil()
		ended = s.Ended()
	})
	if at := q.ending.deletedAt.Load(); ended && at != nil {
		return max(at.Sub(q.o.Clock.Now()), 0), ok
	}
	if !ok || ended {
		return 0, ok
	}
	wait = Duration(at - min(at, q.Time()))
	if !q.Ready() {
		return max(wait, firstUseGrace), true
	}
	return max(wait, q.keptUntil.Load().Sub(q.o.Clock.Now())), true
}

// EndUnused ends a queue that has been unused for its lifetime. It returns how long to wait first, or 0 after an
// attempt. delay is asked in the same way.
//
// A queue with a dead-letter route first waits for the messages that are about to expire. They may have been stored
// late, and a queue that delays messages would otherwise delete them.
//
// After the end, the leader proposes the deletion with the version of the resource that it has read. A new leader
// finds the queue ended, and proposes that again. A new lifetime in the spec opens the queue again, and the older
// deletion then fails by its version.
func (q *Queue) EndUnused(ctx context.Context, delay func() time.Duration) time.Duration {
	keeps := q.ending.keeps.Load()
	if wait, ends := q.UntilUnused(); wait > 0 || !ends {
		return wait
	}
	if wait := q.untilLastDeadLetter(false); wait > 0 {
		return wait
	}
	if wait := delay(); wait > 0 {
		return wait
	}
	if wait := q.untilLastDeadLetter(true); wait > 0 {
		return wait
	}
	q.endUnlessKept(ctx, keeps, queue.Command{Kind: queue.EndUnused})
	return 0
}

// untilLastDeadLetter returns the time until the next expiry that the queue's end waits for, or 0. The first call with
// begin after a use decides which expiries those are, so later messages cannot keep the queue for ever.
func (q *Queue) untilLastDeadLetter(begin bool) (wait time.Duration) {
	e, now := &q.ending, q.Time()
	e.mu.Lock()
	defer e.mu.Unlock()
	q.Read(func(s *queue.State) {
		deadline, unused := s.KeptUntil()
		if begin && unused && e.deadline != deadline {
			e.deadline = deadline
			e.lastExpiry = now + min(s.Policy().Expires, millis(lastDeadLettersWait))
		}
		if next, ok := s.NextDeadLetter(); ok && !s.Ended() && e.deadline == deadline && next <= e.lastExpiry {
			wait = Duration(max(next, now+1) - now)
		}
	})
	return wait
}

// EndAbandoned ends the queue if queue.State.Abandoned holds, and allowed then returns true.
func (q *Queue) EndAbandoned(ctx context.Context, allowed func() bool) {
	keeps := q.ending.keeps.Load()
	var abandoned bool
	if q.Read(func(s *queue.State) { abandoned = s.Abandoned() }); abandoned && allowed() {
		q.endUnlessKept(ctx, keeps, queue.Command{Kind: queue.EndUnused, AtOnce: true})
	}
}

// endUnlessKept proposes an EndUnused, unless Keep was called since ending.keeps had a value.
func (q *Queue) endUnlessKept(ctx context.Context, keeps uint64, end queue.Command) {
	q.ending.mu.Lock()
	defer q.ending.mu.Unlock()
	if q.ending.keeps.Load() == keeps {
		_, _ = q.Ask(ctx, end) // the caller reads the result from the state
	}
}

// EndIf ends the queue if it has no message, or no consumer, and reports whether it has ended. The caller then deletes
// it. The leader does so after deletionWait, in case the caller has failed.
func (q *Queue) EndIf(ctx context.Context, ifEmpty, ifUnused bool) (bool, *wire.Error) {
	q.ending.deletedAt.Store(new(q.o.Clock.Now().Add(deletionWait)))
	_, err := q.Ask(ctx, queue.Command{Kind: queue.EndUnused, IfEmpty: ifEmpty, IfUnused: ifUnused})
	return read(q, (*queue.State).Ended), err
}

// Keep counts as a use of a queue whose lifetime depends on its use. A passive one only renews an expiry, and does not
// keep a queue that has lost its owner. The code wire.QueueClosing says that it is too late, and the queue is about to
// be deleted. The other errors are those of Ask.
func (q *Queue) Keep(ctx context.Context, passive bool) *wire.Error {
	policy := q.Policy()
	if read(q, (*queue.State).Ended) {
		return &wire.Error{Code: wire.QueueClosing, Detail: UnusedDetail}
	}
	if !hasLifetime(policy) || (passive && (policy.Expires == 0 || q.Ownerless())) {
		return nil
	}
	q.ending.mu.Lock()
	q.ending.keeps.Add(1)
	q.ending.mu.Unlock()
	declares := policy.AutoDelete != 0 && !passive
	e, err := q.Ask(ctx, queue.Command{Kind: queue.Keep, Declares: declares})
	if e.Kind == queue.Refused {
		return &wire.Error{Code: wire.QueueClosing, Detail: UnusedDetail}
	}
	return err
}

// UnusedDetail is the detail of the errors of a queue whose lifetime is over.
const UnusedDetail = "It was unused for longer than its lifetime allows"
