package control

import "maps"

// TryQueue returns the result that the mutation of a queue would have, and leaves the registry as it is. Unlike an
// Apply on a copy, it costs nothing for the other queues.
//
// The trial is a shallow copy of the registry. It shares the tables of the queues, so the rows of this queue are put
// back afterwards. It has its own copy of each other table that such a mutation changes.
func (s *State) TryQueue(m *Mutation) Result {
	trial := *s
	trial.version++
	trial.history = history{index: trial.version}
	trial.isTrial = true
	trial.placements.loads = maps.Clone(s.placements.loads)
	trial.definitions.byName = maps.Clone(s.definitions.byName)

	old, uid := s.queues[m.Name], trial.version
	if old != nil {
		uid = old.Metadata.UID
		s.queues[m.Name] = new(old.clone())
	}
	defer keepRow(s.names, uid)()
	defer keepRow(s.declared, uid)()
	defer keepRow(s.otherSetters, uid)()

	res := trial.apply(Command{Mutation: m})
	if tried := trial.queues[m.Name]; tried != nil {
		s.deadLetters.remove(tried)
		delete(s.queues, m.Name)
	}
	if old != nil {
		s.queues[m.Name] = old
		s.deadLetters.add(old)
	}
	return res
}

// keepRow returns a function that gives a key of a table its present value again, or removes the key.
func keepRow[V any](table map[uint64]V, key uint64) (restore func()) {
	value, present := table[key]
	return func() {
		delete(table, key)
		if present {
			table[key] = value
		}
	}
}
