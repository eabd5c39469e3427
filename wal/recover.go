package wal

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"slices"
	"sort"

	"weida/fsync"
	"weida/segment"
	"weida/wal/internal/format"
	"weida/wal/internal/index"
)

// Recovery is what opening a log found.
type Recovery struct {
	First     segment.Index // of the first entry that can be read
	Last      Mark
	Commit    segment.Index // a lower bound of the commit index, from Log.CommitIndex to Last.Index
	HardState HardState     // its term is raised to that of Last if needed, which clears the vote
	Snapshot  Mark          // newest intact snapshot; zero if there is none
	Cut       *segment.End  // where a crash cut the log, nil if it did not
	Boot      segment.Boot  // of the last batch; zero if there was none to read
	// MayHaveLost says that the log may lack entries that its owner acknowledged: the unflushed flag was set, and the
	// watermark file does not prove the log complete. It equals HardState.Unflushed, because recovery clears the flag of
	// a complete log. It stays true over every restart until the owner stores a hard state without the flag.
	MayHaveLost bool
	// DamagedBodies counts the damaged body records that were passed. A Scrub reports them.
	DamagedBodies int
}

// recoverLog opens an existing log. It changes no file before step 7.
//
//  1. Read the manifest and the hard state. Both are created with the directory, so a missing one is damage.
//  2. Check the files that the manifest names: size and footer of sealed segments, the header of open ones, and the
//     newest intact snapshot.
//  3. Read the open segments (segment.Recover). Stop at an unknown format version, and at damage outside
//     the content of bodies.
//  4. After an unclean stop, flush what was read, drop the page cache after the promise, and read again. Only what the
//     disk returns counts, and it is judged as after a power cut. A flushProof can make this step needless.
//  5. Check that every body that an entry names is stored. After a power cut, an incomplete large body in the unflushed
//     tail ends the log before the batch that names it.
//  6. Join log and snapshot. There must be no gap, and the snapshot wins if they conflict.
//  7. After a cut, create a new segment, and record both in one save of the manifest. Repair damaged copies, remove
//     dropped files and quarantine unknown ones.
//
// flushed says that the store has done the flush of step 4.
func (s *Store) recoverLog(g segment.GroupID, flushed bool) (*Log, error) {
	r := &recovery{l: newLog(s, g), broken: s.isBroken(g), flushed: flushed}
	if proof := s.watermarks.takeProof(g); flushed {
		r.proof = proof
	}
	err := r.run()
	if err = errors.Join(err, r.closeFiles()); err != nil {
		if !format.Harmless(err) && !errors.Is(err, fsync.ErrClosed) && !off.watermarkRevoke {
			s.watermarks.releaseBoth(g)
		}
		r.l.segs.close()
		return nil, err
	}
	return r.l, nil
}

// takeFlushed reports whether the start has flushed all that a group's files hold. The caller is about to open the log.
func (s *Store) takeFlushed(g segment.GroupID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	flushed := s.flushed[g]
	delete(s.flushed, g)
	return flushed
}

// recovery is the state of opening one log.
type recovery struct {
	l               *Log
	list            format.DirList
	open            []*seg       // unsealed segments, in order
	files           []fsync.File // of open
	parts           []segment.Part
	end             segment.End
	flushed         bool // see Store.flushed
	manifestDamaged bool // one of its copies is damaged
	cut             bool // a crash ended the log at cutAt
	broken          bool // see Store.broken
	lostTail        bool // the page cache had batches after cutAt, which the disk lacks
	// proof is the flushProof that the last process has left. The hard state is from the page cache unless it is 0.
	proof uint64
	// promise is the greatest one found by the first scan.
	promise segment.Position
	passed  []passed
	cutAt   segment.Position

	scan
}

func (r *recovery) run() error {
	if err := r.examine(); err != nil {
		return err
	}
	r.judgeFlag()
	if r.broken && !r.cut && len(r.open) > 0 { // no replay writes beyond a recorded cut
		r.cut = true
		r.cutAt = r.end.At
	}
	return r.settle() // step 7
}

// examine is steps 1 to 6.
func (r *recovery) examine() error {
	if err := r.load(); err != nil { // step 1
		return err
	}
	if err := r.checkFiles(); err != nil { // step 2
		return err
	}
	if err := r.readLog(); err != nil { // steps 3 to 5
		return err
	}
	if err := r.fit(); err != nil { // step 6
		return err
	}
	return r.loadRefs()
}

func (r *recovery) closeFiles() error {
	var err error
	for _, f := range r.files {
		err = errors.Join(err, f.Close())
	}
	r.files = nil
	return err
}

// load is step 1.
func (r *recovery) load() (err error) {
	l := r.l
	if r.list, err = format.ListDir(l.fs, l.dir); err != nil {
		return err
	}
	l.manifest.current, r.manifestDamaged, err = format.LoadCachedManifest(l.fs, l.dir, l.group)
	if errors.Is(err, iofs.ErrNotExist) {
		return format.CorruptAt(l.path(format.ManifestName), l.group, 0, "the manifest is missing")
	}
	if err != nil {
		return err
	}
	if r.proof != 0 {
		l.hard.file, err = format.LoadCachedHardState(l.fs, l.dir, l.group)
		if err == nil && !l.hard.file.Damaged {
			return nil
		}
	}
	return r.loadHardState()
}

// loadHardState reads the hard state from the disk. The page cache is no longer trusted afterwards.
func (r *recovery) loadHardState() (err error) {
	l := r.l
	r.proof = 0
	l.hard.file, err = format.LoadHardState(l.fs, l.dir, l.group)
	if errors.Is(err, iofs.ErrNotExist) {
		return format.CorruptAt(l.path(format.HardStateName), l.group, 0, "the hard state is missing")
	}
	return err
}

// checkFiles is step 2: every file that the manifest names exists and matches its row.
func (r *recovery) checkFiles() error {
	l := r.l
	for _, ref := range r.list.Refs {
		l.bodies.large[ref] = &largeBody{size: r.list.Bodies[ref], leftover: true}
	}
	for _, n := range r.list.Segments {
		// A crash cut creates a segment before unknown files are quarantined, and must not reuse their numbers.
		l.segJobs.lastNumber = max(l.segJobs.lastNumber, n)
	}
	open := false
	for i := range l.manifest.current.Segments {
		info := &l.manifest.current.Segments[i]
		if info.State == format.Sealed && open {
			return format.CorruptAt(l.path(format.ManifestName), l.group, 0,
				fmt.Sprintf("segment %d is sealed, but an earlier one is not", uint64(info.Number)))
		}
		open = open || info.State != format.Sealed
		s, err := r.checkSegment(info)
		if errors.Is(err, iofs.ErrNotExist) {
			err = format.CorruptAt(l.segPath(info.Number), l.group, 0, causeMissing)
		}
		if err != nil {
			return format.WithPath(err, l.segPath(info.Number))
		}
		if s.state == format.Sealed {
			l.segs.list = append(l.segs.list, s)
		} else {
			r.open = append(r.open, s)
		}
	}
	if err := r.checkUnnamed(); err != nil {
		return err
	}
	return r.chooseSnapshot()
}

// checkSegment opens a segment that the manifest names and verifies its header and, if it is sealed, its footer. An
// unsealed segment stays open for the scan.
func (r *recovery) checkSegment(info *format.SegmentInfo) (*seg, error) {
	l := r.l
	f, err := l.fs.Open(l.segPath(info.Number), fsync.ReadOnly)
	if err != nil {
		return nil, err
	}
	s, err := r.loadSegment(f, info)
	if err != nil || s.state == format.Sealed {
		return s, errors.Join(err, f.Close())
	}
	r.files = append(r.files, f)
	return s, nil
}

func (r *recovery) loadSegment(f fsync.File, info *format.SegmentInfo) (*seg, error) {
	l := r.l
	corrupt := func(pos int64, cause string) error { return l.corruptSegment(info.Number, pos, cause) }
	size, err := f.Size()
	if err != nil {
		return nil, err
	}
	salt, header, err := readSegmentHeader(f, l.group, info.Number)
	if err != nil {
		return nil, err
	}
	if salt != info.Salt || header.Base != info.Base {
		return nil, corrupt(0, causeOtherSegment)
	}
	s := &seg{
		file: segment.File{Group: l.group, Segment: info.Number, Salt: info.Salt},
		base: info.Base, state: info.State, end: segment.FirstBatch, size: size, limit: info.Limit,
		Segment: index.Segment{
			MinRef: info.FirstRef, MaxRef: info.LastRef, Bodies: info.Bodies,
			Named: info.Named, Large: info.Large, Payload: info.Payload,
		},
		last: info.Last, chain: info.Chain,
	}
	if info.State != format.Sealed {
		return s, nil
	}
	if size < info.Size {
		return nil, corrupt(size, fmt.Sprintf("the file has %d bytes, but had %d when sealed", size, info.Size))
	}
	s.footer, err = segment.OpenFooter(f, s.file, info.FooterPos)
	if err != nil {
		return nil, err
	}
	if s.footer.Chain != info.Chain || s.footer.Pos+s.footer.Size != info.Size || s.footer.Last != info.Last.Index {
		return nil, corrupt(info.FooterPos, causeOtherFooter)
	}
	s.end = info.FooterPos
	return s, nil
}

// readSegmentHeader reads and verifies the first record of a segment's file.
func readSegmentHeader(f io.ReaderAt, g segment.GroupID, n segment.Number) (segment.Salt, segment.Header, error) {
	head := make([]byte, segment.FirstBatch)
	if got, err := f.ReadAt(head, 0); got < len(head) {
		if err == nil || errors.Is(err, io.EOF) {
			at := segment.Position{Segment: n, Pos: int64(got)}
			err = &segment.CorruptError{Group: g, At: at, Cause: "the file ends inside its header"}
		}
		return 0, segment.Header{}, err
	}
	return segment.ParseHeader(head, g, n)
}

// unnamedSegments returns the segment files that the manifest does not name: those before the first one it names, which
// a trim dropped, and the others.
func (r *recovery) unnamedSegments() (dropped, others []segment.Number) {
	m := &r.l.manifest.current
	first := m.Next
	if len(m.Segments) > 0 {
		first = m.Segments[0].Number
	}
	for _, n := range r.list.Segments {
		_, named := slices.BinarySearchFunc(m.Segments, n, func(s format.SegmentInfo, n segment.Number) int {
			return cmp.Compare(s.Number, n)
		})
		switch {
		case n < first:
			dropped = append(dropped, n)
		case !named:
			others = append(others, n)
		}
	}
	return dropped, others
}

// checkUnnamed checks that the segments which are neither named nor dropped are empty, as an interrupted creation
// leaves them. A batch in one means that the manifest is older than the log.
func (r *recovery) checkUnnamed() error {
	l := r.l
	_, others := r.unnamedSegments()
	for _, n := range others {
		pos, err := r.findBatch(n)
		if err != nil {
			return format.WithPath(err, l.segPath(n))
		}
		if pos > 0 {
			return l.corruptSegment(n, pos,
				"the manifest does not name this segment, which holds a batch: the manifest is older than the log")
		}
	}
	return nil
}

// findBatch returns the position of the first batch in a segment that the manifest does not name, or 0 if it has none.
func (r *recovery) findBatch(n segment.Number) (pos int64, err error) {
	l := r.l
	f, err := l.fs.Open(l.segPath(n), fsync.ReadOnly)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	head := make([]byte, segment.FirstBatch)
	if got, err := f.ReadAt(head, 0); got < len(head) {
		if err == nil || errors.Is(err, io.EOF) {
			return 0, nil
		}
		return 0, err
	}
	salt, _, err := segment.ParseHeader(head, l.group, n)
	if format.IsVersion(err) {
		return 0, err
	}
	if err != nil {
		return 0, nil //nolint:nilerr // the header was never flushed, so the file holds no batch
	}
	size, err := f.Size()
	if err != nil {
		return 0, err
	}
	file := segment.File{Group: l.group, Segment: n, Salt: salt}
	end, _, err := segment.EachBatch(f, size, file, segment.FirstBatch, func(b *segment.Batch) error {
		pos = b.Pos
		return errFound
	})
	if errors.Is(err, errFound) || err == nil && end == segment.FirstBatch {
		return pos, nil
	}
	if format.IsCorrupt(err) {
		return segment.FirstBatch, nil // an interrupted creation would have left zeros
	}
	return 0, err
}

var errFound = errors.New("found")

// chooseSnapshot finds the newest intact snapshot. An older one may replace a damaged one if the log still holds the
// entries in between.
func (r *recovery) chooseSnapshot() error {
	l := r.l
	var damage error
	for _, info := range slices.Backward(l.manifest.current.Snapshots) {
		err := l.snaps.verify(info)
		if err == nil {
			l.entries.snap, l.snaps.newest = info.Mark, info
			break
		}
		if !format.IsCorrupt(err) {
			return err
		}
		if damage == nil {
			damage = err
		}
		r.passed = append(r.passed, passed{info.Mark.Index, err})
	}
	if l.entries.snap.Index < l.manifest.current.Dropped.Upto.Index {
		if damage == nil {
			damage = format.CorruptAt(l.path(format.ManifestName), l.group, 0, "no snapshot covers the trimmed entries")
		}
		return fmt.Errorf("the log begins after entry %d and no intact snapshot covers the earlier entries: %w",
			uint64(l.manifest.current.Dropped.Upto.Index), damage)
	}
	return nil
}

// passed is a damaged snapshot that recovery skipped.
type passed struct {
	index segment.Index
	err   error
}

// fit is step 6: snapshot and log together must cover every index.
func (r *recovery) fit() error {
	l := r.l
	if err := r.contiguous(); err != nil {
		return err
	}
	l.entries.base = l.manifest.current.Dropped.Upto
	lo, hi := l.segs.entryRange()
	covered := later(l.entries.base, l.entries.snap).Index
	switch {
	case lo == hi:
		l.entries.base = later(l.entries.base, l.entries.snap)
		l.entries.last = l.entries.base
	case lo > covered+1 && len(r.passed) > 0:
		return fmt.Errorf("the log begins with entry %d and no intact snapshot covers the earlier entries: %w", lo,
			r.passed[0].err)
	case lo > covered+1:
		return format.CorruptAt(l.dir, l.group, 0, fmt.Sprintf(
			"the log begins with entry %d, but the snapshot and the trimmed entries end at %d", lo, covered))
	default:
		if l.entries.base.Index+1 < lo {
			l.entries.base = l.entries.snap
		}
		l.entries.last = r.scan.last
		if l.entries.last.Index != hi-1 {
			panic("bug: wal: recovery lost count of the last entry")
		}
	}
	contradiction, err := r.contradiction(lo, hi)
	if err != nil {
		return err
	}
	if contradiction || l.entries.last.Index < l.entries.snap.Index {
		l.entries.restart(l.entries.snap)
	}
	commit := max(r.end.Commit, l.manifest.current.Dropped.Commit, l.entries.snap.Index)
	l.entries.commit = min(commit, l.entries.last.Index)
	return nil
}

// later returns the mark with the greater index.
func later(a, b Mark) Mark {
	if a.Index < b.Index {
		return b
	}
	return a
}

// contradiction reports whether the log, whose entries are [lo, hi), has another term than the snapshot at the
// snapshot's index. The snapshot then came from a leader whose log replaced this one.
func (r *recovery) contradiction(lo, hi segment.Index) (bool, error) {
	l := r.l
	i := l.entries.snap.Index
	if i < lo || i >= hi {
		return false, nil
	}
	n := sort.Search(len(l.entries.terms), func(k int) bool { return l.entries.terms[k].first > i })
	if n > 0 {
		return l.entries.terms[n-1].term != l.entries.snap.Term, nil
	}
	term, err := r.termOf(i)
	return term != l.entries.snap.Term, err
}

// follows reports whether a segment may begin with entry first when the segments before it end just before next.
// Entries are consecutive, with one exception: a segment is sealed without a damaged entry once the manifest says that
// the log begins after it (see salvage).
func (r *recovery) follows(first, next segment.Index) bool {
	return first == next || first > next && first <= r.l.manifest.current.Dropped.Upto.Index+1
}

// contiguous checks that the segments' entries follow each other.
func (r *recovery) contiguous() error {
	l := r.l
	var next segment.Index
	for _, s := range l.segs.list {
		if s.Lo == s.Hi {
			continue
		}
		if next != 0 && !r.follows(s.Lo, next) {
			return format.CorruptAt(l.segPath(s.file.Segment), l.group, 0, fmt.Sprintf(
				"its first entry is %d, but the segments before it end with entry %d", uint64(s.Lo), uint64(next-1)))
		}
		next = s.Hi
	}
	return nil
}

// loadRefs reads which bodies the sealed segments hold. Retain and Release cannot report a shortage, so they must not
// need a descriptor later. Damage is reported when a body of that segment is read.
func (r *recovery) loadRefs() error {
	l := r.l
	l.segs.mu.Lock()
	defer l.segs.mu.Unlock()
	for _, s := range l.segs.list {
		err := l.segs.loadRefsLocked(s)
		if format.IsCorrupt(err) {
			err = r.scanRefs(s)
		}
		if fsync.IsShortage(err) {
			return err
		}
	}
	return nil
}

// scanRefs reads the refs of a sealed segment from its batches, because its footer is damaged. segs.mu is held.
func (r *recovery) scanRefs(s *seg) error {
	h, err := r.l.segs.acquireLocked(s)
	if err != nil {
		return err
	}
	defer func() { h.users-- }()
	rows, err := r.l.sealedRows(s, h.f)
	for _, row := range rows {
		if row.Kind == segment.KindBody {
			s.Refs.Add(row.Ref)
		}
	}
	return err
}

// settle is step 7, the first that changes the disk.
func (r *recovery) settle() error {
	l := r.l
	if r.lostTail && l.markLostTail() { // step 4 has dropped the page cache, and the cut may still fail
		r.list.Tmps = append(r.list.Tmps, format.LostTailName)
	}
	r.placeParts()
	if err := r.removeUnneeded(); err != nil {
		return err
	}
	if err := r.recordCut(); err != nil {
		return err
	}
	if err := r.repairManifest(); err != nil {
		return err
	}
	if l.hard.file.Damaged {
		if err := l.hard.file.Repair(l.fs, l.fl); err != nil {
			return err
		}
		l.emit(Event{Kind: EventCopyRepaired, Path: l.path(format.HardStateName)})
	}
	if err := r.tidy(); err != nil {
		return err
	}
	if err := r.settleHardState(); err != nil {
		return err
	}
	l.flush.flushed = l.entries.last
	l.flush.requested = true
	end := segment.Position{Segment: r.batchEnd.Segment, Pos: r.batchEnd.Pos + segment.SizeOf(8)}
	l.appender.promised = r.batchEnd.Segment == 0 || !r.end.Promise.Less(end)
	if r.batchEnd.Segment != 0 {
		l.flush.recordsEnd = end
	}
	l.manifest.notePromise(l.manifest.current.Promise)
	l.recovered = Recovery{
		First: l.First(), Last: l.entries.last, Commit: l.recoverCommit(),
		HardState: l.hard.state, Snapshot: l.entries.snap, Boot: r.end.Boot, MayHaveLost: l.hard.mayHaveLost,
		DamagedBodies: len(r.damaged),
	}
	if r.cut {
		end := r.end
		end.At = r.cutAt
		l.recovered.Cut = &end
	}
	return nil
}

// placeParts decides which open segments are full, which is active and which are ready.
func (r *recovery) placeParts() {
	l := r.l
	l.appender.chain = r.end.Chain
	if len(r.parts) == 0 {
		for i := range l.manifest.current.Segments {
			l.appender.chain = l.manifest.current.Segments[i].Chain
		}
		if len(l.manifest.current.Segments) == 0 {
			l.appender.chain = l.manifest.current.Dropped.Chain
		}
	}
	l.flush.flushedEnd = l.manifest.current.Promise
	last := r.lastBefore()
	k := 0 // the segment in which the log ends
	for i, s := range r.open {
		p := r.end.Parts[i]
		s.end, s.chain = p.End, p.Chain
		if m, ok := r.lasts[s.file.Segment]; ok {
			last = m
		}
		s.last = last
		if s.end > segment.FirstBatch {
			k = i
		}
	}
	if len(r.open) > 0 && r.open[k].end > segment.FirstBatch {
		l.flush.end = segment.Position{Segment: r.open[k].file.Segment, Pos: r.open[k].end}
		if l.flush.flushedEnd.Less(l.flush.end) {
			l.flush.flushedEnd = l.flush.end // recovery flushed the tail, or the log was closed cleanly
		}
	} else {
		l.flush.end = l.flush.flushedEnd // the last batch is in a sealed segment, so it is flushed
	}
	if r.cut || !r.end.Reusable {
		return // all are full
	}
	for i, s := range r.open {
		if s.limit != 0 && i >= k { // the log never continues before a recorded cut
			k = i + 1
		}
	}
	for k < len(r.open) && !r.appendable(k) {
		k++
	}
	if k < len(r.open) {
		l.segs.cur, l.segs.ready = r.open[k], slices.Clone(r.open[k+1:])
	}
}

// lastBefore is the last entry before the open segments.
func (r *recovery) lastBefore() (m Mark) {
	for i := range r.l.manifest.current.Segments {
		if s := &r.l.manifest.current.Segments[i]; s.State == format.Sealed {
			m = s.Last
		}
	}
	return m
}

// appendable reports whether the log may continue in open segment k: only zeros follow its last batch. An interrupted
// sealing may have left part of a footer there.
func (r *recovery) appendable(k int) bool {
	s := r.open[k]
	if s.limit != 0 {
		return false
	}
	if k == len(r.open)-1 {
		return true
	}
	buf := make([]byte, windowBytes)
	for pos := s.end; pos < s.size; {
		n, err := r.files[k].ReadAt(buf[:min(int64(len(buf)), s.size-pos)], pos)
		if n == 0 || !format.AllZero(buf[:n]) || err != nil && !errors.Is(err, io.EOF) {
			return false // unreadable bytes are not overwritten either
		}
		pos += int64(n)
	}
	return true
}

// recordCut records a crash cut, and the segment that follows it, in one save of the manifest.
func (r *recovery) recordCut() error {
	l := r.l
	if !r.cut {
		return nil
	}
	if off.cutNewSegment {
		k := slices.IndexFunc(r.open, func(s *seg) bool { return s.file.Segment == r.cutAt.Segment })
		l.segs.cur, l.segs.ready = r.open[k], nil
		return nil
	}
	at, base := r.cutAt, l.entries.last.Index+1
	made, err := l.segJobs.createSegment(l.segs.facts(), l.flush.flushedEnd, base, func(m *format.Manifest) {
		if off.cutManifest {
			return
		}
		for i := range m.Segments {
			s := &m.Segments[i]
			switch p := r.partEnd(s.Number); {
			case s.State == format.Sealed || p == 0 || s.Limit != 0 && s.Limit <= p:
			case s.Number >= at.Segment:
				s.Limit = p
			}
		}
	})
	if err != nil {
		return err
	}
	for _, s := range r.open {
		if s.file.Segment >= at.Segment {
			s.limit = s.end
		}
	}
	l.segs.list = append(l.segs.list, made)
	l.segs.cur = made
	l.emit(Event{Kind: EventTailCut, Path: l.segPath(at.Segment), Detail: fmt.Sprintf(
		"cut at byte %d, after entry %d; nothing after it was confirmed as flushed", at.Pos, uint64(l.entries.last.Index))})
	return nil
}

// partEnd is where the log ends in an open segment, 0 for any other.
func (r *recovery) partEnd(n segment.Number) int64 {
	for i, s := range r.open {
		if s.file.Segment == n {
			return r.end.Parts[i].End
		}
	}
	return 0
}

// repairManifest rewrites the manifest if a copy is damaged or a snapshot was skipped. It leaves out the skipped
// snapshots, so that tidy deals with their files.
func (r *recovery) repairManifest() error {
	l := r.l
	if !r.manifestDamaged && len(r.passed) == 0 {
		return nil
	}
	err := l.manifest.change(nil, segment.Position{}, func(m *format.Manifest) {
		m.Snapshots = slices.DeleteFunc(m.Snapshots, func(s format.SnapshotInfo) bool {
			return slices.ContainsFunc(r.passed, func(p passed) bool { return p.index == s.Mark.Index })
		})
	})
	if err != nil {
		return err
	}
	if r.manifestDamaged {
		l.emit(Event{Kind: EventCopyRepaired, Path: l.path(format.ManifestName)})
	}
	for _, p := range r.passed {
		l.emit(Event{Kind: EventSnapshotPassed, Path: l.path(format.SnapshotName(p.index)), Err: p.err})
	}
	return nil
}

// tidy removes the files that the manifest marks as dropped, and quarantines unknown ones.
func (r *recovery) tidy() error {
	l, snaps := r.l, r.l.manifest.current.Snapshots
	var gone []string
	var unknown [][2]string // name and reason
	dropped, others := r.unnamedSegments()
	for _, n := range dropped {
		gone = append(gone, format.SegmentName(n))
	}
	for _, n := range others {
		unknown = append(unknown, [2]string{format.SegmentName(n), "an empty segment whose creation was interrupted"})
	}
	for _, i := range r.list.Snapshots {
		switch {
		case slices.ContainsFunc(snaps, func(s format.SnapshotInfo) bool { return s.Mark.Index == i }):
		case len(snaps) > 0 && i < snaps[len(snaps)-1].Mark.Index:
			gone = append(gone, format.SnapshotName(i))
		default:
			unknown = append(unknown, [2]string{format.SnapshotName(i), "a snapshot that is unfinished or damaged"})
		}
	}
	for _, name := range r.list.Unknown {
		unknown = append(unknown, [2]string{name, "unknown file"})
	}
	for _, name := range append(gone, r.list.Tmps...) {
		if err := format.RemoveIfExists(l.fs, l.path(name)); err != nil {
			return err
		}
		l.emit(Event{Kind: EventLeftover, Path: l.path(name)})
	}
	for _, u := range unknown {
		if err := quarantine(l.fs, l.dir, u[0], u[1], l.event); err != nil {
			return err
		}
	}
	return nil
}
