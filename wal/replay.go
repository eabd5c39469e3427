package wal

import (
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"slices"

	"weida/fsync"
	"weida/segment"
	"weida/wal/internal/format"
	"weida/wal/internal/index"
)

// This file is steps 3 to 5 of recovery: it replays the open segments into the indexes and checks the bodies.

// scan is what one pass over the open segments gathers.
type scan struct {
	last      Mark
	batchEnd  segment.Position // after the last record read; a gap means that a new batch begins
	batch     segment.Position // where the batch of the last record begins
	missing   []namedBody
	larges    []namedBody
	unneeded  []segment.BodyRef // incomplete large bodies that have a tombstone
	lasts     map[segment.Number]Mark
	damaged   []damagedBody
	provedRef segment.BodyRef // the greatest in an intact record
}

// namedBody is a body that an entry names and that remains to be checked.
type namedBody struct {
	index  segment.Index
	commit segment.Commit
	batch  segment.Position // where the batch of the entry begins
}

// damagedBody is a body record that recovery has passed.
type damagedBody struct {
	ref segment.BodyRef
	at  segment.Position
}

// dropFrom removes the bodies named by entries at or above from.
func dropFrom(list []namedBody, from segment.Index) []namedBody {
	return slices.DeleteFunc(list, func(b namedBody) bool { return b.index >= from })
}

// readLog is steps 3 to 5.
func (r *recovery) readLog() error {
	for i, s := range r.open {
		r.parts = append(r.parts, segment.Part{
			File: s.file, R: r.files[i], Size: s.size, Start: segment.FirstBatch, Limit: s.limit,
		})
	}
	boot, marked := r.l.boot, slices.Contains(r.list.Tmps, format.LostTailName)
	if marked { // the page cache may no longer have what this boot wrote
		boot = segment.Boot{}
	}
	if err := r.read(boot, nil); err != nil {
		return err
	}
	sizes := segment.Sizes{First: r.l.firstBytes, Full: r.l.segBytes}
	for i, p := range r.parts {
		if err := segment.CheckFileEnd(p, r.end.Parts[i].End, r.l.boot, sizes); err != nil {
			return format.WithPath(err, r.l.segPath(p.File.Segment))
		}
	}
	if r.l.clean || !marked && r.proved() {
		return r.checkBodies()
	}
	if r.proof != 0 {
		if err := r.loadHardState(); err != nil {
			return err
		}
	}
	promise, sameBoot := r.end.Promise, r.end.Boot == r.l.boot && !marked
	cachedEnd := r.end.At
	r.promise = promise // it holds even if the batch that carries it is lost
	if sameBoot {
		if err := r.checkBodies(); err != nil {
			return err
		}
	}
	if !off.recoverFlush {
		if err := r.flushTail(promise); err != nil {
			return err
		}
	}
	if off.reread {
		return nil
	}
	if err := r.read(segment.Boot{}, nil); err != nil {
		return err
	}
	if err := r.cutAtIncompleteBody(promise); err != nil {
		return err
	}
	r.lostTail = sameBoot && r.cut && r.cutAt.Less(cachedEnd)
	return r.checkBodies()
}

// cutAtIncompleteBody ends the log before the first batch of the tail that names an incomplete large body. A cut may
// remove a truncation or a tombstone, and so make an earlier body count again. The check is therefore repeated.
func (r *recovery) cutAtIncompleteBody(promise segment.Position) error {
	for {
		cut, err := r.verifyTail(promise)
		if err != nil || cut == (segment.Position{}) {
			return err
		}
		if err := r.read(segment.Boot{}, &cut); err != nil {
			return err
		}
		r.cut, r.cutAt = true, cut
		if off.largeAgain {
			return nil
		}
		if err := r.flushTail(promise); err != nil {
			return err
		}
	}
}

// read scans the open segments and rebuilds the indexes. With a zero boot it judges the tail as after a power cut. A
// limit ends the log at that position, whatever follows.
func (r *recovery) read(boot segment.Boot, limit *segment.Position) error {
	l := r.l
	r.scan = scan{lasts: map[segment.Number]Mark{}}
	if err := r.reset(); err != nil {
		return err
	}
	r.provedRef = l.bodies.maxRef
	known := segment.Known{
		Chain: l.manifest.current.Dropped.Chain, Promise: l.manifest.current.Promise, Boot: boot, CleanStop: l.clean,
		PassBodies: true, Passed: r.end.Passed,
	}
	if known.Promise.Less(r.promise) {
		known.Promise = r.promise
	}
	for i := range l.manifest.current.Segments {
		if s := &l.manifest.current.Segments[i]; s.State == format.Sealed {
			known.Chain = s.Chain
			if end := (segment.Position{Segment: s.Number, Pos: s.FooterPos}); known.Promise.Less(end) {
				known.Promise = end
			}
		}
	}
	if lo, hi := l.segs.entryRange(); lo < hi {
		term, err := r.termOf(hi - 1)
		if err != nil {
			return err
		}
		r.scan.last = Mark{Term: term, Index: hi - 1}
	}
	parts := append([]segment.Part{}, r.parts...)
	for i := range parts {
		p := &parts[i]
		if limit == nil || p.File.Segment < limit.Segment {
			continue
		}
		p.Limit = p.Start
		if p.File.Segment == limit.Segment {
			p.Limit = limit.Pos
		}
	}
	buf := windows.Get().(*[]byte)
	defer windows.Put(buf)
	r.end = segment.RecoverWith(*buf, parts, known, r.visit)
	switch r.end.Verdict {
	case segment.Valid, segment.Clean:
		return r.checkDamagedRefs()
	case segment.Torn:
		r.cut, r.cutAt = true, r.end.At
		return r.checkDamagedRefs()
	case segment.Corrupt, segment.UnknownVersion, segment.Unreadable:
	}
	return format.WithPath(r.end.Err, l.segPath(r.end.At.Segment))
}

// checkDamagedRefs refuses a damaged body whose ref is above all proved ones. New refs would follow it.
func (r *recovery) checkDamagedRefs() error {
	for _, d := range r.damaged {
		if r.provedRef.Less(d.ref) {
			return r.l.corruptSegment(d.at.Segment, d.at.Pos, "a body is damaged, and no entry names its ref")
		}
	}
	return nil
}

func (r *recovery) proveRef(ref segment.BodyRef) {
	if r.provedRef.Less(ref) {
		r.provedRef = ref
	}
}

// reset sets the log's state to what the manifest and the footers say, before a scan.
func (r *recovery) reset() error {
	l := r.l
	l.entries.terms, l.bodies.voids, l.bodies.pending = nil, index.RefSet{}, index.RefSet{}
	l.bodies.holder, l.bodies.maxRef, l.bodies.unapplied = holder{}, segment.BodyRef{}, index.Unapplied{}
	for _, b := range l.bodies.large {
		b.index = 0
	}
	r.cut = false
	sealed := slices.DeleteFunc(l.segs.list, func(s *seg) bool { return s.state != format.Sealed })
	l.segs.list = sealed
	l.segs.summarizeLocked()
	for _, s := range sealed {
		if err := r.sealedEntries(s); err != nil {
			return err
		}
		if s.Bodies > 0 && l.bodies.maxRef.Less(s.MaxRef) {
			l.bodies.maxRef = s.MaxRef
		}
	}
	for i, s := range sealed {
		if err := r.sealedOthers(sealed[:i], s); err != nil {
			return err
		}
	}
	for _, s := range r.open {
		s.Segment = index.Segment{Named: s.Named}
		l.segs.list = append(l.segs.list, s)
	}
	return nil
}

// sealedEntries sets the range of a sealed segment's entries. Footer.Last is not its end, because that may be a
// snapshot's index.
func (r *recovery) sealedEntries(s *seg) error {
	l := r.l
	s.Lo, s.Hi = s.footer.First, s.footer.First+segment.Index(s.footer.Entries)
	if s.Lo == s.Hi || s.Lo > l.manifest.current.Dropped.Upto.Index || s.Hi > s.footer.Last {
		return nil // there is no gap
	}
	h, err := l.segs.acquire(s)
	if err != nil {
		return err
	}
	defer l.segs.release(h)
	row, err := segment.LastEntry(h.f, s.footer)
	if err != nil {
		return format.WithPath(err, l.segPath(s.file.Segment))
	}
	s.Hi = row.Index + 1
	return nil
}

// sealedOthers applies the truncations and tombstones of a sealed segment.
func (r *recovery) sealedOthers(before []*seg, s *seg) error {
	l := r.l
	s.Cuts = nil
	if s.footer.Others > 0 {
		h, err := l.segs.acquire(s)
		if err != nil {
			return err
		}
		defer l.segs.release(h)
		err = segment.EachOther(h.f, s.footer, func(row segment.Row) error {
			if row.Kind == segment.KindVoid {
				l.bodies.noteVoid(row.Ref)
				return nil
			}
			s.PushCut(row.Pos, row.Index)
			for _, other := range before {
				other.Truncate(row.Index)
			}
			return nil
		})
		if err != nil {
			return format.WithPath(err, l.segPath(s.file.Segment))
		}
	}
	return nil
}

// termOf returns the term of an entry in a sealed segment. For the last trimmed entry it falls back on the manifest.
func (r *recovery) termOf(i segment.Index) (segment.Term, error) {
	term, err := r.l.entries.termOnDisk(i)
	if dropped := r.l.manifest.current.Dropped.Upto; format.IsCorrupt(err) && i == dropped.Index {
		return dropped.Term, nil
	}
	return term, err
}

// visit replays one record of an open segment.
func (r *recovery) visit(n segment.Number, row segment.Row, rec segment.Record) error {
	l := r.l
	s := r.segOf(n)
	if at := (segment.Position{Segment: n, Pos: row.Pos}); at != r.batchEnd {
		r.batch = segment.Position{Segment: n, Pos: row.Pos - batchHead}
	}
	r.batchEnd = segment.Position{Segment: n, Pos: row.Pos + row.Size}
	switch row.Kind {
	case segment.KindEntry:
		e, err := segment.ParseEntry(rec.Body)
		if err != nil {
			return err
		}
		if err := r.entry(s, row, &e); err != nil {
			return err
		}
	case segment.KindTruncate:
		if err := r.truncate(s, row); err != nil {
			return err
		}
	case segment.KindVoid:
		_, settled, err := segment.ParseVoid(rec.Body)
		if err != nil {
			return err
		}
		l.appender.noteRow(s, row, true)
		s.Named = max(s.Named, settled)
	default:
		l.appender.noteRow(s, row, true)
		if rec.Damaged {
			r.damaged = append(r.damaged, damagedBody{row.Ref, segment.Position{Segment: n, Pos: row.Pos}})
		} else {
			r.proveRef(row.Ref)
		}
	}
	r.lasts[n] = r.scan.last
	return nil
}

// batchHead is the size of the batch header in front of a batch's first record.
var batchHead = segment.BatchOverhead - segment.SizeOf(8)

func (r *recovery) segOf(n segment.Number) *seg {
	for _, s := range r.open {
		if s.file.Segment == n {
			return s
		}
	}
	panic("bug: wal: a record from a segment that is not being scanned")
}

func (r *recovery) entry(s *seg, row segment.Row, e *segment.Entry) error {
	l := r.l
	if hi := l.segs.entryEnd(); hi != 0 && e.Index != hi && (s.Lo < s.Hi || !r.follows(e.Index, hi)) {
		return r.corruptEntry(s, row, fmt.Sprintf("entry %d follows entry %d", uint64(e.Index), uint64(hi-1)))
	}
	if e.Term < r.scan.last.Term {
		return r.corruptEntry(s, row, fmt.Sprintf("entry %d has term %d after term %d", uint64(e.Index),
			uint64(e.Term), uint64(r.scan.last.Term)))
	}
	l.appender.noteRow(s, row, true)
	r.scan.last = Mark{Term: e.Term, Index: e.Index}
	if ref, ok := l.bodies.noteNames(s, e); !ok {
		r.missing = append(r.missing, namedBody{index: e.Index, commit: segment.Commit{Ref: ref}, batch: r.batch})
	}
	l.bodies.unapplied.DropThrough(l.entries.snap.Index)
	return eachCommit(e, func(c segment.Commit) error {
		r.proveRef(c.Ref)
		if c.Large {
			r.larges = append(r.larges, namedBody{e.Index, c, r.batch})
		}
		return nil
	})
}

func (r *recovery) corruptEntry(s *seg, row segment.Row, cause string) error {
	return &segment.CorruptError{
		Path: r.l.segPath(s.file.Segment), Group: r.l.group, Index: row.Index,
		At: segment.Position{Segment: s.file.Segment, Pos: row.Pos}, Cause: cause,
	}
}

// truncate replays a truncation record.
func (r *recovery) truncate(s *seg, row segment.Row) error {
	l := r.l
	l.appender.noteRow(s, row, true)
	before := Mark{Index: row.Index - 1}
	l.entries.truncateLocked(row.Index, Mark{})
	r.missing = dropFrom(r.missing, row.Index)
	r.larges = dropFrom(r.larges, row.Index)
	if r.scan.last.Index < row.Index {
		return nil
	}
	r.scan.last = Mark{}
	if lo, hi := l.segs.entryRange(); lo < hi {
		var ok bool
		if before.Term, ok = l.entries.termInMemory(before.Index); !ok {
			var err error
			if before.Term, err = l.entries.termOnDisk(before.Index); err != nil {
				return err
			}
		}
		r.scan.last = before
	}
	return nil
}

// tailFilesMax bounds the body files that flushTail has open at a time.
const tailFilesMax = 16

// flushTail flushes everything that the scan read and drops the page cache after the promise. The cache may show data
// that is not on the disk, because the kernel marks pages clean after a failed write-back.
func (r *recovery) flushTail(promise segment.Position) error {
	if r.flushed {
		return r.dropTail(promise)
	}
	l := r.l
	var syncers []fsync.Syncer
	for i, s := range r.open {
		if s.file.Segment >= promise.Segment {
			syncers = append(syncers, r.files[i])
		}
	}
	var opened []io.Closer
	closeOpened := func() {
		for _, c := range opened {
			l.closeFile(c)
		}
	}
	defer closeOpened()
	if !off.recoverDirFlush {
		d, err := l.fs.OpenDir(l.dir)
		if err != nil {
			return err
		}
		opened, syncers = append(opened, d), append(syncers, d)
	}
	for _, b := range r.tailBodies(promise) {
		if len(opened) == tailFilesMax {
			if err := r.flushLeft(syncers); err != nil {
				return err
			}
			closeOpened()
			opened, syncers = nil, nil
		}
		f, err := l.fs.Open(l.path(format.BodyName(b.commit.Ref)), fsync.ReadOnly)
		if errors.Is(err, iofs.ErrNotExist) {
			continue // verifyTail sees it
		}
		if err != nil {
			return err
		}
		opened, syncers = append(opened, f), append(syncers, f)
	}
	f, err := l.fs.Open(l.path(format.HardStateName), fsync.ReadOnly)
	if err != nil {
		return err
	}
	opened, syncers = append(opened, f), append(syncers, f)
	if err := r.flushLeft(syncers); err != nil {
		return err
	}
	return r.dropTail(promise)
}

// flushLeft flushes files that the previous process wrote.
func (r *recovery) flushLeft(syncers []fsync.Syncer) error {
	if err := r.l.fl.Flush(r.l.dir, syncers...); err != nil {
		return fmt.Errorf("flush the previous process's writes: %w; it is unknown which of them are on the disk; "+
			"nothing was changed", err)
	}
	return nil
}

// folioBytesMax is the largest unit of the page cache. The kernel keeps a unit that the dropped range covers only in
// part, and a log with the unflushed flag is trusted by what is read next.
const folioBytesMax = 2 << 20

func (r *recovery) dropTail(promise segment.Position) error {
	for i, s := range r.open {
		from := int64(0)
		switch {
		case s.file.Segment < promise.Segment:
			continue
		case s.file.Segment == promise.Segment:
			from = promise.Pos
			if r.l.hard.file.State().Unflushed {
				from -= from % folioBytesMax
			}
		}
		if from >= s.size {
			continue
		}
		if err := r.files[i].DropCache(from, 0); err != nil {
			return err
		}
	}
	return nil
}

// tailBodies returns the large bodies that the entries after the promise name.
func (r *recovery) tailBodies(promise segment.Position) []namedBody {
	var list []namedBody
	for _, b := range r.larges {
		if !b.batch.Less(promise) {
			list = append(list, b)
		}
	}
	return list
}

// verifyTail reads the large bodies of the tail from the disk. If one is incomplete, it returns where the log must end;
// otherwise zero. An incomplete body that has a tombstone is not needed, and is only noted in unneeded.
func (r *recovery) verifyTail(promise segment.Position) (cut segment.Position, err error) {
	if off.largeVerify {
		return cut, nil
	}
	for _, b := range r.tailBodies(promise) {
		err := r.verifyBody(b.commit)
		switch {
		case err == nil:
		case !errors.Is(err, iofs.ErrNotExist) && !format.IsCorrupt(err):
			return cut, err
		case r.l.bodies.voids.Has(b.commit.Ref):
			r.unneeded = append(r.unneeded, b.commit.Ref)
		case cut == (segment.Position{}) || b.batch.Less(cut):
			cut = b.batch
		}
	}
	return cut, nil
}

// removeUnneeded durably removes the incomplete files of bodies that have a tombstone. It precedes every new promise,
// after which they would count as damaged.
func (r *recovery) removeUnneeded() error {
	l := r.l
	if len(r.unneeded) == 0 || off.largeUnneeded {
		return nil
	}
	for _, ref := range r.unneeded {
		if err := format.RemoveIfExists(l.fs, l.path(format.BodyName(ref))); err != nil {
			return err
		}
		delete(l.bodies.large, ref)
	}
	return format.FlushDir(l.fs, l.fl, l.dir)
}

// verifyBody reads a whole large body from the disk, not from the page cache.
func (r *recovery) verifyBody(c segment.Commit) error {
	f, err := format.OpenBody(r.l.fs, r.l.dir, r.l.group, c)
	if err != nil {
		return err
	}
	err = f.File.DropCache(0, 0)
	if err == nil {
		_, err = io.Copy(io.Discard, f)
	}
	return errors.Join(err, f.Close())
}

// checkBodies is the rest of step 5: every body that an entry after the snapshot names must be stored.
func (r *recovery) checkBodies() error {
	l := r.l
	for _, b := range r.missing {
		if b.index <= l.entries.snap.Index || l.bodies.voids.Has(b.commit.Ref) {
			continue
		}
		if copied, err := l.bodies.holderLocked(b.commit.Ref); err != nil {
			return err
		} else if copied == nil {
			return r.missingBody(b)
		}
	}
	for _, s := range l.segs.list {
		if s.state == format.Sealed && s.Large > 0 && s.Hi > l.entries.snap.Index+1 {
			if err := r.sealedLarges(s); err != nil {
				return err
			}
		}
	}
	for _, b := range r.larges {
		if err := r.checkLarge(b); err != nil {
			return err
		}
	}
	return nil
}

func (r *recovery) missingBody(b namedBody) error {
	if b.commit.Large {
		return &segment.CorruptError{
			Path: r.l.path(format.BodyName(b.commit.Ref)), Group: r.l.group,
			Index: b.index, Cause: fmt.Sprintf("the file is missing, but entry %d names it", uint64(b.index)),
		}
	}
	return &segment.CorruptError{
		Path: r.l.segPath(b.batch.Segment), Group: r.l.group, At: b.batch, Index: b.index,
		Cause: fmt.Sprintf("entry %d names body %v, which is missing", uint64(b.index), b.commit.Ref),
	}
}

func (r *recovery) checkLarge(b namedBody) error {
	l := r.l
	if b.index <= l.entries.snap.Index || l.bodies.voids.Has(b.commit.Ref) {
		return nil
	}
	err := format.CheckBody(l.fs, l.dir, l.group, b.commit)
	if errors.Is(err, iofs.ErrNotExist) {
		return r.missingBody(b)
	}
	return err
}

// sealedLarges checks the large bodies that the entries of a sealed segment name. It finds the entries through the
// footer, because the records between them may be damaged and have been repaired elsewhere.
func (r *recovery) sealedLarges(s *seg) error {
	l := r.l
	h, err := l.segs.acquire(s)
	if err != nil {
		return err
	}
	defer l.segs.release(h)
	var buf []byte
	for i := max(s.Lo, l.manifest.current.Dropped.Upto.Index+1); i < s.Hi; i++ {
		row, err := l.entries.entryRow(s, i)
		if err != nil {
			return err
		}
		var rec segment.Record
		if rec, buf, err = segment.ReadRecord(h.f, s.file, row, buf); err != nil {
			return format.WithPath(err, l.segPath(s.file.Segment))
		}
		if err := r.entryLarges(s, rec); err != nil {
			return err
		}
	}
	return nil
}

func (r *recovery) entryLarges(s *seg, rec segment.Record) error {
	e, err := segment.ParseEntry(rec.Body)
	if err != nil || e.Type != segment.EntryNormal {
		return err
	}
	return segment.EachCommit(e.Data, func(c segment.Commit) error {
		if !c.Large {
			return nil
		}
		if b := r.l.bodies.large[c.Ref]; b != nil {
			b.index = max(b.index, e.Index)
		}
		return r.checkLarge(namedBody{e.Index, c, segment.Position{Segment: s.file.Segment, Pos: rec.Pos}})
	})
}
