package wal

import (
	"container/list"
	"slices"
	"sync"
	"sync/atomic"

	"weida/fsync"
	"weida/segment"
	"weida/wal/internal/format"
	"weida/wal/internal/index"
)

// seg is one segment. Only the owner changes it, with segmentSet.mu held for the fields that readers use.
type seg struct {
	index.Segment
	file   segment.File
	state  format.SegmentState
	base   segment.Index
	end    int64 // where the next batch or the footer goes
	size   int64 // of the file, preallocation included
	limit  int64 // position of a recorded crash cut; 0 if none
	chain  segment.Chain
	last   Mark // last entry of the log at the end of this segment
	footer segment.Footer
	kept   index.RefSet      // bodies retained and not released
	live   int64             // size of kept
	pinned bool              // its live bodies could not be counted, so it is never dropped
	unread []segment.BodyRef // live bodies that compaction could not read
	copied segment.Position  // the log must be flushed up to here before the copies of its bodies count
	flawed bool              // sealing waits until a needed record in it is repaired
	h      *handle
	// trimming is set when a trim job takes the segment. The job removes the file before the owner forgets the segment.
	trimming atomic.Bool
}

// emptySegment returns a segment whose file is yet to be created.
func (e *logEnv) emptySegment(n segment.Number, salt segment.Salt, base segment.Index) *seg {
	return &seg{
		file: segment.File{Group: e.group, Segment: n, Salt: salt},
		base: base,
		end:  segment.FirstBatch,
		size: max(e.firstBytes, segment.FirstBatch),
	}
}

// header returns the first record of the file. seq is the sequence of the first manifest that names the segment.
func (s *seg) header(seq uint64) []byte {
	return segment.EncodeHeader(s.file, segment.Header{Base: s.base, Manifest: seq})
}

// info returns the manifest's row for s, without the fields that sealing adds.
func (s *seg) info() format.SegmentInfo {
	return format.SegmentInfo{
		Number: s.file.Segment, Salt: s.file.Salt, State: s.state, Base: s.base, Limit: s.limit,
		FirstRef: s.MinRef, LastRef: s.MaxRef, Bodies: s.Bodies,
		Named: s.Named, Large: s.Large, Payload: s.Payload,
	}
}

// segmentSet holds the segments of a log and their open files.
type segmentSet struct {
	*logEnv
	flush *flushTracker
	files *fileCache

	sealRetries uint32 // calls of retrySeals; owner only

	// mu guards the fields below, the segments with their handles, and the bodyTable, whose lookups walk the segments. The
	// owner may read without mu what only the owner changes.
	mu      sync.Mutex
	closed  bool
	list    []*seg    // in order: sealed ones, full ones, cur, ready
	cur     *seg      // the active segment; nil before the first append and after a crash cut
	ready   []*seg    // empty segments created ahead of need
	retired []*handle // to be closed when no reader or flush uses them

	buckets     []refBounds // of each bucketSegments sealed segments, from the start of list
	sealedBytes int64       // of the batches in sealed segments

	// Owner only.
	dirFile fsync.Dir // flushed with new file names; nil while parked
	wanted  bool      // an append waits for a new segment
	closing bool      // Close is running, and its appends ignore the limit of the file cache
}

// handle is an open file of a segment or a large body, shared by readers. It is guarded by set.mu.
type handle struct {
	f         fsync.File
	users     int
	positions atomic.Pointer[index.Positions] // needs no lock; nil until the file is read out of order

	set    *segmentSet
	seg    *seg          // nil for a body file
	slot   *list.Element // in the store's file cache
	wanted bool          // another log waits for the descriptor, so appends must stop using it
}

// ReadAt reads a range of a segment's log, including batches that are not written yet.
func (h *handle) ReadAt(p []byte, off int64) (int, error) {
	return h.set.flush.buf.readAt(h.f, h.seg.file.Segment, p, off)
}

// sealedOpenMax bounds the idle files of sealed segments that one log keeps open. Message groups that take turns
// read from many segments.
const sealedOpenMax = 16

// HasSegment reports whether the log has segment n. If sealed is true, the segment must also be sealed.
func (l *Log) HasSegment(n segment.Number, sealed bool) bool { return l.segs.has(n, sealed) }

func (ss *segmentSet) has(n segment.Number, sealed bool) bool {
	s := ss.find(n)
	return s != nil && (!sealed || s.state == format.Sealed)
}

// segmentOf returns the segment that holds entry i, or nil.
func (ss *segmentSet) segmentOf(i segment.Index) *seg {
	for _, s := range slices.Backward(ss.list) {
		if i >= s.Lo && i < s.Hi {
			return s
		}
	}
	return nil
}

// entryRange returns the range [lo, hi) of the entries in all segments.
func (ss *segmentSet) entryRange() (lo, hi segment.Index) {
	for _, s := range ss.list {
		if s.Lo < s.Hi {
			return s.Lo, ss.entryEnd()
		}
	}
	return 0, 0
}

// entryEnd returns the index after the last entry in the segments, or 0 if they have none.
func (ss *segmentSet) entryEnd() segment.Index {
	for _, s := range slices.Backward(ss.list) {
		if s.Lo < s.Hi {
			return s.Hi
		}
	}
	return 0
}

// facts returns, for each segment, the last entry that names a body in it. The manifest may have an older value.
func (ss *segmentSet) facts() segFacts {
	named := make(segFacts, len(ss.list))
	for _, s := range ss.list {
		named[s.file.Segment] = s.Named
	}
	return named
}

// wantNext notes that an append waits for the next segment.
func (ss *segmentSet) wantNext() { ss.wanted = true }

type segFacts map[segment.Number]segment.Index

// addReady adds a new, empty segment.
func (ss *segmentSet) addReady(s *seg) {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	ss.list, ss.ready, ss.wanted = append(ss.list, s), append(ss.ready, s), false
}

// removeLocked forgets the first segments, which a trim has dropped.
func (ss *segmentSet) removeLocked(gone []*seg) {
	for _, s := range gone {
		ss.retireLocked(s.h)
		s.h = nil
	}
	ss.list = slices.Delete(ss.list, 0, len(gone))
	ss.summarizeLocked()
}

// roll makes the next ready segment the active one. A job seals the previous one.
func (ss *segmentSet) roll() {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	ss.cur, ss.ready = ss.ready[0], ss.ready[1:]
	ss.wanted = false
}

func (ss *segmentSet) markSealed(s *seg, footer segment.Footer) {
	ss.mu.Lock()
	s.state, s.footer, s.Spans = format.Sealed, footer, nil
	s.size = max(s.size, footer.Pos+footer.Size)
	ss.retireLocked(s.h) // it was opened for writing
	s.h = nil
	ss.summarizeLocked()
	ss.mu.Unlock()
	ss.emit(Event{Kind: EventSegmentSealed, Path: ss.segPath(s.file.Segment)})
}

// retrySeals lets sealing be tried again for segments whose damage prevented it.
func (ss *segmentSet) retrySeals() {
	ss.sealRetries++
	for _, s := range ss.list {
		s.flawed = false
	}
}

// loadRefsLocked reads from the footer which bodies a sealed segment holds, unless that is known already.
func (ss *segmentSet) loadRefsLocked(s *seg) error {
	if s.state != format.Sealed || s.Bodies == 0 || !s.Refs.Empty() {
		return nil
	}
	if n := uint64(s.footer.Bodies); s.MinRef.Term == s.MaxRef.Term && s.MaxRef.Seq-s.MinRef.Seq+1 == n {
		s.Refs.AddRun(s.MinRef, n)
		return nil
	}
	h, err := ss.acquireLocked(s)
	if err != nil {
		return ss.readError(s, err)
	}
	defer func() { h.users-- }()
	var refs index.RefSet
	err = segment.EachBodyRun(h.f, s.footer, func(first segment.BodyRef, n uint64) { refs.AddRun(first, n) })
	if err != nil {
		return ss.readError(s, err)
	}
	s.Refs = refs
	return nil
}

// acquire returns the open file of a segment, opening it if needed. The caller must release it. Any goroutine may read
// through it, but only the owner appends.
func (ss *segmentSet) acquire(s *seg) (*handle, error) {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	if ss.closed {
		return nil, errClosed
	}
	return ss.acquireLocked(s)
}

// acquireToAppend is acquire within the limit of the file cache. It returns fsync.ErrShortage if no other file can be
// closed. last is the last entry of the log. Owner only.
func (ss *segmentSet) acquireToAppend(s *seg, last Mark) (*handle, error) {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	if ss.closed {
		return nil, errClosed
	}
	if ss.closing {
		return ss.acquireLocked(s)
	}
	if h := s.h; h != nil && h.wanted {
		ss.retireLocked(h)
		s.h = nil
		ss.flush.request(last)
	}
	if s.h == nil && !ss.files.makeSpace(ss) {
		return nil, fsync.ErrShortage
	}
	return ss.acquireLocked(s)
}

func (ss *segmentSet) acquireLocked(s *seg) (*handle, error) {
	if s.h == nil {
		access := fsync.ReadWrite
		if s.state == format.Sealed {
			access = fsync.ReadOnly
			ss.closeSealedLocked(sealedOpenMax - 1)
		}
		ss.files.makeSpace(ss) // a reader proceeds even if the cache stays full
		f, err := ss.fs.Open(ss.segPath(s.file.Segment), access)
		if fsync.IsShortage(err) && ss.files.shed(ss) {
			f, err = ss.fs.Open(ss.segPath(s.file.Segment), access)
		}
		if format.IsAbsent(err) && (s.state != format.Sealed || s.live > 0) { // a trim cannot have removed it
			err = ss.corruptSegment(s.file.Segment, 0, causeMissing)
		}
		if err != nil {
			return nil, err
		}
		s.h = ss.files.add(ss, &handle{f: f, seg: s})
	}
	s.h.users++
	return s.h, nil
}

// openSealedLocked opens the file of a sealed segment for a later acquireLocked. It unlocks mu meanwhile, so that a
// cold read does not delay appends. It leaves a shortage and a missing file to acquireLocked.
func (ss *segmentSet) openSealedLocked(s *seg) error {
	ss.closeSealedLocked(sealedOpenMax - 1)
	ss.files.makeSpace(ss)
	ss.mu.Unlock()
	f, err := ss.fs.Open(ss.segPath(s.file.Segment), fsync.ReadOnly)
	ss.mu.Lock()
	switch {
	case fsync.IsShortage(err), format.IsAbsent(err):
	case err != nil:
		return ss.readError(s, err)
	case ss.closed || s.h != nil || s.trimming.Load():
		ss.closeFile(f)
	default:
		s.h = ss.files.add(ss, &handle{f: f, seg: s})
	}
	return nil
}

func (ss *segmentSet) release(h *handle) {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	h.users--
	if h.users < 0 {
		panic("bug: wal: a segment's file was released twice")
	}
	if ss.closed && h.users == 0 {
		ss.closeHandle(h)
	}
}

// Causes of damage that recovery, scrub and verification report alike.
const (
	causeMissing      = "the file is missing, but the manifest names it"
	causeOtherSegment = "the header does not match the manifest's row for this segment"
	causeOtherFooter  = "the footer does not match the manifest's row for this segment"
	causeOverrun      = "a record extends past the end of the log"
)

// corruptSegment returns an error for damage at byte pos of segment n.
func (e *logEnv) corruptSegment(n segment.Number, pos int64, cause string) error {
	at := segment.Position{Segment: n, Pos: pos}
	return &segment.CorruptError{Path: e.segPath(n), Group: e.group, At: at, Cause: cause}
}

// openDir opens the directory for flushing, unless it is open.
func (ss *segmentSet) openDir() error {
	if ss.dirFile != nil {
		return nil
	}
	d, err := ss.fs.OpenDir(ss.dir)
	if err == nil {
		ss.dirFile = d
	}
	return err
}

// closeSealedLocked closes idle files of sealed segments until at most keep are open.
func (ss *segmentSet) closeSealedLocked(keep int) {
	open := 0
	for i := len(ss.list) - 1; i >= 0; i-- {
		s := ss.list[i]
		if s.state != format.Sealed || s.h == nil {
			continue
		}
		if open < keep || s.h.users > 0 {
			open++
			continue
		}
		ss.closeHandle(s.h)
		s.h = nil
	}
}

// closeIdle closes the files of some sealed segments, unless they are being read. Any goroutine.
func (ss *segmentSet) closeIdle(sealed []*seg) {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	for _, s := range sealed {
		if s.h != nil && s.h.users == 0 {
			ss.closeHandle(s.h)
			s.h = nil
		}
	}
}

// retireLocked schedules a file to be closed once no reader or flush uses it.
func (ss *segmentSet) retireLocked(h *handle) {
	if h != nil {
		ss.retired = append(ss.retired, h)
	}
}

// closeRetired closes the retired files that are no longer in use. Owner only.
func (ss *segmentSet) closeRetired() {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	kept := ss.retired[:0]
	for _, h := range ss.retired {
		if h.users > 0 || ss.flush.busy(h.f) {
			kept = append(kept, h)
			continue
		}
		ss.closeHandle(h)
	}
	clear(ss.retired[len(kept):])
	ss.retired = kept
	if ss.dirFile != nil && ss.files.full() && !ss.flush.busy(ss.dirFile) { // the cache does not count it
		ss.closeFile(ss.dirFile)
		ss.dirFile = nil
	}
}

// closeHandle closes a file that the cache counts. mu is held.
func (ss *segmentSet) closeHandle(h *handle) {
	ss.files.remove(h)
	ss.closeFile(h.f)
}

// park closes the idle files and reports whether all are closed.
func (ss *segmentSet) park() bool {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	for _, s := range ss.list {
		if s.h == nil {
			continue
		}
		if s.h.users > 0 || ss.flush.busy(s.h.f) {
			return false
		}
		ss.closeHandle(s.h)
		s.h = nil
	}
	if ss.dirFile != nil {
		if ss.flush.busy(ss.dirFile) {
			return false
		}
		ss.closeFile(ss.dirFile)
		ss.dirFile = nil
	}
	return len(ss.retired) == 0
}

// beginClose lets the last appends of Close open their file even if the file cache is full.
func (ss *segmentSet) beginClose() { ss.closing = true }

// close closes every file. A file that a reader still holds is closed when it is released.
func (ss *segmentSet) close() {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	ss.closed = true
	for _, s := range ss.list {
		ss.retireLocked(s.h)
		s.h = nil
	}
	for _, h := range ss.retired {
		if h.users == 0 {
			ss.closeHandle(h)
		}
	}
	ss.retired = nil
	if ss.dirFile != nil {
		ss.closeFile(ss.dirFile)
		ss.dirFile = nil
	}
}

// isClosed reports whether the log is closed. Any goroutine.
func (ss *segmentSet) isClosed() bool {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	return ss.closed
}
