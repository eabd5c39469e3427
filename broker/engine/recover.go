package engine

import (
	"weida/broker/queue"
	"weida/raftstore"
	"weida/segment"
)

// Discard implements raftstore.Discarder.
func (m *Machine) Discard(lacks func(segment.Commit) bool) (n uint64) {
	m.q.Read(func(s *queue.State) { m.effects, n = discard(s, lacks) })
	m.dispatch(0, false)
	m.effects = nil
	return n
}

func discard(s *queue.State, lacks func(segment.Commit) bool) (freed []queue.Effect, n uint64) {
	before := s.Counts().Purged
	freed = s.Discard(func(r queue.Ref, large *queue.Large) bool { return lacks(bodyCommit(r, large)) }, nil)
	return freed, s.Counts().Purged - before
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
	_, discarded = discard(state, log.Lacks)
	return state.Counts(), discarded, log.Err
}
