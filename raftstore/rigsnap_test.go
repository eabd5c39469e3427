package raftstore

import (
	"bytes"
	"cmp"
	"encoding/json"
	"maps"
	"slices"

	"weida/raftstore/internal/fixture"
)

func sortedKeys[V any](m map[string]V) []string {
	return slices.SortedFunc(maps.Keys(m), cmp.Compare[string])
}

// kvState is what a kv machine's snapshot holds.
type kvState struct {
	Index   Index
	LastRef BodyRef
	State   map[string]held
	Applied []string
}

func (m *kv) Snapshot() Source {
	b, err := json.Marshal(kvState{m.lastI, m.lastRef, m.state, m.applied})
	if err != nil {
		panic(err)
	}
	return holderOf(b, m.state)
}

// holderOf is a view with the bodies of a state, in runs as long as they can be.
func holderOf(b []byte, state map[string]held) fixture.Snapshot {
	h := fixture.Snapshot{State: b}
	var refs []BodyRef
	for _, k := range sortedKeys(state) {
		if c := state[k].Body; c.Large {
			h.Large = append(h.Large, c)
		} else {
			refs = append(refs, c.Ref)
		}
	}
	slices.SortFunc(refs, func(a, b BodyRef) int {
		return cmp.Or(cmp.Compare(a.Term, b.Term), cmp.Compare(a.Seq, b.Seq))
	})
	for _, ref := range refs {
		if n := len(h.Runs); n > 0 && ref == fixture.Ref(h.Runs[n-1].First.Term, h.Runs[n-1].First.Seq+h.Runs[n-1].N) {
			h.Runs[n-1].N++
			continue
		}
		h.Runs = append(h.Runs, fixture.Run{First: ref, N: 1})
	}
	return h
}

func (m *kv) Restore(s Source) error {
	var b bytes.Buffer
	if _, err := s.WriteTo(&b); err != nil {
		return err
	}
	var st kvState
	if err := json.Unmarshal(b.Bytes(), &st); err != nil {
		return err
	}
	m.lastI, m.lastRef, m.state, m.applied = st.Index, st.LastRef, st.State, st.Applied
	m.upTo[m.lastI] = len(m.applied)
	return nil
}
