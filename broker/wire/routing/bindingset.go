package routing

import (
	"iter"
	"slices"
	"sort"
)

// chunkMax bounds the bindings that an insertion or a removal moves.
const chunkMax = 128

// bindingSet is a sorted list in chunks, none of which is empty. The zero value is empty.
type bindingSet struct {
	chunks [][]*binding
	len    int
}

// position is a place in a set's order. It returns a negative number for a binding before that place, zero for the one
// at it, and a positive number for those after it.
type position func(*binding) int

// search returns where the binding at a position is, or where it would be inserted.
func (s *bindingSet) search(at position) (chunk, i int, found bool) {
	if s.len == 0 {
		return 0, 0, false
	}
	last := len(s.chunks) - 1
	if c := s.chunks[last]; at(c[len(c)-1]) < 0 { // a snapshot is read in order
		return last, len(c), false
	}
	chunk = sort.Search(last, func(n int) bool { return at(s.chunks[n][len(s.chunks[n])-1]) >= 0 })
	i, found = sort.Find(len(s.chunks[chunk]), func(n int) int { return -at(s.chunks[chunk][n]) })
	return chunk, i, found
}

// find returns the binding at a position, or nil.
func (s *bindingSet) find(at position) *binding {
	if chunk, i, found := s.search(at); found {
		return s.chunks[chunk][i]
	}
	return nil
}

// insert adds b at its position unless that is taken. It returns the binding that is there afterwards.
func (s *bindingSet) insert(b *binding, at position) *binding {
	chunk, i, found := s.search(at)
	if found {
		return s.chunks[chunk][i]
	}
	if s.len == 0 {
		s.chunks = [][]*binding{nil}
	}
	c := slices.Insert(s.chunks[chunk], i, b)
	s.chunks[chunk] = c
	if len(c) >= chunkMax {
		s.chunks = slices.Replace(s.chunks, chunk, chunk+1, slices.Clone(c[:chunkMax/2]), slices.Clone(c[chunkMax/2:]))
	}
	s.len++
	return b
}

// remove deletes and returns the binding at a position, or returns nil.
func (s *bindingSet) remove(at position) *binding {
	chunk, i, found := s.search(at)
	if !found {
		return nil
	}
	b := s.chunks[chunk][i]
	s.chunks[chunk] = slices.Delete(s.chunks[chunk], i, i+1)
	if len(s.chunks[chunk]) == 0 {
		s.chunks = slices.Delete(s.chunks, chunk, chunk+1)
	}
	s.len--
	return b
}

func (s *bindingSet) all() iter.Seq[*binding] { return s.from(0, 0) }

// after returns the bindings that follow a position.
func (s *bindingSet) after(at position) iter.Seq[*binding] {
	chunk, i, found := s.search(at)
	if found {
		i++
	}
	return s.from(chunk, i)
}

func (s *bindingSet) from(chunk, i int) iter.Seq[*binding] {
	return func(yield func(*binding) bool) {
		skip := i
		for _, c := range s.chunks[chunk:] {
			for _, b := range c[skip:] {
				if !yield(b) {
					return
				}
			}
			skip = 0
		}
	}
}
