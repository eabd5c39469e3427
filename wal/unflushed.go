package wal

import (
	"weida/segment"
	"weida/wal/internal/format"
)

// The unflushed flag (HardState.Unflushed) says that the log's owner may have acknowledged entries that are not
// flushed. The log keeps these rules:
//
//  1. The log gets a slot in the watermark file before the flag is written, and keeps it until the flag is cleared.
//  2. The slot says a position before Written returns an entry that ends there.
//  3. Recovery clears the flag if the disk holds the log up to the slot's position. Otherwise it frees the slot and
//     reports MayHaveLost. Such a log gets no slot until its owner has cleared the flag, so no later start trusts it.
//  4. A failed write or flush revokes the slot.
//  5. Close clears the flag once everything is flushed, unless the log may have lost entries.

// claim is rule 1. It runs in the job that sets the flag.
func (hs *hardStateStore) claim(written segment.Position) watermark {
	w := hs.watermarks.claim(hs.group, written)
	if hs.failure() != nil { // poisoned meanwhile
		hs.watermarks.revoke(hs.group)
	}
	return w
}

// took applies a durable hard state. w is the slot that its job claimed, if it was the one to set the flag.
func (hs *hardStateStore) took(h HardState, w watermark) {
	switch {
	case w.region != nil:
		hs.flush.setWatermark(w)
	case hs.state.Unflushed && !h.Unflushed:
		hs.flush.setWatermark(watermark{})
		hs.watermarks.release(hs.group)
		hs.mayHaveLost = false
	}
	hs.state = h
}

// clearAtClose is rule 5. If the disk is full or descriptors are short, the flag and the slot stay.
func (hs *hardStateStore) clearAtClose() error {
	if !hs.state.Unflushed || hs.mayHaveLost && !off.closeKeepsDoubt || hs.work != nil || off.closeClears {
		return nil
	}
	err := hs.job(HardState{Term: hs.state.Term, Vote: hs.state.Vote}).Run()
	hs.advance()
	if format.Harmless(err) {
		return nil
	}
	return err
}

func (ft *flushTracker) setWatermark(w watermark) {
	ft.watermark = w
	w.record(ft.writtenEnd)
}

// noteWritten is rule 2: the batches up to end are written.
func (ft *flushTracker) noteWritten(end segment.Position) {
	if ft.writtenEnd.Less(end) {
		ft.writtenEnd = end
		ft.watermark.record(end)
	}
}

// judgeFlag is the first half of rule 3. It runs before recovery changes the disk, because a cut moves the end of the
// log past the positions that were lost.
func (r *recovery) judgeFlag() {
	l := r.l
	if !l.hard.file.State().Unflushed {
		return
	}
	p, ok := l.watermarks.written(l.group)
	l.hard.mayHaveLost = !ok && !off.watermarkNeeded || ok && !r.reaches(p) && !off.watermarkCompare
	if l.hard.mayHaveLost && !off.watermarkRelease {
		l.watermarks.release(l.group)
	}
}

// reaches reports whether the log that was read from the disk holds everything before p.
func (r *recovery) reaches(p segment.Position) bool {
	for i, s := range r.open {
		if s.file.Segment == p.Segment {
			return r.end.Parts[i].End >= p.Pos
		}
	}
	m := &r.l.manifest.current
	for i := range m.Segments {
		if m.Segments[i].Number == p.Segment {
			return m.Segments[i].FooterPos >= p.Pos
		}
	}
	if len(m.Segments) > 0 {
		return p.Segment < m.Segments[0].Number // it was trimmed
	}
	return p.Segment < m.Next
}

// settleHardState raises the term to that of the last entry, and clears the flag of a log that lost nothing. The result
// is flushed before any peer hears of it.
func (r *recovery) settleHardState() error {
	l := r.l
	h := l.hard.file.State()
	if l.entries.last.Term > h.Term && !off.termFromLog {
		h.Term, h.Vote = l.entries.last.Term, 0
	}
	h.Unflushed = l.hard.mayHaveLost
	if h != l.hard.file.State() {
		if err := l.hard.file.Set(l.fs, l.fl, h); err != nil {
			return err
		}
	}
	l.hard.state = h
	if !h.Unflushed {
		l.watermarks.release(l.group)
	}
	return nil
}
