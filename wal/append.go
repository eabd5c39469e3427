package wal

import (
	"errors"
	"fmt"
	"slices"
	"sync"

	"weida/fsync"
	"weida/segment"
	"weida/wal/internal/format"
	"weida/wal/internal/index"
)

// Append is one batch. It is stored with one write, in this order: truncation, bodies, tombstones, entries. The caller
// must not change it while Log.Append runs, and afterwards owns all of it again except Large.
type Append struct {
	Truncate segment.Index   // remove the entries at or above this index; 0 for none
	Bodies   []Body          // before the entries that name them
	Voids    []Void          // tombstones
	Entries  []segment.Entry // consecutive
	Large    []*BodyFile     // finished files named by the entries; flushed with this batch
	Commit   segment.Index   // the commit index known, a hint for recovery; 0 for none
	InPlace  bool            // the redo file must not confirm the batch, because no peer could restore it

	copies  bool // Bodies are copies of bodies in older segments
	apart   bool // Bodies must be readable without reading the records before them
	voidAll bool // truncate the entries that a snapshot has replaced, even if no entry follows
}

// Body is an inline body: one that is stored in a segment. Append copies the payload.
type Body struct {
	Ref     segment.BodyRef
	Payload []byte // at most segment.MediumMax bytes; above segment.InlineMax it needs segment.VersionMedium
}

// Void is a tombstone. It says that the body was settled as of a committed index, and takes the body's place.
type Void struct {
	Ref     segment.BodyRef
	Settled segment.Index
}

// Size returns the bytes that the batch takes in the log, framing and padding included. It must not exceed
// segment.BatchMax, or segment.MediumBatchMax if the batch has a medium body.
//
// kill -9 can interrupt a large write at a page boundary. On ext4 that was often observed with 4 MiB, and never with
// 256 KiB. Recovery does not rely on the limit, because an unfinished batch lacks its trailer. pwritev would save a
// copy, but can be interrupted in the same way.
func (a *Append) Size() int64 {
	n := int64(segment.BatchOverhead)
	if a.Truncate != 0 {
		n += segment.SizeOf(8)
	}
	for i := range a.Bodies {
		n += segment.SizeOf(16 + len(a.Bodies[i].Payload))
	}
	n += int64(len(a.Voids)) * segment.SizeOf(24)
	for i := range a.Entries {
		n += segment.SizeOf(24 + len(a.Entries[i].Data))
	}
	return n
}

// voidAllSize is the size of the truncation record that the first append after a leader's snapshot adds to its Size.
const voidAllSize = segment.HeaderSize + 8

// builders are shared by all logs. A log holds one only while it appends.
var builders = sync.Pool{New: func() any { return new(segment.Builder) }}

// appender writes batches at the end of the active segment and adds them to the entry and body tables. Owner only.
type appender struct {
	*logEnv
	flush   *flushTracker
	segs    *segmentSet
	entries *entryTable
	bodies  *bodyTable

	chain     segment.Chain  // checksum chain at the end of the log
	promised  bool           // the last batch is empty and promises everything before it
	active    bool           // something was appended since the log was opened or parked
	reserved  int64          // bytes after the end of the log that Reserve guarantees
	leave     segment.Number // a damaged segment that must take no more batches
	earlyRoll earlyRoll

	background *Background // nil if the owner makes the write calls
}

// Append writes one batch with one write. RequestFlush makes it durable. Entries must continue the log, after the
// truncation if there is one. Payloads and data are copied. The Large files belong to the log on success and stay the
// caller's on an error.
//
// On an error nothing of the batch counts. The errors are ErrNotReady, ErrTooLarge, ErrAbsent if an entry names a
// missing body, fsync.ErrDiskFull, after which the log stays usable, and fsync.ErrPoisoned, after which it does not.
//
// See Background for a log that leaves the write to another goroutine.
func (l *Log) Append(a *Append) error { return l.appender.append(a) }

// Reserve allocates space so that the next appends, of at most n bytes by Append.Size in total, cannot fail on a full
// disk. A replica uses it to accept from its peers only what it can store. A reservation replaces the previous one and
// lasts until it is used up or the log parks.
//
// The errors are ErrNotReady, fsync.ErrDiskFull, and ErrTooLarge if n exceeds both a batch and a segment.
func (l *Log) Reserve(n int64) error { return l.appender.reserve(n) }

func (ap *appender) reserve(n int64) error {
	if err := ap.writable(); err != nil {
		return err
	}
	if limit := max(segment.MediumBatchMax, ap.segBytes-segment.FirstBatch-voidAllSize); n > limit {
		return ap.errorf("reserve: %w: %d bytes, at most %d", ErrTooLarge, n, limit)
	}
	ap.reserved = 0
	if err := ap.makeSpace(n + voidAllSize); err != nil {
		return err
	}
	ap.reserved = n + voidAllSize
	return nil
}

func (ap *appender) unreserve() { ap.reserved = 0 }

// Committed tells the log that entry i is committed. The next batch records it, and Park writes a batch if none
// follows, so that recovery knows the last entries to be committed. i must not exceed the last index.
func (l *Log) Committed(i segment.Index) {
	if i > l.entries.last.Index {
		panic(fmt.Sprintf("bug: wal: entry %d is committed, and the last one is %d", i, l.entries.last.Index))
	}
	l.appender.committed(i)
}

func (ap *appender) committed(i segment.Index) {
	if ap.entries.advanceCommit(i) {
		ap.promised = false
	}
}

// WriteCommitIndex appends a batch that holds nothing but a commit index, which is at most the last index. The batch
// survives a kill of the process once it is written, and a power cut after the next flush. It follows the entries that
// it covers, so recovery never finds it without them. The errors are those of Append.
//
// A file cannot be closed while it has unflushed writes. The batch is therefore flushed if descriptors are scarce.
func (l *Log) WriteCommitIndex(i segment.Index) error {
	if err := l.Append(&Append{Commit: min(i, l.entries.last.Index)}); err != nil {
		return err
	}
	if l.segs.files.halfFull() {
		l.RequestFlush()
	}
	return nil
}

// VoidReplaced appends the truncation of the entries that a leader's snapshot has replaced, if there are any. No
// segment is dropped before that record is flushed. The next append with entries would write it too, but an idle log
// has none. The errors are those of Append.
func (l *Log) VoidReplaced() error {
	if !l.entries.voidAll {
		return nil
	}
	return l.Append(&Append{voidAll: true})
}

// writable returns an error if the log is poisoned or closed.
func (ap *appender) writable() error {
	err := ap.failure()
	if err == nil && ap.segs.closed {
		return errClosed
	}
	return err
}

func (ap *appender) append(a *Append) error {
	b, err := ap.prepare(a)
	if err != nil {
		return err
	}
	defer b.free()
	if err := ap.write(&b); err != nil {
		return err
	}
	if !a.copies {
		ap.bodies.recent.add(a.Bodies)
	}
	ap.apply(&b)
	if ap.background != nil {
		ap.flush.buffered(b.end(), b.plan.before, b.plan.after)
	} else {
		ap.flush.noteWritten(b.end())
	}
	return nil
}

// builtBatch is an append that is checked and encoded, and has its space.
type builtBatch struct {
	app     *Append
	plan    appendPlan
	builder *segment.Builder
	bytes   []byte // only their number may be used after the batch is buffered
	at      segment.Position
	chain   segment.Chain // after it
	salt    segment.Salt  // of its segment
	inPlace bool          // the redo file must not confirm it
}

func (b *builtBatch) end() segment.Position {
	return segment.Position{Segment: b.at.Segment, Pos: b.at.Pos + int64(len(b.bytes))}
}

func (b *builtBatch) free() { builders.Put(b.builder) }

// prepare does everything that precedes the write of a batch. The caller frees the result.
func (ap *appender) prepare(a *Append) (builtBatch, error) {
	if err := ap.writable(); err != nil {
		return builtBatch{}, err
	}
	b := builtBatch{app: a}
	if err := ap.plan(a, &b.plan); err != nil {
		return b, ap.errorf("append: %w", err)
	}
	if len(a.Large) > 0 {
		if err := ap.segs.openDir(); err != nil {
			return b, ap.notWritten(err)
		}
	}
	need := b.plan.size
	if a.copies { // copies must not use up the reservation
		need += ap.reserved
	}
	if err := ap.makeSpace(need); err != nil {
		return b, err
	}
	b.builder = builders.Get().(*segment.Builder)
	b.at = segment.Position{Segment: ap.segs.cur.file.Segment, Pos: ap.segs.cur.end}
	b.bytes, b.chain = ap.build(b.builder, a, b.plan.void)
	b.salt = ap.segs.cur.file.Salt
	// A file cannot be closed before it is flushed in place.
	b.inPlace = ap.redo == nil || a.InPlace || !b.ordinary() || ap.segs.files.halfFull()
	return b, nil
}

// ordinary reports whether a batch only continues the log in its term. A replica can copy such batches from its peers
// after the loss of the redo file, as after that of written entries.
func (b *builtBatch) ordinary() bool {
	a := b.app
	changesMembers := slices.ContainsFunc(a.Entries, func(e segment.Entry) bool { return e.Type != segment.EntryNormal })
	return b.plan.void == 0 && b.plan.after.Term == b.plan.before.Term && !changesMembers && len(a.Large) == 0 && !a.copies
}

// appendPlan is the effect of an append, computed and checked before anything is written.
type appendPlan struct {
	size   int64
	void   segment.Index // truncation to write; 0 for none
	before Mark          // last entry after the truncation
	after  Mark          // last entry after the append
}

func (ap *appender) plan(a *Append, p *appendPlan) error {
	*p = appendPlan{size: a.Size(), before: ap.entries.last}
	if a.Truncate != 0 && a.Truncate <= ap.entries.base.Index {
		panic(fmt.Sprintf("bug: wal: truncation from %d, but the log is trimmed up to %d", a.Truncate, ap.entries.base.Index))
	}
	if a.Truncate != 0 && a.Truncate <= ap.entries.last.Index {
		term, err := ap.entries.term(a.Truncate - 1)
		if err != nil {
			return err
		}
		p.void, p.before = a.Truncate, Mark{Term: term, Index: a.Truncate - 1}
	}
	p.after = p.before
	if ap.entries.voidAll && (len(a.Entries) > 0 || a.voidAll) {
		p.void = 1
		p.size += voidAllSize
	}
	here, limit := index.RefSet{}, int64(segment.BatchMax)
	for i := range a.Bodies {
		b := &a.Bodies[i]
		if len(b.Payload) > segment.MediumMax {
			return fmt.Errorf("%w: body %v has %d bytes, an inline body has at most %d", ErrTooLarge, b.Ref,
				len(b.Payload), segment.MediumMax)
		}
		if len(b.Payload) > segment.InlineMax {
			limit = segment.MediumBatchMax
		}
		if len(a.Bodies) > 1 { // planEntry compares a single body directly, which saves the set's allocations
			here.Add(b.Ref)
		}
	}
	for _, v := range a.Voids {
		here.Add(v.Ref)
	}
	for i := range a.Entries {
		if err := ap.planEntry(a, p, &a.Entries[i], &here); err != nil {
			return err
		}
	}
	if p.size > limit {
		return fmt.Errorf("%w: %d bytes, at most %d", ErrTooLarge, p.size, limit)
	}
	return nil
}

// planEntry checks that an entry continues the log and that every body it names is stored. An entry without its body
// would be evidence for a message that does not exist.
func (ap *appender) planEntry(a *Append, p *appendPlan, e *segment.Entry, here *index.RefSet) error {
	if want := p.after.Index + 1; e.Index != want {
		panic(fmt.Sprintf("bug: wal: entry %d appended, expected %d", e.Index, want))
	}
	if e.Term < p.after.Term {
		panic(fmt.Sprintf("bug: wal: entry %d has term %d after term %d", e.Index, e.Term, p.after.Term))
	}
	p.after = Mark{Term: e.Term, Index: e.Index}
	return eachCommit(e, func(c segment.Commit) error {
		switch {
		case c.Large && !ap.bodies.hasLarge(a, c.Ref):
			return fmt.Errorf("entry %d names the large body %v: %w", e.Index, c.Ref, ErrAbsent)
		case c.Large, here.Has(c.Ref), len(a.Bodies) == 1 && a.Bodies[0].Ref == c.Ref:
			return nil
		}
		if ok, err := ap.bodies.holds(c); err != nil || ok {
			return err
		}
		return fmt.Errorf("entry %d names body %v: %w", e.Index, c.Ref, ErrAbsent)
	})
}

// makeSpace allocates space for a batch of n bytes, in the active segment or else in the next one, which must be ready.
// On an error the active segment does not change.
func (ap *appender) makeSpace(n int64) error {
	if err := ap.background.admit(bufferBytesMax); err != nil {
		return err
	}
	s := ap.segs.cur
	full := s != nil && s.end > segment.FirstBatch && s.end+n > ap.capacity(s)
	left := s != nil && s.file.Segment == ap.leave
	if s == nil || left || full && n > segment.BatchOverhead { // a promise alone does not roll
		if len(ap.segs.ready) == 0 {
			ap.segs.wantNext()
			ap.stalled = false
			return ErrNotReady
		}
		if !ap.background.idle() { // the pending calls belong to the active segment
			return ErrNotReady
		}
		s = ap.segs.ready[0]
	}
	if err := ap.allocate(s, n); err != nil {
		return err
	}
	if s != ap.segs.cur {
		ap.segs.roll()
	}
	return nil
}

// The segments of a large log grow beyond Options.SegmentBytes, which keeps their number and the manifest small.
const (
	segmentShare      = 256 // of the log
	segmentGrowthMax  = 16
	grownBytesMax     = 256 << 20
	segmentRecordsMax = 500_000 // sealing holds a row for each in memory
)

// capacity returns the size up to which s takes batches now. It grows in small steps, so that little allocated space
// stays unused. It includes what has been allocated, so that a reservation holds when the log shrinks.
func (ap *appender) capacity(s *seg) int64 {
	size := max(ap.segBytes, s.size)
	next := size + ap.segBytes/4
	if next > min(ap.segs.sealedBytes/segmentShare, segmentGrowthMax*ap.segBytes, grownBytesMax) ||
		s.Records+(next-s.end)/segment.SizeOf(8) > segmentRecordsMax {
		return size
	}
	return next
}

// allocate makes sure that s has n allocated bytes after its last batch, doubling the file as needed.
func (ap *appender) allocate(s *seg, n int64) error {
	if s.end+n <= s.size {
		return nil
	}
	size := max(s.size, ap.firstBytes)
	for size < s.end+n {
		size *= 2
	}
	size = max(min(size, ap.capacity(s)), s.end+n)
	h, err := ap.segs.acquireToAppend(s, ap.entries.last)
	if err != nil {
		return ap.notWritten(err)
	}
	a := allocation{seg: s, h: h, from: s.size, size: size}
	if ap.background != nil {
		return ap.background.allocate(a)
	}
	a.err = h.f.Allocate(a.from, a.size-a.from)
	return ap.allocated(&a)
}

// allocated applies the result of an allocation, and releases its file.
func (ap *appender) allocated(a *allocation) error {
	defer ap.segs.release(a.h)
	switch {
	case errors.Is(a.err, fsync.ErrDiskFull):
		return ap.diskFull(a.err)
	case fsync.IsShortage(a.err):
		return ap.notWritten(a.err)
	case a.err != nil:
		ap.poison(fmt.Errorf("preallocate at %v: %w", segment.Position{Segment: a.seg.file.Segment, Pos: a.from}, a.err))
		return ap.failure()
	}
	ap.flush.dirty(a.h.f)
	ap.segs.mu.Lock()
	a.seg.size = a.size
	ap.segs.mu.Unlock()
	return nil
}

func (ap *appender) build(b *segment.Builder, a *Append, void segment.Index) ([]byte, segment.Chain) {
	s := ap.segs.cur
	stamp := segment.Stamp{Promise: ap.flush.flushedEnd, Commit: max(ap.entries.commit, a.Commit), Boot: ap.boot}
	switch {
	case off.promise:
		stamp.Promise = segment.Position{}
	case off.promiseNotOwn:
		stamp.Promise = segment.Position{Segment: s.file.Segment, Pos: s.end}
	}
	b.Reset(s.file, s.end, ap.chain, stamp)
	if void != 0 && !off.truncateRecord {
		b.Truncate(void)
	}
	for i := range a.Bodies {
		b.Body(a.Bodies[i].Ref, a.Bodies[i].Payload)
	}
	for _, v := range a.Voids {
		b.Void(v.Ref, v.Settled)
	}
	for _, e := range a.Entries {
		b.Entry(e)
	}
	return b.Finish()
}

// write writes a batch at the end of the log, or buffers it if the log writes in the background.
func (ap *appender) write(b *builtBatch) error {
	h, err := ap.segs.acquireToAppend(ap.segs.cur, ap.entries.last)
	if err != nil {
		return ap.notWritten(err)
	}
	defer ap.segs.release(h)
	if ap.background != nil {
		if !ap.flush.buf.add(ap.flush.unrequested(), h.f, b, ap.background.begun == b) {
			return ErrNotReady
		}
		return nil
	}
	err = ap.writeBatches(h.f, b.at, b.bytes)
	ap.markWritten(ap.flush.unrequested(), h.f, &chunk{data: &b.bytes, at: b.at, salt: b.salt, inPlace: b.inPlace}, err)
	if err != nil {
		return ap.writeError(err)
	}
	return nil
}

// clearBack overwrites [from, from+n) with zeros. Otherwise the rest of a partly written batch would follow a later,
// shorter batch and look like damage. It works backward, block by block, so that a kill in between leaves a prefix of
// the batch, as a kill during the write would.
func clearBack(f fsync.File, from, n int64) error {
	var page [format.BlockBytes]byte
	for end := from + n; end > from; {
		start := max(from, (end-1)/format.BlockBytes*format.BlockBytes)
		if _, err := f.WriteAt(page[:end-start], start); err != nil {
			return err
		}
		end = start
	}
	return nil
}

// apply adds a written or buffered batch to the state of the log.
func (ap *appender) apply(b *builtBatch) {
	s, a, p, rows, n := ap.segs.cur, b.app, &b.plan, b.builder.Rows(), int64(len(b.bytes))
	ap.segs.mu.Lock()
	if p.void != 0 {
		ap.entries.truncateLocked(p.void, p.before)
	}
	s.NewSpan = a.apart
	for _, row := range rows {
		ap.noteRow(s, row, a.copies)
	}
	for _, v := range a.Voids {
		s.Named = max(s.Named, v.Settled)
	}
	for _, f := range a.Large {
		ap.bodies.takeLarge(f)
	}
	for i := range a.Entries {
		if ref, ok := ap.bodies.noteNames(s, &a.Entries[i]); !ok {
			panic(fmt.Sprintf("bug: wal: entry %d was written without body %v", a.Entries[i].Index, ref))
		}
	}
	s.end += n
	s.last = p.after
	ap.chain, s.chain = b.chain, b.chain
	ap.segs.mu.Unlock()
	if !a.copies {
		ap.reserved = max(0, ap.reserved-n)
	}

	ap.promised = len(rows) == 0 && ap.flush.flushedEnd == ap.flush.end
	end := segment.Position{Segment: s.file.Segment, Pos: s.end}
	ap.flush.wrote(end, len(rows) > 0)
	ap.entries.appended(p, a.Commit, end)
	ap.stalled, ap.active = false, true
}

// noteRow adds a record of segment s to the indexes, at an append or in recovery. isCopy says that a body may also be
// in an older segment. segs.mu is held.
func (ap *appender) noteRow(s *seg, row segment.Row, isCopy bool) {
	s.Note(row)
	switch row.Kind {
	case segment.KindEntry:
		ap.entries.noteTerm(row)
	case segment.KindBody:
		ap.bodies.noteBody(s, row.Ref, isCopy)
	case segment.KindVoid:
		ap.bodies.noteVoid(row.Ref)
	case segment.KindTruncate:
		ap.bodies.unapplied.Truncate(row.Index)
		ap.segs.retrySeals() // a damaged record may no longer be needed
	default:
	}
}

// settleTail takes the next step towards a log that is completely flushed and promised. It reports whether no step was
// left.
func (ap *appender) settleTail() (bool, error) {
	if ap.flush.target == nil {
		return true, nil
	}
	ap.flush.request(ap.entries.last)
	if len(ap.flush.marks) > 0 {
		return false, nil
	}
	if ap.promised || ap.segs.cur == nil {
		return true, nil
	}
	if err := ap.append(&Append{}); err != nil {
		return false, err
	}
	ap.flush.request(ap.entries.last)
	return false, nil
}

// parked notes that the log is idle, so that no segment is created ahead of need.
func (ap *appender) parked() { ap.active = false }

// Roll ends the active segment before it is full, so that it can be sealed and dropped. Jobs do the work, and Rolling
// reports when they are done. Appends do not wait for it.
func (l *Log) Roll() { l.appender.beginRoll() }

func (ap *appender) beginRoll() {
	if ap.segs.cur == nil || ap.segs.cur.end == segment.FirstBatch {
		return
	}
	ap.earlyRoll = earlyRoll{from: ap.segs.cur.file.Segment, create: true}
	ap.stalled = false
	ap.rollEarly()
}

// retryRoll offers the job that creates the next segment once more.
func (ap *appender) retryRoll() { ap.earlyRoll.create = true }

func (ap *appender) cancelRoll() { ap.earlyRoll = earlyRoll{} }

// Rolling reports whether the segment that Roll was called for is not sealed yet.
func (l *Log) Rolling() bool {
	n := l.appender.earlyRoll.from
	return l.HasSegment(n, false) && !l.HasSegment(n, true)
}

// earlyRoll is a pending call of Roll.
type earlyRoll struct {
	from segment.Number // the segment to leave
	// create says that the job to create the next segment has not been offered yet. It is offered only once: on a full
	// disk, retries would block the trim that frees space.
	create bool
}

// rollEarly leaves the segment that Roll was called for as soon as the next one is ready.
func (ap *appender) rollEarly() {
	if ap.segs.cur == nil || ap.segs.cur.file.Segment != ap.earlyRoll.from {
		ap.earlyRoll.create = false
		return
	}
	if len(ap.segs.ready) == 0 || ap.segs.closed || ap.failure() != nil {
		return
	}
	ap.earlyRoll.create = false
	if !ap.background.idle() {
		return
	}
	switch err := ap.allocate(ap.segs.ready[0], ap.reserved); { // the reservation must hold in the next segment too
	case err == nil:
		ap.segs.roll()
	case !errors.Is(err, ErrNotReady) || fsync.IsShortage(err):
		ap.cancelRoll()
	}
}

// takeCreate reports whether the next segment should be created now. It is created when the active one is half full, so
// that an append almost never waits for it.
func (ap *appender) takeCreate() bool {
	half := ap.segs.cur != nil && ap.active && ap.segs.cur.end >= ap.segBytes/2
	if len(ap.segs.ready) > 0 || !ap.segs.wanted && !half && !ap.earlyRoll.create {
		return false
	}
	ap.earlyRoll.create = false
	return true
}
