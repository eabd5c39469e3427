package definitions

import (
	"index/suffixarray"
	"slices"
)

// nameSet is the queues or the exchanges of a virtual host. It finds those of a right without testing every name, so
// that the time for a file does not grow with its users times its names.
type nameSet struct {
	sorted []string

	// The first call of matching sets these.
	index   *suffixarray.Index  // of the names, one after the other
	ends    []int               // of the names in index
	matches map[string][]string // by right.key
}

func (s *nameSet) has(name string) bool {
	_, found := slices.BinarySearch(s.sorted, name)
	return found
}

// matching returns the names that are in a right, sorted.
func (s *nameSet) matching(r right) []string {
	if s.index == nil {
		var text []byte
		for _, name := range s.sorted {
			text = append(text, name...)
			s.ends = append(s.ends, len(text))
		}
		s.index, s.matches = suffixarray.New(text), make(map[string][]string)
	}
	names, known := s.matches[r.key]
	if known {
		return names
	}
	for _, part := range r.parts {
		if part == "" {
			names = slices.Clone(s.sorted)
			break
		}
		for _, at := range s.index.Lookup([]byte(part), -1) {
			i, _ := slices.BinarySearch(s.ends, at+1)
			names = append(names, s.sorted[i])
		}
	}
	slices.Sort(names)
	s.matches[r.key] = slices.DeleteFunc(slices.Compact(names), func(name string) bool { return !r.matches(name) })
	return s.matches[r.key]
}
