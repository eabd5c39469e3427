package routing

import (
	"math/bits"
	"slices"
	"strings"
)

// patternSet holds topic patterns with more than one #. Each is listed under one of its literal words, its anchor, and
// is compared only with the keys that have this word. The zero value is empty.
type patternSet struct {
	byText   map[string]*pattern
	byAnchor map[string][]*pattern // patterns of wildcards alone are under anyWords
}

type pattern struct {
	text, anchor string
	index        int      // in the list of its anchor
	targets      []uint32 // sorted
}

func (s *patternSet) add(text string, target uint32) {
	if s.byText == nil {
		s.byText, s.byAnchor = make(map[string]*pattern), make(map[string][]*pattern)
	}
	p := s.byText[text]
	if p == nil {
		anchor := s.rarestWord(text)
		p = &pattern{text: text, anchor: anchor, index: len(s.byAnchor[anchor])}
		s.byText[text] = p
		s.byAnchor[anchor] = append(s.byAnchor[anchor], p)
	}
	p.targets = withID(p.targets, target)
}

// rarestWord returns the literal word of a pattern that anchors the fewest patterns, or anyWords if it has none.
func (s *patternSet) rarestWord(text string) string {
	rarest, fewest := anyWords, len(s.byText)+1
	for word := range strings.SplitSeq(text, ".") {
		if word == oneWord || word == anyWords {
			continue
		}
		if n := len(s.byAnchor[word]); n < fewest {
			rarest, fewest = word, n
		}
	}
	return rarest
}

func (s *patternSet) remove(text string, target uint32) {
	p := s.byText[text]
	if p.targets = withoutID(p.targets, target); len(p.targets) > 0 {
		return
	}
	delete(s.byText, text)
	list := s.byAnchor[p.anchor]
	last := len(list) - 1
	list[last].index = p.index
	list[p.index] = list[last]
	s.byAnchor[p.anchor] = slices.Delete(list, last, last+1)
	if last == 0 {
		delete(s.byAnchor, p.anchor)
	}
}

// appendTargets appends the targets of the patterns that match one key of a message.
func (s *patternSet) appendTargets(ids []uint32, key []string, m *Message) []uint32 {
	if len(s.byText) == 0 || !m.spend(4*len(key)) {
		return ids
	}
	places := map[string]positions{anyWords: {}} // of each word of the key
	for i, word := range key {
		p := places[word]
		p[i/64] |= 1 << (i % 64)
		places[word] = p
	}
	for anchor := range places {
		for _, p := range s.byAnchor[anchor] {
			if !m.spend(1 + len(p.text)/2) {
				return ids
			}
			if matches(p.text, places, len(key)) {
				ids = append(ids, p.targets...)
			}
		}
	}
	return ids
}

// positions is a set of numbers from 0 to the most words that a key can have, which is KeyMax+1.
type positions [(KeyMax+1)/64 + 1]uint64

// matches reports whether a pattern matches a key of a number of words. It follows all the ways to match at once, so it
// takes one step for each word of the pattern.
func matches(pattern string, places map[string]positions, words int) bool {
	matched := positions{1} // how many words of the key the pattern can have matched so far
	for word := range strings.SplitSeq(pattern, ".") {
		switch word {
		case anyWords:
			matched.fillUp()
		case oneWord:
			matched.advance()
		default:
			for i, p := range places[word] {
				matched[i] &= p
			}
			if matched == (positions{}) {
				return false
			}
			matched.advance()
		}
	}
	return matched[words/64]&(1<<(words%64)) != 0
}

// advance adds one to each number.
func (p *positions) advance() {
	var carry uint64
	for i, v := range p {
		p[i], carry = v<<1|carry, v>>63
	}
}

// fillUp adds every number above the smallest.
func (p *positions) fillUp() {
	found := false
	for i, v := range p {
		if found {
			p[i] = ^uint64(0)
		} else if v != 0 {
			p[i], found = ^uint64(0)<<bits.TrailingZeros64(v), true
		}
	}
}
