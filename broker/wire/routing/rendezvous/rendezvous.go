// Package rendezvous gives each key to one member of a set, by weighted rendezvous hashing.
//
// The result depends only on the key and on the members' names and weights. A new member takes keys only for itself,
// and a member that leaves gives away only its own. All nodes of a cluster must agree, so the functions never change.
package rendezvous

import (
	"math"
	"slices"
)

// Set holds the members. The zero value is empty.
type Set struct {
	// Sum gives a member that was added several times the sum of its weights. Otherwise the highest counts.
	Sum bool

	members []member
	index   map[uint32]int // in members, by id
}

type member struct {
	id      uint32
	name    string
	hash    uint64   // of the name
	weights []uint32 // one for each Add
	weight  float64  // the one that counts
}

// Len returns the number of members.
func (s *Set) Len() int { return len(s.members) }

// Add adds a member, or gives it a further weight. The weight is positive. Each id has a name of its own.
func (s *Set) Add(id uint32, name string, weight uint32) {
	if s.index == nil {
		s.index = make(map[uint32]int)
	}
	if _, exists := s.index[id]; !exists {
		s.index[id] = len(s.members)
		s.members = append(s.members, member{id: id, name: name, hash: hash(name)})
	}
	m := &s.members[s.index[id]]
	m.weights = append(m.weights, weight)
	if s.Sum {
		m.weight += float64(weight)
	} else {
		m.weight = max(m.weight, float64(weight))
	}
}

// Remove undoes one Add.
func (s *Set) Remove(id, weight uint32) {
	at := s.index[id]
	m := &s.members[at]
	i := slices.Index(m.weights, weight)
	m.weights = slices.Delete(m.weights, i, i+1)
	switch {
	case len(m.weights) == 0:
		last := len(s.members) - 1
		s.members[at] = s.members[last]
		s.index[s.members[at].id] = at
		s.members = slices.Delete(s.members, last, last+1)
		delete(s.index, id)
	case s.Sum:
		m.weight -= float64(weight)
	default:
		m.weight = float64(slices.Max(m.weights))
	}
}

// Pick returns the member of a key among those that are eligible, or false if none is.
func (s *Set) Pick(key string, eligible func(id uint32) bool) (id uint32, ok bool) {
	var best *member
	keyHash, highest := hash(key), 0.0
	for i := range s.members {
		m := &s.members[i]
		score := m.score(keyHash)
		if (score > highest || (score == highest && m.name < best.name)) && eligible(m.id) {
			best = m
			highest = score
		}
	}
	if best == nil {
		return 0, false
	}
	return best.id, true
}

// score is positive. A member has the highest score with a probability that is its share of the weights.
func (m *member) score(keyHash uint64) float64 {
	uniform := float64(mix(keyHash+mix(m.hash))>>11|1) / (1 << 53) // between 0 and 1
	return m.weight / -math.Log(uniform)
}

// hash is FNV-1a, followed by mix.
func hash(text string) uint64 {
	h := uint64(14695981039346656037)
	for i := range len(text) {
		h = (h ^ uint64(text[i])) * 1099511628211
	}
	return mix(h)
}

// mix is the finalizer of SplitMix64. Each bit of its input changes half of the bits of its output.
func mix(x uint64) uint64 {
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}
