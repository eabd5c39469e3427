package engine

import (
	"weida/broker/queue"
	"weida/raftstore"
)

// appliedLoss is a data-loss event that the Machine has applied and not logged yet.
type appliedLoss struct {
	queue.Loss
	after raftstore.Index // the last entry before it
}

// Lost implements raftstore.Machine.
func (m *Machine) Lost(after raftstore.Mark, term raftstore.Term) {
	q := m.q
	q.stateMu.Lock()
	defer q.stateMu.Unlock()
	m.loss = &appliedLoss{q.state.RecordLoss(uint64(term)), after.Index}
}

// logLoss logs the event that was applied last, unless an earlier start of this node had it in its log. An owner
// stores the event while it opens its log, and has a new term at every start.
func (m *Machine) logLoss() {
	l := m.loss
	m.loss = nil
	term := raftstore.Term(l.Term)
	replayed := l.after < m.missed.stored && term <= m.missed.storedIn
	if m.q.Replicated() && replayed || !m.q.Replicated() && term != m.marks.Term {
		return
	}
	m.q.history.lostAt.Store(new(m.q.o.Clock.Now()))
	m.q.o.Log.Error("confirmed messages may be gone after a power cut, a lost redo file or `quorum recover`; "+
		"their offsets are used again", "fromOffset", l.FromOffset, "term", l.Term)
	if lost := m.q.o.Lost; lost != nil {
		lost()
	}
}

// Losses returns the number of the queue's data-loss events, and the latest of them, oldest first. The caller must not
// change the list.
func (q *Queue) Losses() (count uint64, latest []queue.Loss) {
	q.Read(func(s *queue.State) { count, latest = s.Losses() })
	return count, latest
}
