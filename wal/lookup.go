package wal

import (
	"cmp"
	"math"
	"slices"
	"sort"

	"weida/segment"
	"weida/wal/internal/format"
)

// This file finds segments without visiting all of them.

// bucketSegments is how many sealed segments share one refBounds. Bisection would not do, because a segment with
// copies overlaps those before it.
const bucketSegments = 64

// afterAllRefs is greater than every ref.
var afterAllRefs = segment.BodyRef{Term: math.MaxUint64, Seq: math.MaxUint64}

// refBounds are the least and the greatest ref in some segments. Without bodies, min is afterAllRefs.
type refBounds struct{ min, max segment.BodyRef }

func lesserRef(a, b segment.BodyRef) segment.BodyRef {
	if b.Less(a) {
		return b
	}
	return a
}

// sealedCount returns the number of sealed segments, which are a prefix of the list.
func (ss *segmentSet) sealedCount() int {
	return sort.Search(len(ss.list), func(i int) bool { return ss.list[i].state != format.Sealed })
}

// find returns segment n, or nil.
func (ss *segmentSet) find(n segment.Number) *seg {
	i, ok := slices.BinarySearchFunc(ss.list, n, func(s *seg, n segment.Number) int {
		return cmp.Compare(s.file.Segment, n)
	})
	if !ok {
		return nil
	}
	return ss.list[i]
}

// summarizeLocked sets buckets and sealedBytes, after segments were sealed or dropped.
func (ss *segmentSet) summarizeLocked() {
	ss.buckets, ss.sealedBytes = nil, 0
	for part := range slices.Chunk(ss.list[:ss.sealedCount()], bucketSegments) {
		b := refBounds{min: afterAllRefs}
		for _, s := range part {
			if ss.sealedBytes += s.end; s.Bodies == 0 {
				continue
			}
			if b.min = lesserRef(b.min, s.MinRef); b.max.Less(s.MaxRef) {
				b.max = s.MaxRef
			}
		}
		if len(part) == bucketSegments {
			ss.buckets = append(ss.buckets, b)
		}
	}
}

// coveringLocked calls fn for the segments whose bounds include ref, newest first, until fn returns false. It returns
// the least greater ref of the segments that it has skipped, or afterAllRefs.
func (ss *segmentSet) coveringLocked(ref segment.BodyRef, fn func(*seg) bool) (next segment.BodyRef) {
	next = afterAllRefs
	skips := func(b refBounds) bool {
		if ref.Less(b.min) {
			next = lesserRef(next, b.min)
			return true
		}
		return b.max.Less(ref)
	}
	for k, end := len(ss.buckets), len(ss.list); k >= 0; k, end = k-1, k*bucketSegments {
		if k < len(ss.buckets) && skips(ss.buckets[k]) {
			continue
		}
		for _, s := range slices.Backward(ss.list[k*bucketSegments : end]) {
			if s.Bodies > 0 && !skips(refBounds{s.MinRef, s.MaxRef}) && !fn(s) {
				return next
			}
		}
	}
	return next
}

// holder is the result of a lookup. No segment newer than s holds a ref in [from, to). If s is nil, none does.
type holder struct {
	s        *seg
	from, to segment.BodyRef
}

// holderLocked returns the newest segment that holds the inline body, or nil.
func (bt *bodyTable) holderLocked(ref segment.BodyRef) (*seg, error) {
	h, err := bt.lookUpLocked(ref)
	return h.s, err
}

// lookUpLocked caches its result, because bodies are mostly looked up in order. It reads a sealed segment's refs from
// the footer if recovery could not. An error hides the holders of the refs in the range that it returns.
func (bt *bodyTable) lookUpLocked(ref segment.BodyRef) (found holder, err error) {
	if h := &bt.holder; h.s != nil && !ref.Less(h.from) && ref.Less(h.to) && h.s.Refs.Has(ref) {
		return *h, nil
	}
	found = holder{from: ref, to: afterAllRefs}
	if bt.maxRef.Less(ref) {
		return found, nil
	}
	skipped := bt.segs.coveringLocked(ref, func(s *seg) bool {
		if err = bt.segs.loadRefsLocked(s); err != nil {
			found.to = lesserRef(found.to, segment.BodyRef{Term: s.MaxRef.Term, Seq: s.MaxRef.Seq + 1})
		} else if next, ok := s.Refs.Next(ref); ok && next == ref {
			found.s = s
		} else if ok {
			found.to = lesserRef(found.to, next)
		}
		return err == nil && found.s == nil
	})
	if found.to = lesserRef(found.to, skipped); found.s != nil {
		bt.holder = found
	}
	return found, err
}

// leadingLocked is holderLocked for first. Its result is the same for k of the n refs from there on, at least 1.
// None after the first of them is large.
func (bt *bodyTable) leadingLocked(first segment.BodyRef, n uint64) (s *seg, k uint64, err error) {
	h, err := bt.lookUpLocked(first)
	if h.to.Term == first.Term {
		n = min(n, max(h.to.Seq-first.Seq, 1))
	}
	if h.s == nil {
		n = bt.beforeLargeLocked(first, n)
	} else if n > 1 {
		n, _ = h.s.Refs.Leading(first, n)
	}
	return h.s, n, err
}

// beforeLargeLocked shortens a run so that no body after its first is large.
func (bt *bodyTable) beforeLargeLocked(first segment.BodyRef, n uint64) uint64 {
	for k := uint64(1); k < n; k++ {
		if k > uint64(len(bt.large)) { // the table is shorter than the run
			for ref := range bt.large {
				if ref.Term == first.Term && ref.Seq > first.Seq {
					n = min(n, ref.Seq-first.Seq)
				}
			}
			break
		}
		if bt.large[segment.BodyRef{Term: first.Term, Seq: first.Seq + k}] != nil {
			return k
		}
	}
	return n
}
