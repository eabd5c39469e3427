package routing

import (
	"slices"
	"strings"
)

// matcher finds the targets of one exchange's bindings that match a routing key.
//
// A topic pattern has a shape, which says where its wildcards are. For a shape with at most one #, only one pattern can
// match a given key: the key with those words replaced by the wildcards. So such patterns cost one lookup for each
// shape, however many they are. Patterns with several # are compared with the key; see patternSet.
type matcher struct {
	typ      Type
	len      int      // bindings
	keys     keyIndex // of Direct, and of Topic with at most one #
	shapes   countedSet[shape]
	patterns patternSet
	fanout   countedSet[uint32]   // the targets; each may have bindings with several keys
	filters  countedSet[filtered] // of Headers
}

// filtered is a target with the filter of one of its bindings.
type filtered struct {
	filter Filter
	target uint32
}

// add adds a binding that the matcher does not have.
func (m *matcher) add(id string, target uint32) {
	key, filter := SplitID(id)
	m.len++
	switch m.typ {
	case Fanout, ConsistentHash, ModulusHash:
		m.fanout.add(target)
	case Headers:
		m.filters.add(filtered{filter, target})
	case Direct:
		m.keys.add(key, target)
	case Topic:
		if shape, simple := shapeOf(key); simple {
			m.shapes.add(shape)
			m.keys.add(key, target)
		} else {
			m.patterns.add(key, target)
		}
	}
}

// remove removes a binding that the matcher has.
func (m *matcher) remove(id string, target uint32) {
	key, filter := SplitID(id)
	m.len--
	switch m.typ {
	case Fanout, ConsistentHash, ModulusHash:
		m.fanout.remove(target)
	case Headers:
		m.filters.remove(filtered{filter, target})
	case Direct:
		m.keys.remove(key, target)
	case Topic:
		if shape, simple := shapeOf(key); simple {
			m.shapes.remove(shape)
			m.keys.remove(key, target)
		} else {
			m.patterns.remove(key, target)
		}
	}
}

// repeatsMax is how many ids the further keys of a message may add before the repeated ones are removed.
const repeatsMax = 1 << 12

// appendMatches appends the ids of the targets that a message matches. An id may repeat. m may be nil. The result is
// incomplete if the message has run out of steps.
func (m *matcher) appendMatches(ids []uint32, msg *Message) []uint32 {
	switch {
	case m == nil:
	case m.typ == Headers:
		msg.spend(msg.HeaderBytes / 2)
		for _, f := range m.filters.items {
			if !msg.spend(1 + len(f.filter)/8) {
				break
			}
			if f.filter.matches(msg) {
				ids = append(ids, f.target)
			}
		}
	default:
		start := len(ids)
		ids = m.appendTargets(ids, msg.Key, msg)
		for i, distinct := 0, len(ids); i < len(msg.FurtherKeys) && m.typ != Fanout && msg.spend(1); i++ {
			if ids = m.appendTargets(ids, msg.FurtherKeys[i], msg); len(ids) > distinct+repeatsMax {
				ids = ids[:start+len(withoutRepeats(ids[start:]))]
				distinct = len(ids)
			}
		}
	}
	return ids
}

// withoutRepeats removes the repeated ids from a list that is not empty.
func withoutRepeats(ids []uint32) []uint32 {
	seen := idSet{size: int(slices.Max(ids))}
	return slices.DeleteFunc(ids, func(id uint32) bool { return !seen.add(id) })
}

// appendTargets appends the ids of the targets that one routing key of a message matches. An id may repeat.
func (m *matcher) appendTargets(ids []uint32, key string, msg *Message) []uint32 {
	var text [KeyMax + 1]byte
	before := len(ids)
	switch m.typ {
	case Fanout:
		ids = append(ids, m.fanout.items...)
	case Direct:
		ids = m.keys.appendTargets(ids, append(text[:0], key...))
	default:
		words := appendWords(make([]string, 0, 16), key)
		if !msg.spend((1 + len(m.shapes.items)) * (2 + len(words)/2)) {
			return ids
		}
		for _, s := range m.shapes.items {
			if s.fits(len(words)) {
				ids = m.keys.appendTargets(ids, s.appendPattern(text[:0], words))
			}
		}
		ids = m.patterns.appendTargets(ids, words, msg)
	}
	msg.spend(len(ids) - before)
	return ids
}

// appendWords splits a key or a pattern at its dots. A word may be empty, but the empty key has no words.
func appendWords(words []string, key string) []string {
	if key == "" {
		return words
	}
	start := 0
	for i := range len(key) {
		if key[i] == '.' {
			words, start = append(words, key[start:i]), i+1
		}
	}
	return append(words, key[start:])
}

// The wildcards. Each is one only as a whole word.
const (
	oneWord  = "*"
	anyWords = "#"
)

// shape has one byte for each word of a pattern: the wildcard, or literalWord.
type shape struct {
	words    string
	variable bool // one word is #
}

const literalWord = 'w'

// shapeOf returns the shape of a pattern, or false if the pattern has more than one #.
func shapeOf(pattern string) (shape, bool) {
	b := make([]byte, 0, 16)
	for _, word := range appendWords(make([]string, 0, 16), pattern) {
		if word == oneWord || word == anyWords {
			b = append(b, word[0])
		} else {
			b = append(b, literalWord)
		}
	}
	words := string(b)
	hashes := strings.Count(words, anyWords)
	return shape{words, hashes == 1}, hashes <= 1
}

// fits reports whether a pattern of the shape can match a key with a number of words.
func (s shape) fits(words int) bool {
	return words == len(s.words) || s.variable && words >= len(s.words)-1
}

// appendPattern appends the one pattern of the shape that matches a key. The shape must fit the key.
func (s shape) appendPattern(b []byte, key []string) []byte {
	next := 0
	for i := range len(s.words) {
		if i > 0 {
			b = append(b, '.')
		}
		if s.words[i] == literalWord {
			b = append(b, key[next]...)
		} else {
			b = append(b, s.words[i])
		}
		if s.words[i] == anyWords[0] {
			next += len(key) - len(s.words)
		}
		next++
	}
	return b
}

// countedSet lists each value once, for as long as it was added more often than removed. The zero value is empty.
type countedSet[T comparable] struct {
	items   []T
	entries map[T]countedEntry
}

type countedEntry struct{ index, count int32 }

func (s *countedSet[T]) add(item T) {
	if s.entries == nil {
		s.entries = make(map[T]countedEntry)
	}
	e := s.entries[item]
	if e.count == 0 {
		e.index = int32(len(s.items))
		s.items = append(s.items, item)
	}
	e.count++
	s.entries[item] = e
}

func (s *countedSet[T]) remove(item T) {
	e := s.entries[item]
	if e.count > 1 {
		s.entries[item] = countedEntry{e.index, e.count - 1}
		return
	}
	last := s.items[len(s.items)-1]
	s.items[e.index] = last
	s.items = s.items[:len(s.items)-1]
	s.entries[last] = countedEntry{e.index, s.entries[last].count}
	delete(s.entries, item)
}
