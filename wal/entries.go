package wal

import (
	"fmt"
	"slices"
	"sort"

	"weida/segment"
	"weida/wal/internal/format"
	"weida/wal/internal/index"
)

// entryTable knows which entries the log has and reads them from the segments. Owner only.
type entryTable struct {
	*logEnv
	flush *flushTracker
	segs  *segmentSet

	base   Mark // precedes the first entry: the last one that was trimmed, or a snapshot
	last   Mark
	snap   Mark          // newest snapshot that is flushed and named by the manifest
	commit segment.Index // greatest index known to be committed
	terms  []termRun     // of the entries that were read or appended since the log was opened
	// voidAll says that the segments still hold entries that a snapshot has replaced. The next append truncates them.
	voidAll bool
	voided  segment.Position // end of the last batch with a truncation
}

// termRun gives the term of the entries from first up to the next run.
type termRun struct {
	first segment.Index
	term  segment.Term
}

// First returns the index of the first entry that can be read, or of the next entry if the log is empty.
func (l *Log) First() segment.Index { return l.entries.first() }

func (et *entryTable) first() segment.Index { return et.base.Index + 1 }

// Last returns the last entry. If the log is empty, it returns the last trimmed entry or the snapshot's mark.
func (l *Log) Last() Mark { return l.entries.last }

// CommitIndex returns the greatest index that the log was told is committed.
func (l *Log) CommitIndex() segment.Index { return l.entries.commit }

// Term returns the term of entry i, which may also be the entry just before First. It returns ErrTrimmed for an earlier
// entry and ErrAbsent for one after Last.
func (l *Log) Term(i segment.Index) (segment.Term, error) { return l.entries.term(i) }

func (et *entryTable) term(i segment.Index) (segment.Term, error) {
	switch {
	case i == et.base.Index:
		return et.base.Term, nil
	case i == et.snap.Index:
		return et.snap.Term, nil
	case i < et.base.Index:
		return 0, et.errorf("entry %d: %w", uint64(i), ErrTrimmed)
	case i == et.last.Index:
		return et.last.Term, nil
	case i > et.last.Index:
		return 0, et.errorf("entry %d: %w", uint64(i), ErrAbsent)
	}
	if t, ok := et.termInMemory(i); ok {
		return t, nil
	}
	return et.termOnDisk(i)
}

// termInMemory knows the terms of everything read or appended since the log was opened.
func (et *entryTable) termInMemory(i segment.Index) (segment.Term, bool) {
	if i == et.base.Index {
		return et.base.Term, true
	}
	n := sort.Search(len(et.terms), func(k int) bool { return et.terms[k].first > i })
	if n == 0 {
		return 0, false
	}
	return et.terms[n-1].term, true
}

// termOnDisk reads the term of entry i from the footer of its sealed segment. Terms never decrease, so an entry between
// two of the same term needs no read.
func (et *entryTable) termOnDisk(i segment.Index) (segment.Term, error) {
	var before Mark
	for _, s := range et.segs.list {
		if i >= s.Lo && i < s.Hi {
			if before.Index > 0 && before.Term == s.last.Term && s.Hi-1 == s.last.Index {
				return before.Term, nil
			}
			row, err := et.entryRow(s, i)
			return row.Term, err
		}
		before = Mark{}
		if s.Lo < s.Hi && s.Hi-1 == s.last.Index {
			before = s.last
		}
	}
	return 0, et.missing(i)
}

// missing returns the error for an entry that must exist and does not.
func (et *entryTable) missing(i segment.Index) error {
	return &segment.CorruptError{
		Path: et.dir, Group: et.group, Index: i,
		Cause: fmt.Sprintf("no segment holds entry %d, which is within the log", uint64(i)),
	}
}

// entryRow finds the row of a live entry in a sealed segment's footer.
func (et *entryTable) entryRow(s *seg, i segment.Index) (segment.Row, error) {
	h, err := et.segs.acquire(s)
	if err != nil {
		return segment.Row{}, et.readError(s, err)
	}
	defer et.segs.release(h)
	row, ok, err := segment.FindEntry(h.f, s.footer, i)
	if err == nil && !ok {
		err = &segment.CorruptError{
			Group: et.group, At: segment.Position{Segment: s.file.Segment, Pos: s.footer.Pos},
			Index: i, Cause: fmt.Sprintf("the footer has no row for entry %d", i),
		}
	}
	return row, et.readError(s, err)
}

// noteTerm records the term of an entry that was appended or replayed.
func (et *entryTable) noteTerm(row segment.Row) {
	if n := len(et.terms); n == 0 || et.terms[n-1].term != row.Term {
		et.terms = append(et.terms, termRun{row.Index, row.Term})
	}
}

// appended records a written batch that ends at end.
func (et *entryTable) appended(p *appendPlan, commit segment.Index, end segment.Position) {
	et.last, et.commit = p.after, max(et.commit, commit)
	if p.void != 0 {
		et.voided = end
	}
}

// advanceCommit raises the commit index to i, and reports whether it was lower.
func (et *entryTable) advanceCommit(i segment.Index) bool {
	lower := et.commit < i
	et.commit = max(et.commit, i)
	return lower
}

// applySnapshot makes m the newest snapshot. If the log ends before m or contradicts it, the log restarts after m.
func (et *entryTable) applySnapshot(m Mark) (restarted bool) {
	term, err := et.term(m.Index)
	et.snap = m
	et.advanceCommit(m.Index)
	restarted = m.Index > et.last.Index || err == nil && term != m.Term
	if restarted {
		et.restart(m)
	}
	return restarted
}

// trim makes the log begin after base, and forgets the terms before that.
func (et *entryTable) trim(base Mark) {
	et.base = base
	n := 0
	for n+1 < len(et.terms) && et.terms[n+1].first <= et.first() {
		n++
	}
	et.terms = slices.Delete(et.terms, 0, n)
}

// truncateLocked removes the entries at or above from. before is the new last entry. segs.mu is held.
func (et *entryTable) truncateLocked(from segment.Index, before Mark) {
	for _, s := range et.segs.list {
		s.Truncate(from)
	}
	for len(et.terms) > 0 && et.terms[len(et.terms)-1].first >= from {
		et.terms = et.terms[:len(et.terms)-1]
	}
	et.voidAll = false
	et.flush.truncate(before)
}

// restart empties the log so that it continues after m, which a flushed snapshot covers. The next append truncates the
// entries that are still in the segments. Until then, every recovery reaches the same result.
func (et *entryTable) restart(m Mark) {
	et.segs.mu.Lock()
	defer et.segs.mu.Unlock()
	for _, s := range et.segs.list {
		if s.Lo < s.Hi {
			et.voidAll = true
		}
		s.Lo, s.Hi = 0, 0
	}
	et.terms = nil
	et.base, et.last = m, m
	et.flush.restart(m)
}

// Entries returns the entries [lo, limit). It returns fewer if their data would exceed maxBytes, but at least one
// unless the range is empty. The caller owns the data. The error is ErrTrimmed if lo is below First, ErrAbsent if the
// range extends past Last, and a *segment.CorruptError for damage.
func (l *Log) Entries(lo, limit segment.Index, maxBytes int64) ([]segment.Entry, error) {
	return l.entries.read(lo, limit, maxBytes)
}

func (et *entryTable) read(lo, limit segment.Index, maxBytes int64) ([]segment.Entry, error) {
	switch {
	case lo <= et.base.Index:
		return nil, et.errorf("entry %d: %w", uint64(lo), ErrTrimmed)
	case limit > et.last.Index+1:
		return nil, et.errorf("entry %d: %w", uint64(limit-1), ErrAbsent)
	case lo >= limit:
		return nil, nil
	}
	c := collector{next: lo, limit: limit, budget: maxBytes}
	for c.next < c.limit && !c.full {
		s := et.segs.segmentOf(c.next)
		if s == nil {
			return nil, et.missing(c.next)
		}
		was := c.next
		if err := et.collect(s, &c); err != nil && (len(c.list) == 0 || !format.IsCorrupt(err)) {
			return nil, et.readError(s, err)
		} else if err != nil {
			return c.list, nil // the damage is reported when the caller asks for the next entry
		}
		if c.next == was && !c.full {
			return nil, et.missing(was)
		}
	}
	return c.list, nil
}

// collector gathers entries in order.
type collector struct {
	list        []segment.Entry
	next, limit segment.Index
	budget      int64
	full        bool
}

// take adds an entry and reports whether more are wanted.
func (c *collector) take(e segment.Entry) bool {
	n := int64(len(e.Data))
	if len(c.list) > 0 && n > c.budget {
		c.full = true
		return false
	}
	c.budget -= n
	e.Data = slices.Clone(e.Data)
	c.list = append(c.list, e)
	c.next++
	return c.next < c.limit
}

// collect adds the entries of s to c, beginning with c.next.
func (et *entryTable) collect(s *seg, c *collector) error {
	h, err := et.segs.acquire(s)
	if err != nil {
		return err
	}
	defer et.segs.release(h)
	from, end := s.SpanOf(c.next), s.end
	if s.state == format.Sealed {
		row, ok, err := segment.FindEntry(h.f, s.footer, c.next)
		if err != nil || !ok {
			return err
		}
		from, end = row.Pos, s.footer.Pos
	}
	notEntry := func(k segment.Kind, _ error) bool { return k != segment.KindEntry && !off.passOver }
	x := index.Extent{From: max(from, segment.FirstBatch), End: end}
	return walkRecords(h, s.file, x, notEntry, func(r segment.Record) (bool, error) {
		if r.Kind != segment.KindEntry {
			return true, nil
		}
		e, err := segment.ParseEntry(r.Body)
		if err != nil {
			return false, err
		}
		if e.Index != c.next || r.Pos < s.After(e.Index) {
			return true, nil // truncated
		}
		return c.take(e) && c.next < s.Hi, nil
	})
}
