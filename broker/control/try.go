package control

import (
	"maps"

	"weida/broker/wire/routing"
)

// A trial is a shallow copy of the registry on which one command is applied. It has its own copy of each table that the
// command can change, apart from those of the queues. It leaves out the effects that the result does not show.

// Try returns the result that a command would have, and leaves the registry as it is. Unlike an Apply on a copy, it
// costs nothing for the other queues and exchanges. It returns false unless the command is a Bind, or the mutation of a
// queue or an exchange.
func (s *State) Try(c Command) (_ Result, ok bool) {
	trial := *s
	trial.version++
	trial.history = history{index: trial.version}
	trial.isTrial = true
	trial.placements.loads = maps.Clone(s.placements.loads)
	trial.definitions.byName = maps.Clone(s.definitions.byName)
	switch m := c.Mutation; {
	case c.Bind != nil:
		trial.exchanges = s.exchanges.part(c.Bind.Exchange, c.Bind.Bindings)
	case m != nil && m.Kind == KindExchange:
		trial.exchanges = s.exchanges.part(m.Name, nil)
	case m != nil && m.Kind == KindQueue:
		return s.tryQueue(&trial, m), true
	default:
		return Result{}, false
	}
	return trial.apply(c), true
}

// tryQueue applies a mutation to a trial, and puts back the rows of its queue.
func (s *State) tryQueue(trial *State, m *Mutation) Result {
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

// omissions counts what a part of an exchangeTable lacks.
type omissions struct {
	exchanges, bindings int
	fromSource          int // the bindings of the exchange that the part was made for
}

// part returns a table with an exchange, the targets of some bindings, and its present bindings to those.
func (t *exchangeTable) part(source string, bindings []Binding) (part exchangeTable) {
	add := func(name string) {
		if e := t.byName[name]; e != nil && part.byName[name] == nil {
			part.put(e.Metadata, e.Spec).Status = e.Status
			insert(&part.alternateSetters, e.Metadata.UID, t.alternateSetters[e.Metadata.UID])
		}
	}
	add(source)
	if e := t.byName[source]; e != nil {
		targets := make(map[routing.End]bool)
		for i := range bindings {
			add(bindings[i].Exchange)
			targets[bindings[i].target()] = true
		}
		for target := range targets {
			for b := range t.routes.Between(e.Metadata.UID, target) {
				part.routes.Put(b)
			}
		}
		part.omitted.fromSource = e.Status.Bindings - part.routes.Len()
	}
	part.omitted.exchanges = len(t.byName) - len(part.byName)
	part.omitted.bindings = t.routes.Len() - part.routes.Len()
	return part
}
