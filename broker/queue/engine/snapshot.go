package engine

import (
	"io"

	"weida/broker/queue"
	"weida/raftstore"
	"weida/segment"
)

// ListedBodies tells the group that only the backlog adds to the cost of a snapshot, if the queue has a history.
func (m *Machine) ListedBodies() (n uint64, history bool) {
	return m.q.state.Counts().Present(), m.q.state.KeepsHistory()
}

// Parts implements raftstore.Machine.
func (*Machine) Parts() int { return 0 }

// Snapshot implements raftstore.Machine.
func (m *Machine) Snapshot() raftstore.BodySource { return snapshot{m.q.View()} }

// Restore implements raftstore.Machine.
func (m *Machine) Restore(s raftstore.Source) error {
	var r restorer
	if _, err := s.WriteTo(&r); err != nil {
		return err
	}
	state, err := r.Finish()
	if err != nil {
		return err
	}
	m.q.proposer.noteLogged(state.ClusterVersion())
	if wall, ticked := state.Wall(); ticked {
		m.q.clock.applied(state.Time(), wall, true, !m.missed.opened)
	}
	m.history = historyKeeper{kept: state.KeepsHistory(), first: state.History().First}
	m.q.history.set(state.Next(), false)
	m.q.stateMu.Lock()
	defer m.q.stateMu.Unlock()
	m.q.state, m.q.terms = state, nil
	return nil
}

// snapshot is the queue's state at one moment.
type snapshot struct{ view *queue.View }

func (s snapshot) WriteTo(w io.Writer) (written int64, err error) {
	s.view.Pieces(func(b []byte) bool {
		var n int
		n, err = w.Write(b)
		written += int64(n)
		return err == nil
	})
	return written, err
}

// Bodies implements raftstore.BodySource.
func (s snapshot) Bodies(yield func(first raftstore.BodyRef, n uint64) bool) {
	s.view.BodyRuns(func(first queue.Ref, n uint64) bool { return yield(bodyRef(first), n) })
}

// LargeBodies implements raftstore.BodySource.
func (s snapshot) LargeBodies(yield func(segment.Commit) bool) {
	s.view.LargeBodies(func(r queue.Ref, large queue.Large) bool { return yield(bodyCommit(r, &large)) })
}

// restorer adapts queue.Restorer to io.Writer.
type restorer struct{ queue.Restorer }

func (r *restorer) Write(b []byte) (int, error) {
	if err := r.Restorer.Write(b); err != nil {
		return 0, err
	}
	return len(b), nil
}

func bodyRef(r queue.Ref) raftstore.BodyRef {
	return raftstore.BodyRef{Term: segment.Term(r.Term), Seq: r.Seq}
}

// bodyCommit names a body for the group. An inline body is named by its ref alone.
func bodyCommit(r queue.Ref, large *queue.Large) segment.Commit {
	c := segment.Commit{Ref: bodyRef(r), Length: -1}
	if large != nil {
		c.Large, c.Length, c.Digest = true, large.Length, large.Digest
	}
	return c
}
