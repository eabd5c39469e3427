package control

import (
	"maps"
	"slices"

	"weida/broker/control/feature"
)

// An export, a backup or an import of release 0.7.0 has what a registry of that release has stored. This file converts
// it by raising the cluster version of a registry that has nothing else.

// NeedsConversion reports whether a mutation has a form that only the import of release 0.7.0 writes.
func (m *Mutation) NeedsConversion() bool {
	return (m.Definition != nil && m.Definition.Type == markType) || (m.Client != nil && m.Client.hasWideImport(m.Name))
}

// Conversion is what ConvertMutations makes of a list.
type Conversion struct {
	// Replaced has the mutations that change, by their index. One that is no longer needed is nil.
	Replaced map[int]*Mutation
	Policies []Definition // that take the place of imported QueueDefaults
}

// ConvertMutations converts the mutations of one file. present has the queues of the cluster that is to get them. A
// mutation that is invalid stays as it is.
func ConvertMutations(list []Mutation, present []Queue) Conversion {
	s := NewState()
	s.Apply(1, Command{Raise: &Raise{To: feature.ComputedPolicies - 1}})
	var stored []int
	for i, m := range list {
		m.At = 1
		if m.Queue == nil && s.Apply(s.version+1, Command{Mutation: &m}).Err == nil {
			stored = append(stored, i)
		}
	}
	byName := make(map[string]Queue)
	for _, q := range present {
		byName[q.Metadata.Name] = q
	}
	for i, m := range list {
		if m.Queue != nil && s.queues[m.Name] == nil && ValidateQueue(m.Name, *m.Queue) == nil {
			s.version++ // the cluster decides whether it admits the queue
			m.At = 1
			if q := s.create(&m, s.takenBy(&m, byName[m.Name])).queue; q.taken().From != "" {
				stored = append(stored, i) // the registry itself converts one that has a record of its policies
			}
		}
	}
	before := maps.Clone(s.definitions.byName)
	s.Apply(s.version+1, Command{Raise: &Raise{To: feature.ComputedPolicies}})

	c := Conversion{Replaced: make(map[int]*Mutation)}
	for _, i := range stored {
		if m, differs := s.converted(list[i]); differs {
			c.Replaced[i] = m
		}
	}
	c.Policies = slices.DeleteFunc(slices.Clone(s.definitions.sorted), func(d Definition) bool {
		return before[d.Metadata.Name] != nil
	})
	return c
}

// takenBy returns the Status.Defaults of a queue. Only a backup has that. Otherwise the queue has taken each value that
// equals its default, unless its record or the present queue of its name shows that it has stated the value.
func (s *State) takenBy(m *Mutation, present Queue) *TakenDefaults {
	d := s.defaults.matching(m.Name)
	switch {
	case m.Defaults != nil:
		return m.Defaults.Restored.clone()
	case d == nil || m.Queue.Policies != "":
		return nil
	}
	taken := TakenDefaults{From: d.Metadata.Name, Kept: present.taken().Kept}
	values, own := d.Spec.valuesFor(m.Queue), new(present.withoutPolicies(nil)).OwnSpec()
	for _, o := range optionsOf(m.Queue) {
		if o.same(m.Queue, &values) && !o.same(m.Queue, &own) && !o.isIn(m.Queue.recordedKeys(o.keys...)) {
			taken.Fields = append(taken.Fields, o.setIn(&values)...)
		}
	}
	return taken.clone()
}

// converted returns what the rise has made of the resource of a mutation, or nil if that has ended.
func (s *State) converted(m Mutation) (_ *Mutation, differs bool) {
	switch {
	case m.Definition != nil:
		return nil, s.definitions.byName[m.Name] == nil
	case m.QueueDefaults != nil:
		d := s.defaults[m.Name]
		if d == nil {
			return nil, true
		}
		m.QueueDefaults = &d.Spec
		return &m, d.Metadata.ResourceVersion == s.version
	case m.Client != nil:
		narrowed := s.withNarrowedClient(m)
		return &narrowed, narrowed.Client != m.Client
	case m.Queue != nil:
		q := s.queues[m.Name]
		m.Queue = new(*m.Queue)
		m.Queue.Policies = q.Spec.Policies
		m.Defaults = &TakeDefaults{Restored: q.Status.Defaults}
		return &m, q.taken().From == ""
	}
	return nil, false
}
