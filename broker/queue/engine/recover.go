package engine

import (
	"weida/broker/queue"
	"weida/raftstore"
	"weida/segment"
)

// DiscardAbsent implements raftstore.Machine. It reads only the bodies of the backlog.
func (m *Machine) DiscardAbsent(log *raftstore.LogReader) uint64 {
	before := m.q.Counts().Purged
	m.effects = read(m.q, func(s *queue.State) []queue.Effect { return discardAbsent(s, log) })
	m.dispatch(0, false)
	m.effects = nil
	return m.q.Counts().Purged - before
}

func discardAbsent(s *queue.State, log *raftstore.LogReader) []queue.Effect {
	stored := func(first queue.Ref, n uint64, _ *queue.Large) (uint64, bool) {
		return log.Log.StoredRun(bodyRef(first), n)
	}
	return s.DiscardRuns(byCommit(log.Lacks), stored, nil)
}

func byCommit(lacks func(segment.Commit) bool) func(queue.Ref, *queue.Large) bool {
	return func(r queue.Ref, large *queue.Large) bool { return lacks(bodyCommit(r, large)) }
}

// Preview follows a queue's log without a node, to tell what a recovery from it would keep. The zero value is an empty
// queue.
type Preview struct {
	state   *queue.State
	effects []queue.Effect
}

// Restore takes a snapshot.
func (p *Preview) Restore(snapshot []byte) (err error) {
	var r queue.Restorer
	if err = r.Write(snapshot); err == nil {
		p.state, err = r.Finish()
	}
	return err
}

// Apply takes the queue's items of an entry.
func (p *Preview) Apply(items []raftstore.Item) error {
	if p.state == nil {
		p.state = new(queue.State)
	}
	for i := range items {
		c, err := commandOf(&items[i])
		if err != nil {
			return err
		}
		p.effects = p.state.Apply(c, p.effects[:0])
	}
	return nil
}

// Finish returns the counts after a recovery, and how many messages that discards because the log lacks their bodies.
func (p *Preview) Finish(log *raftstore.LogReader) (c queue.Counts, discarded uint64) {
	if p.state == nil {
		return c, 0
	}
	before := p.state.Counts().Purged
	discardAbsent(p.state, log)
	return p.state.Counts(), p.state.Counts().Purged - before
}
