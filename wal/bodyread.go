package wal

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"sync/atomic"

	"weida/segment"
	"weida/wal/internal/format"
	"weida/wal/internal/index"
)

// BodyReader reads one body. It verifies every byte before returning it, and the whole body against its digest. It is
// not safe for concurrent use.
type BodyReader struct {
	bytes.Reader                      // of an inline body
	file         *format.FramedReader // of a large body
	commit       segment.Commit
	inline       []byte // the bytes of Reader
}

// Commit describes the body: it is the argument of OpenBody, or what OpenRef found.
func (r *BodyReader) Commit() segment.Commit { return r.commit }

// Length is the body's length in bytes.
func (r *BodyReader) Length() int64 {
	if r.file != nil {
		return r.file.Tail.Length
	}
	return r.Reader.Size()
}

// Bytes returns the whole of an inline body, or nil for a large one. The caller may keep the bytes.
func (r *BodyReader) Bytes() []byte { return r.inline }

// Read implements io.Reader.
func (r *BodyReader) Read(p []byte) (int, error) {
	if r.file != nil {
		return r.file.Read(p)
	}
	return r.Reader.Read(p)
}

// WriteTo implements io.WriterTo.
func (r *BodyReader) WriteTo(w io.Writer) (int64, error) {
	if r.file != nil {
		return r.file.WriteTo(w)
	}
	return r.Reader.WriteTo(w)
}

// Close releases the file of a large body.
func (r *BodyReader) Close() error {
	if r.file != nil {
		return r.file.Close()
	}
	return nil
}

// OpenBody opens the body that a commit record names. The error is ErrAbsent if the body was trimmed, has only a
// tombstone or never arrived, and a *segment.CorruptError if it differs from c. If c.Length is negative, an inline body
// is verified only by its own record's ref, position and checksum. Any goroutine.
func (l *Log) OpenBody(c segment.Commit) (*BodyReader, error) { return l.bodies.open(c) }

func (bt *bodyTable) open(c segment.Commit) (*BodyReader, error) {
	if c.Large {
		return bt.openLarge(c)
	}
	for range 2 {
		body, err := bt.fetchBody(c.Ref)
		switch {
		case errors.Is(err, iofs.ErrNotExist) && !errors.Is(err, ErrTrimmed) && bt.live(c.Ref):
			return nil, bt.errorf("%w", format.CorruptAt(bt.dir, bt.group, 0,
				fmt.Sprintf("the segment file of the live body %v is missing", c.Ref)))
		case errors.Is(err, iofs.ErrNotExist): // trimmed between the lookup and the opening
			continue
		case err != nil:
			return nil, err
		case body == nil:
			return nil, bt.absentBody(c.Ref)
		case c.Length >= 0 && (int64(len(body)) != c.Length || segment.DigestOf(body) != c.Digest):
			return nil, bt.errorf("%w", format.CorruptAt(bt.dir, bt.group, 0,
				fmt.Sprintf("body %v is intact, but its length or digest differs from its commit record", c.Ref)))
		}
		r := &BodyReader{commit: c, inline: body}
		r.Reset(body)
		return r, nil
	}
	return nil, bt.absentBody(c.Ref)
}

// OpenRef opens an inline or large body by its ref alone; the reader's Commit describes it. An inline body is verified
// by its record, and a large one by the head, tail and frames of its file. A large body is absent until an Append has
// taken it. The errors are those of OpenBody. Any goroutine.
func (l *Log) OpenRef(ref segment.BodyRef) (*BodyReader, error) { return l.bodies.openRef(ref) }

func (bt *bodyTable) openRef(ref segment.BodyRef) (*BodyReader, error) {
	r, err := bt.open(segment.Commit{Ref: ref, Length: -1})
	if errors.Is(err, ErrAbsent) || err != nil && bt.holdsLarge(ref) { // a damaged footer does not concern it
		return bt.openLarge(segment.Commit{Ref: ref, Length: -1, Large: true})
	}
	if err != nil {
		return nil, err
	}
	r.commit.Length, r.commit.Digest = int64(len(r.inline)), segment.DigestOf(r.inline)
	return r, nil
}

// BodyInfo returns the commit record for a stored body. The errors are those of OpenRef. Any goroutine.
func (l *Log) BodyInfo(ref segment.BodyRef) (segment.Commit, error) {
	r, err := l.OpenRef(ref)
	if err != nil {
		return segment.Commit{}, err
	}
	return r.commit, r.Close()
}

func (bt *bodyTable) absentBody(ref segment.BodyRef) error {
	return bt.errorf("body %v: %w", ref, ErrAbsent)
}

func (bt *bodyTable) openLarge(c segment.Commit) (*BodyReader, error) {
	bt.segs.mu.Lock()
	b := bt.large[c.Ref]
	// An unfinished file is not damage if nothing refers to it or a tombstone has replaced it.
	unproved, settled := b != nil && b.unproved(), bt.voids.Has(c.Ref)
	closed := bt.segs.closed
	bt.segs.mu.Unlock()
	if closed {
		return nil, errClosed
	}
	if b == nil {
		return nil, bt.absentBody(c.Ref)
	}
	f, err := format.OpenBody(bt.fs, bt.dir, bt.group, c)
	bt.segs.mu.Lock()
	if format.IsAbsent(err) && (b.live > 0 || bt.unapplied.Has(c.Ref)) { // a trim cannot have removed it
		err = format.CorruptAt(bt.path(format.BodyName(c.Ref)), bt.group, 0, "the file of a live body is missing")
	}
	bt.segs.mu.Unlock()
	if errors.Is(err, iofs.ErrNotExist) || format.IsCorrupt(err) && (settled || unproved && c.Length < 0) {
		return nil, bt.absentBody(c.Ref)
	}
	if err != nil {
		return nil, err
	}
	c.Length, c.Digest = f.Tail.Length, f.Tail.Digest
	return &BodyReader{file: f, commit: c}, nil
}

// bodyLocation is where to look for an inline body. It holds the segment's file open.
type bodyLocation struct {
	s      *seg
	h      *handle
	hint   readHint       // where the body is if bodies are read in order
	end    int64          // of the log in the segment
	spans  []index.Extent // of an unsealed segment
	footer segment.Footer // of a sealed one
	sealed bool
}

// readHint is the position after the last body read. A queue is mostly read in order, so the next body is usually
// there, or just after the records that end one batch and begin the next.
type readHint struct {
	s    *seg
	pos  int64
	size int64  // of the last body's record
	seq  uint64 // of its ref
}

// hintGapBytes is how far after the hint the next body is looked for. A slow queue has one body in a batch, and batches
// with settles and credit between two of them.
const hintGapBytes = 1536

// fetchBody is readBody, except that it takes a recent body from memory.
func (bt *bodyTable) fetchBody(ref segment.BodyRef) ([]byte, error) {
	if body := bt.recent.take(ref); body != nil && bt.stores(ref) {
		return body, nil
	}
	return bt.readBody(ref)
}

// stores reports whether a segment is known to hold an inline body. None does after a failed append or a trim.
func (bt *bodyTable) stores(ref segment.BodyRef) bool {
	bt.segs.mu.Lock()
	defer bt.segs.mu.Unlock()
	if bt.segs.closed {
		return false
	}
	s, err := bt.holderLocked(ref)
	return err == nil && s != nil
}

// readBody reads the payload of an inline body from its segment. It returns nil if the log does not have the body.
func (bt *bodyTable) readBody(ref segment.BodyRef) ([]byte, error) {
	w, err := bt.locate(ref)
	if err != nil || w.s == nil {
		return nil, err
	}
	defer bt.segs.release(w.h)
	body, noted := w.readAhead(ref)
	if noted {
		bt.surveys.hit()
	}
	if body == nil {
		inOrder := w.hint.s == nil || ref.Seq == w.hint.seq+1
		bt.look(&w, ref)
		if body, err = w.read(ref); err != nil {
			return nil, bt.readError(w.s, err)
		}
		if body != nil && !inOrder && bt.surveys.take() {
			w.survey()
		}
	}
	if body != nil {
		bt.segs.mu.Lock()
		bt.hint = w.hint
		bt.segs.mu.Unlock()
	}
	return body, nil
}

// HiddenBody returns an intact copy of an inline body that OpenBody reports as corrupt, or nil: one behind a damaged
// footer, or an older one. It may read whole segments. After an error, a copy may still exist. Any goroutine.
func (l *Log) HiddenBody(ref segment.BodyRef) (_ []byte, failed error) {
	var holders []*seg
	l.segs.mu.Lock()
	l.segs.coveringLocked(ref, func(s *seg) bool {
		if s.Refs.Empty() || s.Refs.Has(ref) { // they are empty if the footer could not be read
			holders = append(holders, s)
		}
		return true
	})
	l.segs.mu.Unlock()
	for _, s := range holders {
		body, err := l.bodies.search(s, ref)
		if body != nil {
			return body, nil
		}
		if err != nil && !format.IsCorrupt(err) && !format.IsAbsent(err) {
			failed = l.readError(s, err)
		}
	}
	return nil, failed
}

// search reads a body from s. It walks the batches if the footer is damaged.
func (bt *bodyTable) search(s *seg, ref segment.BodyRef) ([]byte, error) {
	w, err := bt.locateIn(s)
	if err != nil {
		return nil, err
	}
	defer bt.segs.release(w.h)
	body, _ := w.readAhead(ref)
	if bt.look(&w, ref); body == nil {
		body, err = w.read(ref)
	}
	if format.IsCorrupt(err) && w.sealed {
		if _, _, err = segment.FindBody(w.h.f, w.footer, ref); format.IsCorrupt(err) {
			body, err = w.find(ref, index.Extent{From: segment.FirstBatch, End: w.end})
		}
	}
	bt.segs.mu.Lock()
	defer bt.segs.mu.Unlock()
	bt.hint = w.hint // the next body needs no search
	return body, err
}

// locateIn opens a segment, unless it is being dropped.
func (bt *bodyTable) locateIn(s *seg) (bodyLocation, error) {
	bt.segs.mu.Lock()
	defer bt.segs.mu.Unlock()
	if bt.segs.closed {
		return bodyLocation{}, errClosed
	}
	if s.trimming.Load() {
		return bodyLocation{}, iofs.ErrNotExist
	}
	h, err := bt.segs.acquireLocked(s)
	return bodyLocation{s: s, h: h, end: s.end, hint: bt.hint}, err
}

// locate finds the segment that holds the body and opens it.
func (bt *bodyTable) locate(ref segment.BodyRef) (bodyLocation, error) {
	bt.segs.mu.Lock()
	defer bt.segs.mu.Unlock()
	if bt.segs.closed {
		return bodyLocation{}, errClosed
	}
	s, err := bt.holderLocked(ref)
	if s != nil && s.h == nil && s.state == format.Sealed {
		if err := bt.segs.openSealedLocked(s); err != nil {
			return bodyLocation{}, err
		}
		if bt.segs.closed {
			return bodyLocation{}, errClosed
		}
		s, err = bt.holderLocked(ref) // it may have been copied or dropped
	}
	if err != nil || s == nil {
		return bodyLocation{}, err
	}
	h, err := bt.segs.acquireLocked(s)
	if err != nil {
		return bodyLocation{}, bt.readError(s, err)
	}
	return bodyLocation{s: s, h: h, end: s.end, hint: bt.hint}, nil
}

// look fills in how to search the segment, which may have been sealed since locate.
func (bt *bodyTable) look(w *bodyLocation, ref segment.BodyRef) {
	bt.segs.mu.Lock()
	defer bt.segs.mu.Unlock()
	w.footer, w.sealed = w.s.footer, w.s.state == format.Sealed
	if !w.sealed {
		w.spans = w.s.BodySpans(ref, w.s.end)
	}
}

// readAhead looks for the body with one small read, at its cached position if that is noted, or else at the hint. It
// returns nil on any failure; read then finds the body or reports the damage.
func (w *bodyLocation) readAhead(ref segment.BodyRef) (_ []byte, noted bool) {
	x, noted := w.h.positions.Load().Get(ref)
	if !noted {
		from := w.hint.pos
		if w.hint.s != w.s || from >= w.end {
			return nil, false
		}
		x = index.Extent{From: from, End: min(from+2*w.hint.size+hintGapBytes, w.end)}
	}
	body, err := w.find(ref, x)
	if err != nil {
		return nil, false
	}
	return body, noted && body != nil
}

func (w *bodyLocation) read(ref segment.BodyRef) (body []byte, err error) {
	if w.sealed {
		row, ok, err := segment.FindBody(w.h.f, w.footer, ref)
		if err != nil || !ok {
			return nil, err
		}
		rec, _, err := segment.ReadRecord(w.h.f, w.s.file, row, nil)
		if err != nil {
			return nil, err
		}
		_, payload, err := segment.ParseBody(rec.Body)
		w.hint = readHint{w.s, row.Pos + row.Size, row.Size, ref.Seq}
		return payload, err
	}
	var damage error
	for _, x := range w.spans {
		body, err := w.find(ref, x)
		if body != nil || err != nil && !format.IsCorrupt(err) {
			return body, err
		}
		damage = cmp.Or(damage, err)
	}
	if damage != nil {
		return nil, damage
	}
	return nil, &segment.CorruptError{
		Group: w.s.file.Group,
		At:    segment.Position{Segment: w.s.file.Segment, Pos: segment.FirstBatch},
		Cause: fmt.Sprintf("body %v was written to this segment but cannot be found", ref),
	}
}

// find searches x for the body and returns nil if it is not there. All copies of a ref are equal, so the first will do.
// A damaged record may be the body, so damage is an error only if the body is not found.
func (w *bodyLocation) find(ref segment.BodyRef, x index.Extent) (body []byte, err error) {
	var damage error
	pass := func(_ segment.Kind, err error) bool {
		damage = cmp.Or(damage, err)
		return !off.passOver
	}
	err = walkRecords(w.h, w.s.file, x, pass, func(r segment.Record) (bool, error) {
		if r.Kind != segment.KindBody {
			return true, nil
		}
		got, payload, err := segment.ParseBody(r.Body)
		if err != nil || got != ref {
			return true, err
		}
		body = append([]byte{}, payload...)
		w.hint = readHint{w.s, r.Pos + r.Size, r.Size, ref.Seq}
		return false, nil
	})
	if body == nil && err == nil {
		err = damage
	}
	return body, err
}

// surveyDebt keeps a log from surveying while the cached positions are not used, as when bodies are read in random
// order. It counts the hits that are needed to pay for the surveys so far.
type surveyDebt struct{ hits, skipped atomic.Int32 }

const (
	hitsPerSurvey = 2
	surveyDebtMax = 256
	// surveyRetry is how many reads share one survey at surveyDebtMax, so that a new order of reads is noticed.
	surveyRetry = 32
)

func (d *surveyDebt) hit() {
	if d.hits.Load() > 0 {
		d.hits.Add(-1)
	}
}

// take reports whether to survey now.
func (d *surveyDebt) take() bool {
	if d.hits.Load() >= surveyDebtMax {
		return d.skipped.Add(1)%surveyRetry == 0
	}
	d.hits.Add(hitsPerSurvey)
	return true
}

// survey caches the positions of the bodies in one span's length after the body that was just read.
func (w *bodyLocation) survey() {
	if w.hint.size > index.SpanBytes/4 { // a span holds too few such bodies
		return
	}
	if w.h.positions.Load() == nil {
		w.h.positions.CompareAndSwap(nil, new(index.Positions))
	}
	p := w.h.positions.Load()
	x := index.Extent{From: w.hint.pos, End: min(w.hint.pos+index.SpanBytes, w.end)}
	never := func(segment.Kind, error) bool { return false }
	// The walk ends inside a record or at damage. Damage is reported to the reader that asks for that body.
	_ = walkRecords(w.h, w.s.file, x, never, func(r segment.Record) (bool, error) {
		if r.Kind != segment.KindBody {
			return true, nil
		}
		ref, _, err := segment.ParseBody(r.Body)
		if err == nil {
			p.Put(ref, r.Pos, r.Size)
		}
		return true, err
	})
}

// CommitOf returns the commit record of an inline body and the index of the entry that contains it, searching one or
// two batches from the body on. Both are zero if there is no such entry, as for a copied body. Any goroutine.
func (l *Log) CommitOf(ref segment.BodyRef) (found segment.Commit, i segment.Index) {
	return l.bodies.commitOf(ref)
}

func (bt *bodyTable) commitOf(ref segment.BodyRef) (found segment.Commit, i segment.Index) {
	w, err := bt.locate(ref)
	if err != nil || w.s == nil {
		return found, 0
	}
	defer bt.segs.release(w.h)
	bt.look(&w, ref)
	if w.sealed {
		row, ok, err := segment.FindBody(w.h.f, w.footer, ref)
		if err != nil || !ok {
			return found, 0
		}
		w.spans = []index.Extent{{From: row.Pos + row.Size, End: row.Pos + row.Size}}
	}
	for _, x := range w.spans {
		end := min(x.End+segment.MediumBatchMax, w.end)
		if found, i = commitAfter(w.h, w.s.file, ref, index.Extent{From: x.From, End: end}); i != 0 {
			break
		}
	}
	return found, i
}

// commitAfter searches x for the entry that names an inline body. It returns zeros if there is none.
func commitAfter(f io.ReaderAt, file segment.File, ref segment.BodyRef, x index.Extent) (
	found segment.Commit, i segment.Index,
) {
	pass := func(segment.Kind, error) bool { return true }
	err := walkRecords(f, file, x, pass, func(r segment.Record) (bool, error) {
		if r.Kind != segment.KindEntry {
			return true, nil
		}
		e, err := segment.ParseEntry(r.Body)
		if err != nil || e.Type != segment.EntryNormal {
			return true, err
		}
		err = segment.EachCommit(e.Data, func(c segment.Commit) error {
			if c.Ref == ref && !c.Large {
				found, i = c, e.Index
			}
			return nil
		})
		return i == 0, err
	})
	if err != nil {
		return segment.Commit{}, 0 // a repair can do without it
	}
	return found, i
}
