package wal

import (
	"fmt"

	"weida/segment"
)

// The entries of a log follow each other, with one exception: a segment in which an entry was damaged is sealed without
// it, once the manifest says that the log begins behind that entry (salvage.go). This file is how recovery reads over
// such a gap, and over no other.

// follows reports whether a segment may begin with entry first where those before it end in front of next.
func (r *recovery) follows(first, next segment.Index) bool {
	return first == next || first > next && first <= r.l.man.Dropped.Upto.Index+1
}

// contiguous sees that the live entries of the segments follow each other.
func (r *recovery) contiguous() error {
	l := r.l
	var next segment.Index
	for _, s := range l.segs {
		if s.lo == s.hi {
			continue
		}
		if next != 0 && !r.follows(s.lo, next) {
			return corruptAt(l.segPath(s.file.Segment), l.group, 0, fmt.Sprintf(
				"its first entry is %d, but the segments before it end with entry %d", uint64(s.lo), uint64(next-1)))
		}
		next = s.hi
	}
	return nil
}

// sealedEntries sets the range of a sealed segment's entries. Footer.Last does not say it: that may be a snapshot's.
func (r *recovery) sealedEntries(s *seg) error {
	l := r.l
	s.lo, s.hi = s.footer.First, s.footer.First+segment.Index(s.footer.Entries)
	if s.lo == s.hi || s.lo > l.man.Dropped.Upto.Index || s.hi > s.footer.Last {
		return nil // there is no gap
	}
	h, err := l.acquire(s)
	if err != nil {
		return err
	}
	defer l.release(h)
	row, err := segment.LastEntry(h.f, s.footer)
	if err != nil {
		return withPath(err, l.segPath(s.file.Segment))
	}
	s.hi = row.Index + 1
	return nil
}

// termOf is the term of an entry in a sealed segment. Of the last one that was dropped the manifest knows it, too.
func (r *recovery) termOf(i segment.Index) (segment.Term, error) {
	term, err := r.l.termOnDisk(i)
	if dropped := r.l.man.Dropped.Upto; isCorrupt(err) && i == dropped.Index {
		return dropped.Term, nil
	}
	return term, err
}
