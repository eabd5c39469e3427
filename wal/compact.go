package wal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"slices"

	"weida/fsync"
	"weida/segment"
	"weida/wal/internal/format"
)

// compactor frees the space of what a snapshot covers. Only the run functions of its jobs leave the owner's goroutine.
//
// A trim drops a prefix of the segments, and the body files that are no longer needed. It saves the manifest and then
// removes the files, so a crash in between leaves only files that the manifest marks as dropped.
//
// Because only a prefix is dropped, one old live body would keep all later segments. Compaction therefore copies live
// bodies into the active segment, under the same refs and in ordinary batches. The newest copy counts. The steps are:
//
//	job      read and verify a few live bodies of the oldest segment that has any
//	Advance  append those that are still live; repeat both steps until the prefix has none
//	job      flush the copies
//	job      trim the prefix
//
// A crash between two steps leaves the old segment in the manifest, and perhaps some copies.
type compactor struct {
	*logEnv
	flush    *flushTracker
	segs     *segmentSet
	entries  *entryTable
	bodies   *bodyTable
	manifest *manifestStore

	trimDue     bool           // a trim was requested since the last trim job
	shared      bool           // see Log.ShareAmongMany
	claimed     bool           // the owner has retained the live bodies, so the others may be dropped
	restoring   bool           // the owner is about to retain them again; nothing may be dropped until then
	deadTerm    segment.Term   // body files of lower terms may be dropped if no entry names them
	through     segment.Index  // entries up to here are to be dropped even if their segments stay
	evict       segment.Number // segments up to here are to be dropped, however much must be copied
	keepFetched bool           // see Log.KeepFetched
	fetchedAt   Mark           // the last entry when keepFetched was set
	copying     copying
}

// A prefix is compacted when its live bodies take at most a quarter of its bytes. So every byte copied frees three, and
// what a snapshot covers takes at most four times its live bytes, plus a sixteenth of the log. Nothing is copied to
// free less than that, because the oldest bodies of a long log are usually the next to be released.
const (
	compactShare = 4
	compactGain  = 16
	compactBytes = 128 << 10 // copied by one job; the last body may exceed it
	compactRefs  = 1024      // bodies copied by one job
)

// worthCopying reports whether to copy the live bytes out of a prefix of total bytes.
func (cp *compactor) worthCopying(live, total int64) bool {
	needed := live * compactShare
	if cp.shared {
		needed = live * 5 / 2
	}
	return live == 0 || needed <= total && (total-live)*compactGain >= cp.segs.sealedBytes
}

// ShareAmongMany says that the log has the bodies of many users, so that a large backlog may rest in it while other
// bodies pass. A prefix is then compacted when its live bodies take two fifths of it. The log stays smaller, and every
// two bytes copied free three.
func (l *Log) ShareAmongMany() { l.compactor.shared = true }

// copying is the state of the current compaction.
type copying struct {
	due  bool             // Trim was called, and there may be something to compact
	from *seg             // the segment that list was read from
	list []Body           // read and waiting to be appended
	end  segment.Position // of the last batch of copies

	bodies, bytes int64 // copied since the last trim
}

// Trim schedules the removal of the segments and body files whose entries the newest snapshot covers and whose bodies
// are all released. By calling it, the owner says that it has taken or restored the newest snapshot, and has retained
// every body that is live in it or in the entries applied since.
func (l *Log) Trim() {
	l.takeSnapshots()
	l.compactor.trim()
}

func (cp *compactor) trim() {
	cp.trimDue, cp.copying.due, cp.claimed, cp.restoring, cp.stalled = true, true, true, false, false
	cp.segs.retrySeals()
}

// DropUnnamed says that no future entry will name a body of a term below t, and schedules the removal of such body
// files that no entry names. The owner of a group with one replica knows this once its new epoch is flushed.
func (l *Log) DropUnnamed(t segment.Term) { l.compactor.dropUnnamed(t) }

func (cp *compactor) dropUnnamed(t segment.Term) {
	cp.trimDue, cp.deadTerm, cp.stalled = true, max(cp.deadTerm, t), false
}

// DropColdEntries makes the next Trim drop the entries that the newest snapshot covers and that more than keep bytes of
// segments follow, even if their own segments stay.
func (l *Log) DropColdEntries(keep int64) {
	l.takeSnapshots()
	for _, s := range slices.Backward(l.segs.list) {
		if keep < 0 && s.Lo < s.Hi {
			l.compactor.dropThrough(min(s.Hi-1, l.entries.snap.Index))
			return
		}
		keep -= s.end
	}
}

// KeepFetched says whether to keep the segments that were created after the last entry, even if none of their bodies is
// retained, and the abandoned body files until the next entry. They hold what the interrupted install of a snapshot has
// fetched.
func (l *Log) KeepFetched(keep bool) {
	l.compactor.keepFetched, l.compactor.fetchedAt = keep, l.entries.last
}

// awaitsInstall reports whether KeepFetched applies to s.
func (cp *compactor) awaitsInstall(s *seg) bool {
	return cp.keepFetched && s.Bodies > 0 && s.Lo == s.Hi && s.base == cp.entries.last.Index+1 && s.file.Segment > cp.evict
}

func (cp *compactor) dropThrough(i segment.Index) { cp.through = max(cp.through, i) }

func (cp *compactor) evictThrough(n segment.Number) { cp.evict = max(cp.evict, n) }

// awaitRestore stops all removals until the next trim, because the live bodies are not retained yet.
func (cp *compactor) awaitRestore() { cp.restoring = true }

// suspend stops the compaction after a failed job. The next trim starts it again.
func (cp *compactor) suspend() { cp.copying.list, cp.copying.due = nil, false }

// cancel forgets the compaction in progress.
func (cp *compactor) cancel() { cp.copying = copying{} }

// nextWork returns the next step of a trim or compaction, or nil.
func (cp *compactor) nextWork() *work {
	if cp.restoring && !off.restoreFirst || !cp.trimDue && !cp.copying.due || !cp.voidsFlushed() {
		return nil
	}
	if cp.trimDue {
		cp.trimDue = false
		if w := cp.trimWork(); w != nil {
			return w
		}
	}
	return cp.compactWork()
}

// voidsFlushed reports whether every truncation is flushed, and requests a flush if not. A power cut could undo an
// unflushed truncation, and the entries that reappear must not have lost their predecessors to a trim.
func (cp *compactor) voidsFlushed() bool {
	if off.trimFlushedVoids {
		return true
	}
	if cp.flush.flushedEnd.Less(cp.entries.voided) {
		cp.flush.request(cp.entries.last)
		return false
	}
	return !cp.entries.voidAll
}

// trimPlan is what one trim drops.
type trimPlan struct {
	segs   []*seg
	bodies []segment.BodyRef
	upto   Mark // last entry that is dropped
	chain  segment.Chain
	snap   Mark
}

// A trim drops about so many segments or so many bytes, and leaves the rest to the next one. A log runs one job at a
// time, so appends may wait for it.
const trimSegments, trimBytes = 16, 256 << 20

// limitBodies leaves body files to the next trim, and reports whether it has.
func (p *trimPlan) limitBodies(large map[segment.BodyRef]*largeBody) bool {
	var bytes int64
	for i, ref := range p.bodies {
		if bytes >= trimBytes {
			p.bodies = p.bodies[:i]
			return true
		}
		bytes += large[ref].size
	}
	return false
}

func (cp *compactor) trimWork() *work {
	p := cp.planTrim()
	p.bodies = cp.bodies.markTrimming(p.bodies, true)
	dropsEntries := p.upto.Index > cp.entries.base.Index || min(cp.through, p.upto.Index) > cp.manifest.droppedIndex()
	if len(p.segs) == 0 && len(p.bodies) == 0 && !dropsEntries {
		return nil
	}
	facts, promise := cp.segs.facts(), cp.flush.flushedEnd
	numbers := make([]segment.Number, 0, len(p.segs))
	for _, s := range p.segs {
		numbers = append(numbers, s.file.Segment)
		s.trimming.Store(true)
	}
	return &work{
		kind: JobTrim,
		run:  func() error { return cp.fault("trim", cp.drop(p, facts, numbers, promise)) },
		take: func() { cp.dropped(p) },
	}
}

// planTrim decides what may be dropped.
func (cp *compactor) planTrim() trimPlan {
	p := trimPlan{upto: cp.entries.base, snap: cp.entries.snap}
	var bytes int64
	for _, s := range cp.segs.list {
		if !cp.claimed || !cp.droppable(s) {
			break
		}
		if len(p.segs) == trimSegments || bytes >= trimBytes {
			cp.trimDue = true
			break
		}
		bytes += s.end
		if s.Lo < s.Hi && s.Hi-1 > p.upto.Index {
			term, err := cp.entries.term(s.Hi - 1)
			if err != nil {
				cp.retryTrim(err)
				break // keep the segment; a later trim may be able to read it
			}
			p.upto = Mark{Term: term, Index: s.Hi - 1}
		}
		p.segs = append(p.segs, s)
		p.chain = s.chain
	}
	large := cp.bodies.unretainedLarge()
	for ref, b := range large {
		if b.index == 0 && ref.Term < cp.deadTerm {
			p.bodies = append(p.bodies, ref)
			continue
		}
		if !cp.claimed {
			continue
		}
		switch {
		case b.index > 0 && b.index <= cp.entries.snap.Index:
			term, err := cp.entries.term(b.index)
			cp.retryTrim(err)
			if b.index > p.upto.Index && err == nil {
				p.upto = Mark{Term: term, Index: b.index}
			}
			if b.index <= p.upto.Index {
				p.bodies = append(p.bodies, ref)
			}
		case b.index == 0 && (b.applied || ref.Term < cp.entries.snap.Term):
			p.bodies = append(p.bodies, ref) // no entry can name it any more
		case b.index == 0 && b.abandoned && (!cp.keepFetched || cp.fetchedAt != cp.entries.last):
			p.bodies = append(p.bodies, ref)
		}
	}
	if cp.through > p.upto.Index && cp.through <= cp.entries.snap.Index && cp.claimed {
		p.upto = cp.entries.snap
		if term, err := cp.entries.term(cp.through); err == nil {
			p.upto = Mark{Term: term, Index: cp.through}
		}
	}
	slices.SortFunc(p.bodies, compareRefs)
	cp.trimDue = p.limitBodies(large) || cp.trimDue
	return p
}

// retryTrim keeps the trim due if a shortage left its plan incomplete.
func (cp *compactor) retryTrim(err error) {
	if fsync.IsShortage(err) {
		cp.trimDue, cp.shortage = true, err
	}
}

// droppable reports whether nothing in a segment is needed any more.
func (cp *compactor) droppable(s *seg) bool {
	if !cp.covered(s) || s.live > 0 || cp.flush.flushedEnd.Less(s.copied) && !off.copyFlush {
		return false
	}
	cp.segs.mu.Lock()
	defer cp.segs.mu.Unlock()
	_, pending := cp.bodies.awaited(s, 1)
	return !pending
}

// covered reports whether the newest snapshot covers everything in a segment except its live bodies.
func (cp *compactor) covered(s *seg) bool {
	snap := cp.entries.snap.Index
	return s.state == format.Sealed && !s.pinned && (s.Lo == s.Hi || s.Hi <= snap+1) && s.Named <= snap &&
		!cp.awaitsInstall(s)
}

// drop is the job's part of a trim.
func (cp *compactor) drop(p trimPlan, facts segFacts, numbers []segment.Number, promise segment.Position) error {
	var snaps []segment.Index
	save := func() error {
		return cp.manifest.change(facts, promise, func(m *format.Manifest) {
			m.Segments = slices.DeleteFunc(m.Segments, func(s format.SegmentInfo) bool {
				_, dropped := slices.BinarySearch(numbers, s.Number)
				return dropped
			})
			if m.Dropped.Upto.Index < p.upto.Index {
				m.Dropped.Upto = p.upto
			}
			m.Dropped.Commit = max(m.Dropped.Commit, p.snap.Index)
			if len(p.segs) > 0 {
				m.Dropped.Chain = p.chain
			}
			m.Snapshots = slices.DeleteFunc(m.Snapshots, func(s format.SnapshotInfo) bool {
				old := s.Mark.Index < m.Dropped.Upto.Index
				if old {
					snaps = append(snaps, s.Mark.Index)
				}
				return old
			})
		})
	}
	if !off.trimManifest {
		if err := save(); err != nil {
			cp.bodies.markTrimming(p.bodies, false)
			return err
		}
	}
	var names []string
	for _, n := range numbers {
		names = append(names, format.SegmentName(n))
	}
	for _, ref := range p.bodies {
		names = append(names, format.BodyName(ref))
	}
	for _, i := range snaps {
		names = append(names, format.SnapshotName(i))
	}
	cp.segs.closeIdle(p.segs) // otherwise the owner would free their space, when it closes them
	cp.unlink(names)
	if off.trimManifest {
		return save()
	}
	return nil
}

// dropped is the owner's part of a trim.
func (cp *compactor) dropped(p trimPlan) {
	cp.segs.mu.Lock()
	cp.segs.removeLocked(p.segs)
	cp.bodies.trimLocked(p.bodies, cp.entries.snap.Term)
	cp.segs.mu.Unlock()
	if slices.ContainsFunc(p.segs, func(s *seg) bool { return s.file.Segment == cp.evict }) {
		cp.evict = 0
	}
	if p.upto.Index > cp.entries.base.Index {
		cp.entries.trim(p.upto)
		cp.bodies.dropVoids(cp.entries.base.Term) // no remaining entry can name these bodies
	}
	cp.segs.retrySeals() // a damaged entry that prevented sealing may just have been dropped
	cp.emit(Event{Kind: EventTrimmed, Path: cp.dir, Detail: fmt.Sprintf(
		"%d segments and %d body files; the log begins with entry %d", len(p.segs), len(p.bodies), cp.entries.first())})
}

// compactWork returns the next step of a compaction, or nil.
func (cp *compactor) compactWork() *work {
	c := &cp.copying
	if !c.due || !cp.claimed || len(c.list) > 0 {
		return nil
	}
	prefix := cp.compactable()
	for _, s := range prefix {
		if refs := cp.bodies.liveRefs(s); len(refs) > 0 {
			return cp.readWork(s, refs)
		}
		if c.end.Less(s.copied) { // a body of s arrived twice
			c.end = s.copied
		}
	}
	if len(prefix) > 0 && cp.flush.flushedEnd.Less(c.end) && !off.copyFlush {
		return cp.flushCopiesWork()
	}
	if len(prefix) > 0 {
		if w := cp.trimWork(); w != nil {
			cp.reportCompaction(len(prefix))
			return w
		}
	}
	c.due = false
	return nil
}

// reportCompaction emits an event for the copies that allow n segments to be trimmed.
func (cp *compactor) reportCompaction(n int) {
	c := &cp.copying
	if c.bodies > 0 {
		cp.emit(Event{Kind: EventCompacted, Path: cp.dir, Detail: fmt.Sprintf(
			"%d live bodies of %d bytes were copied out of %d segments", c.bodies, c.bytes, n)})
	}
	c.bodies, c.bytes = 0, 0
}

// compactable returns the shortest prefix of the segments that is worth compacting, or nil. It estimates a segment's
// live bytes from the mean size of its bodies.
func (cp *compactor) compactable() []*seg {
	var total, live int64
	for i, s := range cp.segs.list {
		if !cp.covered(s) || cp.bodies.stuck(s) {
			return nil
		}
		total += s.end + s.footer.Size
		if s.Bodies > 0 {
			live += s.Payload / s.Bodies * min(s.live+cp.bodies.pendingCount(s), s.Bodies)
		}
		if cp.worthCopying(live, total) || s.file.Segment == cp.evict {
			return cp.segs.list[:i+1]
		}
	}
	return nil
}

// readWork returns the work that reads bodies of s for copying. An unreadable body keeps its segment.
func (cp *compactor) readWork(s *seg, refs []segment.BodyRef) *work {
	var c copies
	return &work{
		kind: JobCompact,
		run: func() error {
			c = cp.readCopies(s, refs)
			if fsync.IsShortage(c.damage) {
				return c.damage
			}
			return nil
		},
		take: func() {
			if c.damage != nil {
				s.unread = append(s.unread, c.unread...)
				cp.emit(Event{Kind: EventPinned, Path: cp.segPath(s.file.Segment), Err: c.damage})
			}
			cp.copying.from, cp.copying.list = s, c.list
		},
	}
}

// copies is what was read from one segment.
type copies struct {
	list   []Body
	unread []segment.BodyRef
	damage error // why the first of unread could not be read
}

// readCopies reads bodies of a sealed segment until there are enough bytes for one batch.
func (cp *compactor) readCopies(s *seg, refs []segment.BodyRef) (c copies) {
	h, err := cp.segs.acquire(s)
	if err != nil {
		return copies{unread: refs, damage: cp.readError(s, err)}
	}
	defer cp.segs.release(h)
	limit := min(compactBytes, cp.segBytes/4)
	var bytes int64
	for _, ref := range refs {
		body, size, err := copyOf(h.f, s, ref)
		if fsync.IsShortage(err) {
			return copies{damage: cp.readError(s, err)}
		}
		if err != nil {
			c.unread = append(c.unread, ref)
			if c.damage == nil {
				c.damage = cp.readError(s, err)
			}
			continue
		}
		c.list = append(c.list, Body{ref, body})
		if bytes += size; bytes >= limit {
			break
		}
	}
	return c
}

// copyOf reads and verifies one body of a sealed segment; size is that of its record.
func copyOf(f fsync.File, s *seg, ref segment.BodyRef) (body []byte, size int64, err error) {
	row, ok, err := segment.FindBody(f, s.footer, ref)
	if err == nil && !ok {
		err = &segment.CorruptError{
			Group: s.file.Group, At: segment.Position{Segment: s.file.Segment, Pos: s.footer.Pos},
			Cause: fmt.Sprintf("the footer has no row for body %v, which is live", ref),
		}
	}
	if err != nil {
		return nil, 0, err
	}
	if off.copyVerify {
		raw := make([]byte, row.Size)
		_, err := f.ReadAt(raw, row.Pos)
		n := binary.LittleEndian.Uint32(raw[8:])
		return raw[segment.HeaderSize+16 : segment.HeaderSize+n], row.Size, err
	}
	rec, _, err := segment.ReadRecord(f, s.file, row, nil)
	if err != nil {
		return nil, 0, err
	}
	_, body, err = segment.ParseBody(rec.Body)
	return body, row.Size, err
}

// liveCopies returns the bodies that were read for copying and are still needed. The caller appends them and passes the
// result to copiesAppended.
func (cp *compactor) liveCopies() []Body {
	c := &cp.copying
	if len(c.list) == 0 || cp.segs.closed || cp.failure() != nil {
		return nil
	}
	cp.segs.mu.Lock()
	defer cp.segs.mu.Unlock()
	c.list = slices.DeleteFunc(c.list, func(b Body) bool {
		return !c.from.kept.Has(b.Ref) && !cp.bodies.pending.Has(b.Ref)
	})
	return c.list
}

func (cp *compactor) copiesAppended(err error) {
	c := &cp.copying
	if errors.Is(err, ErrNotReady) {
		return // retried when the next segment is ready or the shortage has passed
	}
	list := c.list
	c.list = nil
	if err != nil {
		c.due = false // a full disk has been reported; the next trim tries again
		return
	}
	c.end, c.from.copied = cp.flush.end, cp.flush.end
	c.bodies += int64(len(list))
	for i := range list {
		c.bytes += int64(len(list[i].Payload))
	}
}

// flushCopiesWork returns work that waits until the copies are durable. The originals must not be dropped before. It
// returns nil while the copies are not written.
func (cp *compactor) flushCopiesWork() *work {
	cp.flush.request(cp.entries.last)
	if cp.flush.awaitsWrite(cp.copying.end) {
		return nil
	}
	s := cp.segs.cur
	return &work{
		kind: JobCompact,
		run: func() error {
			h, err := cp.segs.acquire(s)
			if err != nil {
				return cp.fault("flush copies", err)
			}
			defer cp.segs.release(h)
			// This flush begins no earlier than the one just requested, so both are complete when it returns.
			return cp.fault("flush copies", format.Flush(cp.fl, cp.segPath(s.file.Segment), h.f))
		},
		take: func() {},
	}
}

// Reclaimable is what a snapshot of the current state, followed by Trim, would free.
type Reclaimable struct {
	Bytes int64 // an estimate, from the mean size of the bodies in each segment
	Live  int64 // bodies that stay
	// Active says that Bytes includes the active segment, so that Roll must be called first.
	Active bool
}

// rollBytesMin is the least that an early roll must free, because the next segment takes that much.
const rollBytesMin = firstBytes

// Reclaimable estimates, by the rule of compaction, what can be freed once the retained bodies in settled are released.
func (l *Log) Reclaimable(settled iter.Seq[segment.BodyRef]) Reclaimable {
	return l.ReclaimableRuns(func(yield func(segment.BodyRef, uint64) bool) {
		settled(func(ref segment.BodyRef) bool { return yield(ref, 1) })
	})
}

// ReclaimableRuns is Reclaimable for runs of bodies, as ReleaseRun takes them.
func (l *Log) ReclaimableRuns(settled iter.Seq2[segment.BodyRef, uint64]) Reclaimable {
	return l.compactor.reclaimable(settled)
}

func (cp *compactor) reclaimable(settled iter.Seq2[segment.BodyRef, uint64]) Reclaimable {
	var r Reclaimable
	gone := map[*seg]int64{}
	cp.segs.mu.Lock()
	for _, b := range cp.bodies.large {
		if b.live > 0 {
			r.Live++
		}
	}
	for first, n := range settled {
		for k := uint64(0); n > 0; first.Seq, n = first.Seq+k, n-k {
			if b := cp.bodies.large[first]; b != nil {
				r.Bytes, r.Live, k = r.Bytes+b.size, r.Live-1, 1
				continue
			}
			var s *seg
			s, k, _ = cp.bodies.leadingLocked(first, n) // an unreadable segment frees nothing
			gone[s] += int64(k)
		}
	}
	cp.segs.mu.Unlock()
	var total, live int64
	blocked := false
	for _, s := range cp.segs.list {
		stay := max(s.live-gone[s], 0)
		r.Live += stay
		blocked = blocked || s.pinned || s.flawed || cp.bodies.stuck(s) || cp.awaitsInstall(s)
		if blocked || s.end == segment.FirstBatch {
			continue
		}
		total += s.end
		if s.Bodies > 0 {
			live += s.Payload / s.Bodies * min(stay+cp.bodies.pendingCount(s), s.Bodies)
		}
		if !cp.worthCopying(live, total) || s == cp.segs.cur && total-live < rollBytesMin {
			continue
		}
		r.Bytes += total - live
		r.Active = s == cp.segs.cur
		total, live = 0, 0
	}
	return r
}
