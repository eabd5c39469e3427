package engine

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"weida/broker/control"
	"weida/broker/wire"
	"weida/raftstore"
)

// Offer returns the strongest evidence that the queue can give. A queue that still has an owner offers one replica,
// even if its spec asks for more.
func (q *Queue) Offer() wire.Evidence {
	spec := q.spec.Load()
	if q.Replicated() && spec.Replicas > 1 {
		return wire.Replicated(uint32(min(spec.Replicas, raftstore.MaxVoters)), PersistenceOf(spec))
	}
	return wire.Stored(PersistenceOf(spec))
}

// PersistenceOf returns the level at which a queue with this spec counts a replica.
func PersistenceOf(spec *control.QueueSpec) wire.Persistence {
	if spec.Durability == control.Written {
		return wire.Written
	}
	return wire.Flushed
}

// mayBeWritten reports whether the entry of a proposal may be acknowledged before it is flushed. A message that wants
// flushed is a mover's, or was admitted just before the durability changed. It gets what it wants.
func (r *proposer) mayBeWritten(p *proposal) bool {
	if r.spec.Load().Durability != control.Written {
		return false
	}
	for i := range p.messages {
		if p.messages[i].want.Persistence == wire.Flushed {
			return false
		}
	}
	return true
}

// checkWant refuses a want that exceeds the offer, and names the setting that limits the offer.
func (q *Queue) checkWant(want wire.Want) *wire.Error {
	offer, why := q.Offer(), ""
	switch {
	case offer.Covers(want):
		return nil
	case want.Replicas <= offer.Replicas:
		why = "its durability is written"
	case offer.Replicas == 1:
		why = "it has one replica"
	default:
		why = fmt.Sprintf("it has %d replicas", offer.Replicas)
	}
	return &wire.Error{
		Code: wire.NotOffered, Detail: fmt.Sprintf("Wanted %v, but the queue offers at most %v because %s", want, offer, why),
	}
}

// durable returns the index up to which commands have the durability that the queue is configured for. In a replicated
// group a committed entry is on a majority, as durably as the spec asked when the entry was proposed.
func (m *Machine) durable() raftstore.Index {
	if m.q.Replicated() || m.q.spec.Load().Durability == control.Written {
		return m.marks.Applied
	}
	return m.marks.Flushed
}

// reached returns the evidence that the applied entry of p has now. It is derived from the watermarks and the kind of
// the entry, and never copied from a request. The zero value means that no replica is known to hold the entry.
//
// It holds for a duplicate in p too: a log is written and flushed in order, and the first copy is in an earlier entry.
func (m *Machine) reached(p *proposal) wire.Evidence {
	i := p.index
	if !m.q.Replicated() {
		if i <= m.marks.Flushed && !(p.written && p.flush) {
			return wire.Stored(wire.Flushed)
		}
		return wire.Stored(wire.Written)
	}
	switch n := m.marks.HeldBy(i); {
	case n > 1 && p.written:
		return wire.Replicated(uint32(n), wire.Written)
	case n > 1:
		return wire.Replicated(uint32(n), wire.Flushed)
	case p.written && (n == 1 || i <= m.marks.Written):
		return wire.Stored(wire.Written)
	case n == 1 || i <= m.marks.Flushed:
		return wire.Stored(wire.Flushed)
	}
	return wire.Evidence{}
}

// replicaWait holds the committed proposals that are on fewer replicas than they want. The shard visits them when the
// watermarks move, and a timer visits them at the earliest deadline.
type replicaWait struct {
	clock   Clock
	expired func() // called after the timer has answered messages

	mu        sync.Mutex
	proposals []*proposal // guarded by mu, with their messages
	stopTimer func() bool // guarded by mu; nil while there are no proposals
	timerAt   time.Time   // guarded by mu
}

// add starts the timeouts of a proposal that has just been committed.
func (w *replicaWait) add(p *proposal) {
	w.mu.Lock()
	defer w.mu.Unlock()
	p.committed = w.clock.Now()
	p.updateDeadline()
	w.proposals = append(w.proposals, p)
	w.setTimerLocked()
}

// advance answers the messages that have reached their want.
func (w *replicaWait) advance(reached func(*proposal) wire.Evidence) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.removeLocked(func(p *proposal) bool { return p.advance(reached(p)) })
}

func (w *replicaWait) empty() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.proposals) == 0
}

// clear removes all proposals and returns them.
func (w *replicaWait) clear() []*proposal {
	w.mu.Lock()
	defer w.mu.Unlock()
	list := w.proposals
	w.proposals = nil
	w.setTimerLocked()
	return list
}

// expire answers the messages whose deadline has passed with the evidence that they have reached.
func (w *replicaWait) expire() {
	now := w.clock.Now()
	w.mu.Lock()
	w.removeLocked(func(p *proposal) bool { return !p.deadline.After(now) && p.expire(now) })
	w.stopTimer = nil
	w.setTimerLocked()
	w.mu.Unlock()
	w.expired()
}

func (w *replicaWait) removeLocked(finished func(*proposal) bool) {
	if w.proposals = slices.DeleteFunc(w.proposals, finished); len(w.proposals) == 0 {
		w.proposals = nil
		w.setTimerLocked()
	}
}

// setTimerLocked makes the timer fire no later than the earliest deadline; firing early is harmless. Timeouts differ
// between messages, so the proposal added last may have the earliest deadline.
func (w *replicaWait) setTimerLocked() {
	n := len(w.proposals)
	if w.stopTimer != nil && (n == 0 || w.proposals[n-1].deadline.Before(w.timerAt)) {
		w.stopTimer()
		w.stopTimer = nil
	}
	if w.stopTimer != nil || n == 0 {
		return
	}
	w.timerAt = slices.MinFunc(w.proposals, func(a, b *proposal) int { return a.deadline.Compare(b.deadline) }).deadline
	w.stopTimer = w.clock.AfterFunc(w.timerAt.Sub(w.clock.Now()), w.expire)
}
