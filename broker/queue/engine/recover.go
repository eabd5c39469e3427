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

// Preview returns the counts that a queue would have if it were recovered from a log, and how many messages it would
// discard because their bodies are missing. It only reads the log.
func Preview(log *raftstore.LogReader) (c queue.Counts, discarded uint64, err error) {
	state := new(queue.State)
	var effects []queue.Effect
	restore := func(b []byte) (err error) {
		var r queue.Restorer
		if err = r.Write(b); err == nil {
			state, err = r.Finish()
		}
		return err
	}
	err = log.Replay(restore, func(_ raftstore.Index, items []raftstore.Item) error {
		for i := range items {
			c, err := commandOf(&items[i])
			if err != nil {
				return err
			}
			effects = state.Apply(c, effects[:0])
		}
		return nil
	})
	if err != nil {
		return c, 0, err
	}
	before := state.Counts().Purged
	discardAbsent(state, log)
	return state.Counts(), state.Counts().Purged - before, log.Err
}
