package index

import (
	"math"
	"slices"

	"weida/segment"
)

// This file holds the operations of a RefSet on n consecutive refs. Their cost does not depend on n.

// firstPiece returns the first of n refs that belong to one part, and their number.
func firstPiece(first segment.BodyRef, n uint64) (shortRun, uint64) {
	low := uint32(first.Seq)
	n = min(n, uint64(math.MaxUint32-low)+1)
	return shortRun{low, low + uint32(n-1)}, n
}

// overlap returns the runs [i, j) that meet r, and how many refs of r they hold.
func (p *refPart) overlap(r shortRun) (i, j int, common uint64) {
	i = p.find(r.from)
	for j = i; j < len(p.runs) && p.runs[j].from <= r.last; j++ {
		common += uint64(min(r.last, p.runs[j].last)-max(r.from, p.runs[j].from)) + 1
	}
	return i, j, common
}

// AddRun inserts n refs, and returns how many of them are new.
func (s *RefSet) AddRun(first segment.BodyRef, n uint64) (added uint64) {
	for n > 0 {
		r, size := firstPiece(first, n)
		k, ok := s.part(first)
		if !ok {
			s.parts = slices.Insert(s.parts, k, refPart{term: first.Term, high: first.Seq >> 32})
		}
		added += size - s.parts[k].addRun(r)
		first.Seq, n = first.Seq+size, n-size
	}
	return added
}

func (p *refPart) addRun(r shortRun) (had uint64) {
	i, j, had := p.overlap(r)
	if i > 0 && p.runs[i-1].last+1 == r.from {
		i--
	}
	if j < len(p.runs) && p.runs[j].from-1 == r.last {
		j++
	}
	if i < j {
		r = shortRun{min(r.from, p.runs[i].from), max(r.last, p.runs[j-1].last)}
	}
	p.runs = slices.Replace(p.runs, i, j, r)
	return had
}

// RemoveRun deletes n refs, and returns how many of them were in the set.
func (s *RefSet) RemoveRun(first segment.BodyRef, n uint64) (removed uint64) {
	for n > 0 {
		r, size := firstPiece(first, n)
		if k, ok := s.part(first); ok {
			if removed += s.parts[k].removeRun(r); len(s.parts[k].runs) == 0 {
				s.parts = slices.Delete(s.parts, k, k+1)
			}
		}
		first.Seq, n = first.Seq+size, n-size
	}
	return removed
}

func (p *refPart) removeRun(r shortRun) (had uint64) {
	i, j, had := p.overlap(r)
	if had == 0 {
		return 0
	}
	rest := make([]shortRun, 0, 2)
	if from := p.runs[i].from; from < r.from {
		rest = append(rest, shortRun{from, r.from - 1})
	}
	if last := p.runs[j-1].last; last > r.last {
		rest = append(rest, shortRun{r.last + 1, last})
	}
	p.runs = slices.Replace(p.runs, i, j, rest...)
	return had
}

// Leading reports whether first is in the set. The same is true of k of the n refs from first on, and k is at least 1.
func (s *RefSet) Leading(first segment.BodyRef, n uint64) (k uint64, in bool) {
	r, n := firstPiece(first, n)
	at, ok := s.part(first)
	if !ok {
		return n, false
	}
	p := &s.parts[at]
	switch i := p.find(r.from); {
	case i == len(p.runs):
		return n, false
	case p.holds(i, r.from):
		return min(n, uint64(p.runs[i].last-r.from)+1), true
	default:
		return min(n, uint64(p.runs[i].from-r.from)), false
	}
}
