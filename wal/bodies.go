package wal

import (
	"fmt"
	iofs "io/fs"
	"slices"

	"weida/segment"
	"weida/wal/internal/format"
	"weida/wal/internal/index"
)

// bodyTable knows where each body is stored and whether it is still needed. segs.mu guards its fields.
//
// A live inline body is counted in the newest segment that holds it. When a body is written again, by compaction or
// because it arrived twice, the count moves to the new segment so that the old one can be dropped.
type bodyTable struct {
	*logEnv
	flush *flushTracker
	segs  *segmentSet

	// NewBody deletes from large on any goroutine, so even the owner holds segs.mu to read it.
	large        map[segment.BodyRef]*largeBody
	voids        index.RefSet              // tombstones
	pending      index.RefSet              // inline bodies that no entry names yet
	unapplied    index.Unapplied           // bodies that an entry names, until their Retain
	recounts     uint32                    // calls of ReleaseAll
	extraRetains map[segment.BodyRef]int64 // of an inline body, beyond the first
	maxRef       segment.BodyRef           // greatest of an inline body
	holder       holder                    // result of the last lookup
	hint         readHint                  // position after the last body read
	surveys      surveyDebt                // needs no lock
	recent       recentBodies              // has its own lock
}

// largeBody is a body file.
type largeBody struct {
	size  int64         // of the body, as announced
	index segment.Index // the entry that names it; 0 if none does
	live  int64         // number of Retain calls not yet released
	// leftover says that recovery found the file.
	leftover bool
	applied  bool // Retain was called, so the entry that names it is not still to come
	damaged  bool // MarkDamaged was called
	// abandoned says that no entry is expected to name it; see Log.AbandonUnnamed.
	abandoned bool
	trimming  bool // a running job removes the file
}

// unproved reports whether recovery found the file and nothing refers to it. A crash may have left such a file
// unfinished, so it does not count as a body until it is written again.
func (b *largeBody) unproved() bool { return b.leftover && b.index == 0 && b.live == 0 && !b.applied }

// Retain marks a body as live: its message is not settled. Its segment or file is kept until Release has been called as
// often. Retain returns false, and does nothing, if the body is missing or has only a tombstone.
func (l *Log) Retain(ref segment.BodyRef) bool { return l.bodies.retain(ref) }

func (bt *bodyTable) retain(ref segment.BodyRef) bool {
	bt.segs.mu.Lock()
	defer bt.segs.mu.Unlock()
	bt.unapplied.Applied(ref)
	if b := bt.large[ref]; b != nil {
		b.live, b.applied = b.live+1, true
		return true
	}
	s, err := bt.holderLocked(ref)
	if err != nil {
		bt.pinLocked(ref, 1, err)
	}
	if err != nil || s == nil {
		return false
	}
	bt.pending.Remove(ref) // the state machine refers to it
	switch {
	case s.pinned: // its live bodies are not counted
	case s.kept.Has(ref):
		if bt.extraRetains == nil {
			bt.extraRetains = map[segment.BodyRef]int64{}
		}
		bt.extraRetains[ref]++
	default:
		s.kept.Add(ref)
		s.live++
	}
	return true
}

// Release undoes one Retain.
func (l *Log) Release(ref segment.BodyRef) { l.bodies.release(ref, 1) }

// ReleaseAll undoes every Retain, because the owner is about to restore another state. Nothing is dropped until the
// next Trim, by which the owner says that it has retained that state's bodies.
func (l *Log) ReleaseAll() {
	l.compactor.awaitRestore()
	l.bodies.releaseAll()
}

func (bt *bodyTable) releaseAll() {
	bt.segs.mu.Lock()
	defer bt.segs.mu.Unlock()
	bt.extraRetains = nil
	bt.recounts++
	for _, s := range bt.segs.list {
		s.kept, s.live = index.RefSet{}, 0
	}
	for _, b := range bt.large {
		b.live = 0
	}
}

// Holds reports whether the log has the body c or a tombstone for it, so that an entry may name it. A file that a crash
// may have left unfinished does not count, and neither does a file that is being dropped.
func (l *Log) Holds(c segment.Commit) (bool, error) { return l.bodies.holds(c) }

func (bt *bodyTable) holds(c segment.Commit) (bool, error) {
	if bt.voids.Has(c.Ref) {
		return true, nil
	}
	if c.Large {
		return bt.holdsLarge(c.Ref), nil
	}
	if bt.pending.Has(c.Ref) {
		return true, nil
	}
	bt.segs.mu.Lock()
	defer bt.segs.mu.Unlock()
	s, err := bt.holderLocked(c.Ref)
	return s != nil && !s.trimming.Load(), err
}

// Live reports whether the log has the body and it is retained, or its entry is yet to be appended or applied.
func (l *Log) Live(ref segment.BodyRef) bool { return l.bodies.live(ref) }

func (bt *bodyTable) live(ref segment.BodyRef) bool {
	bt.segs.mu.Lock()
	defer bt.segs.mu.Unlock()
	if b := bt.large[ref]; b != nil {
		return b.live > 0 || b.index == 0 || bt.unapplied.Has(ref)
	}
	s, err := bt.holderLocked(ref)
	return err != nil || s != nil && bt.neededLocked(s, ref)
}

// neededLocked reports whether the copy of an inline body in s must be repaired if it is damaged.
func (bt *bodyTable) neededLocked(s *seg, ref segment.BodyRef) bool {
	if newest, err := bt.holderLocked(ref); err == nil && newest != s {
		return false
	}
	return s.kept.Has(ref) || s.pinned || bt.pending.Has(ref) || bt.unapplied.Has(ref)
}

// noteSnapshot notes that the entries up to i will not be applied any more.
func (bt *bodyTable) noteSnapshot(i segment.Index) {
	bt.segs.mu.Lock()
	defer bt.segs.mu.Unlock()
	bt.unapplied.DropThrough(i)
}

// hasLarge reports whether the log or the batch has a large body or a tombstone for it.
func (bt *bodyTable) hasLarge(a *Append, ref segment.BodyRef) bool {
	for _, f := range a.Large {
		if f.Ref() == ref {
			return true
		}
	}
	for _, v := range a.Voids {
		if v.Ref == ref {
			return true
		}
	}
	return bt.holdsLarge(ref) || bt.voids.Has(ref)
}

// holdsLarge reports whether the log has a finished file for the body.
func (bt *bodyTable) holdsLarge(ref segment.BodyRef) bool {
	bt.segs.mu.Lock()
	defer bt.segs.mu.Unlock()
	b := bt.large[ref]
	return b != nil && !b.unproved() && !b.trimming
}

// unretainedLarge returns the large bodies that are not live. The owner can iterate the result without segs.mu.
func (bt *bodyTable) unretainedLarge() map[segment.BodyRef]*largeBody {
	bt.segs.mu.Lock()
	defer bt.segs.mu.Unlock()
	found := map[segment.BodyRef]*largeBody{}
	for ref, b := range bt.large {
		if b.live == 0 {
			found[ref] = b
		}
	}
	return found
}

// markTrimming says whether a job removes the files of some large bodies. It returns those that NewBody has not
// replaced meanwhile.
func (bt *bodyTable) markTrimming(refs []segment.BodyRef, trimming bool) (marked []segment.BodyRef) {
	bt.segs.mu.Lock()
	defer bt.segs.mu.Unlock()
	for _, ref := range refs {
		if b := bt.large[ref]; b != nil {
			b.trimming, marked = trimming, append(marked, ref)
		}
	}
	return marked
}

// trimLocked forgets the body files that a trim has dropped, the pending bodies of terms before the snapshot's, and the
// cached lookup, whose segment may be gone.
func (bt *bodyTable) trimLocked(refs []segment.BodyRef, snap segment.Term) {
	for _, ref := range refs {
		delete(bt.large, ref)
	}
	bt.pending.DropBelow(snap)
	bt.holder = holder{}
}

// noteVoid adds a tombstone. segs.mu is held.
func (bt *bodyTable) noteVoid(ref segment.BodyRef) { bt.voids.Add(ref) }

// dropVoids forgets the tombstones of the terms before t.
func (bt *bodyTable) dropVoids(t segment.Term) {
	bt.segs.mu.Lock()
	defer bt.segs.mu.Unlock()
	bt.voids.DropBelow(t)
}

// pinLocked keeps every segment that may hold one of n bodies until the log is opened again. It is called when a read
// error hides which segment does.
func (bt *bodyTable) pinLocked(first segment.BodyRef, n uint64, cause error) {
	last := segment.BodyRef{Term: first.Term, Seq: first.Seq + n - 1}
	for _, s := range bt.segs.list {
		if s.Bodies > 0 && !last.Less(s.MinRef) && !s.MaxRef.Less(first) {
			s.pinned = true
		}
	}
	bt.emit(Event{Kind: EventPinned, Path: bt.dir, Err: cause})
}

// noteBody accounts for a body that was just added to the index of s. A copy is pending only if its original is.
// segs.mu is held.
func (bt *bodyTable) noteBody(s *seg, ref segment.BodyRef, isCopy bool) {
	bt.holder = holder{} // s may now be the newest holder of a cached ref
	if bt.maxRef.Less(ref) {
		bt.maxRef = ref // the usual case, because refs rise
		bt.pending.Add(ref)
		return
	}
	if s.kept.Has(ref) {
		return
	}
	known, kept := false, false
	bt.segs.coveringLocked(ref, func(o *seg) bool {
		if o == s || bt.segs.loadRefsLocked(o) != nil || !o.Refs.Has(ref) {
			return true // an unreadable segment is not counted; Retain pins it
		}
		known = true
		if !off.repeatFlush {
			o.copied = segment.Position{Segment: s.file.Segment, Pos: s.end + 1} // inside the batch that is being added
		}
		if o.kept.Has(ref) {
			o.kept.Remove(ref)
			o.live--
			kept = true
		}
		return true
	})
	if kept {
		s.kept.Add(ref)
		s.live++
	}
	if !kept && !(known && isCopy) {
		bt.pending.Add(ref)
	}
}

// noteNames records that an entry in segment s names its bodies. If one of them is missing, it returns that ref and
// false. segs.mu is held.
func (bt *bodyTable) noteNames(s *seg, e *segment.Entry) (missing segment.BodyRef, ok bool) {
	ok = true
	err := eachCommit(e, func(c segment.Commit) error {
		bt.unapplied.Add(e.Index, c.Ref)
		if c.Large {
			s.Large++
			if b := bt.large[c.Ref]; b != nil {
				b.index = max(b.index, e.Index)
				return nil
			}
			if !bt.voids.Has(c.Ref) {
				missing, ok = c.Ref, false
			}
			return nil
		}
		bt.pending.Remove(c.Ref)
		if s.Refs.Has(c.Ref) {
			s.Named = max(s.Named, e.Index)
			return nil
		}
		found := bt.voids.Has(c.Ref)
		bt.segs.coveringLocked(c.Ref, func(other *seg) bool {
			other.Named, found = max(other.Named, e.Index), true
			return true
		})
		if !found {
			missing, ok = c.Ref, false
		}
		return nil
	})
	return missing, ok && err == nil
}

// awaited returns up to limit pending bodies whose newest copy is in s. ok reports whether there are any, and is also
// true if s is unreadable. segs.mu is held.
func (bt *bodyTable) awaited(s *seg, limit int) (list []segment.BodyRef, ok bool) {
	if s.Bodies == 0 || !bt.pending.Meets(s.MinRef, s.MaxRef) {
		return nil, false
	}
	if err := bt.segs.loadRefsLocked(s); err != nil {
		return nil, true
	}
	for _, run := range bt.pending.Common(&s.Refs) {
		for seq := run.From; seq < run.To; seq++ {
			ref := segment.BodyRef{Term: run.Term, Seq: seq}
			if h, err := bt.holderLocked(ref); err != nil || h == s {
				list = append(list, ref)
			}
			if len(list) == limit {
				return list, true
			}
		}
	}
	return list, len(list) > 0
}

// stuck reports whether s must be kept because a live body in it is unreadable.
func (bt *bodyTable) stuck(s *seg) bool {
	return slices.ContainsFunc(s.unread, func(ref segment.BodyRef) bool { return s.kept.Has(ref) || bt.pending.Has(ref) })
}

// pendingCount returns an upper bound for the number of pending bodies in s.
func (bt *bodyTable) pendingCount(s *seg) (n int64) {
	if !bt.pending.Meets(s.MinRef, s.MaxRef) {
		return 0
	}
	bt.segs.mu.Lock()
	defer bt.segs.mu.Unlock()
	if bt.segs.loadRefsLocked(s) != nil {
		return s.Bodies
	}
	for _, run := range bt.pending.Common(&s.Refs) {
		n += int64(run.To - run.From)
	}
	return n
}

// liveRefs returns some bodies that must be copied before s is dropped.
func (bt *bodyTable) liveRefs(s *seg) []segment.BodyRef {
	bt.segs.mu.Lock()
	defer bt.segs.mu.Unlock()
	refs := s.kept.First(compactRefs)
	more, _ := bt.awaited(s, compactRefs)
	return slices.DeleteFunc(append(refs, more...), func(r segment.BodyRef) bool { return slices.Contains(s.unread, r) })
}

// NewBody begins a large body of n bytes. The caller writes and finishes it and passes it to the Append that names it,
// or aborts it. A file of the same ref that a crash left unfinished is replaced. If an entry names the ref, or it is
// being written, the error is fs.ErrExist. After MarkDamaged, the new file is for Replace instead. Any goroutine.
func (l *Log) NewBody(ref segment.BodyRef, n int64) (*BodyFile, error) {
	return l.bodies.create(ref, n)
}

func (bt *bodyTable) create(ref segment.BodyRef, n int64) (*BodyFile, error) {
	if err := bt.failure(); err != nil {
		return nil, err
	}
	bt.segs.mu.Lock()
	if bt.segs.closed {
		bt.segs.mu.Unlock()
		return nil, errClosed
	}
	if b := bt.large[ref]; b != nil && b.trimming { // the job would remove the new file
		bt.segs.mu.Unlock()
		return nil, fmt.Errorf("wal: create body %v: %w", ref, iofs.ErrExist)
	} else if b != nil && b.unproved() {
		delete(bt.large, ref)
		if err := format.RemoveIfExists(bt.fs, bt.path(format.BodyName(ref))); err != nil {
			bt.segs.mu.Unlock()
			return nil, fmt.Errorf("wal: create body %v: %w", ref, err)
		}
	}
	replaces := bt.large[ref] != nil && bt.large[ref].damaged
	bt.segs.mu.Unlock()
	if !replaces {
		return createBody(bt.fs, bt.fl, bt.dir, bt.group, ref, n, bt.rand)
	}
	f, err := createBodyAs(bt.fs, bt.fl, bt.path(format.BodyName(ref)+format.TmpSuffix), bt.group, ref, n, bt.rand)
	if err == nil {
		f.replaces = bt.fl
	}
	return f, err
}

// takeLarge adds a finished body file to the log. The file and the directory are flushed with the batch that names it.
// segs.mu is held.
func (bt *bodyTable) takeLarge(f *BodyFile) {
	b := &largeBody{size: f.Length()}
	if old := bt.large[f.Ref()]; old != nil && f.replaces != nil {
		b.index, b.live, b.applied = old.index, old.live, old.applied
	}
	bt.large[f.Ref()] = b
	file := f.flushTarget()
	if !off.largeFlush {
		bt.flush.dirty(file)
	}
	if !off.largeDirFlush {
		bt.flush.dirty(bt.segs.dirFile)
	}
	f.handOver()
	f.state = bodyGone
	bt.segs.retireLocked(bt.segs.files.add(bt.segs, &handle{f: file}))
}
