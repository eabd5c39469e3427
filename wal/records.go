package wal

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"sync"

	"weida/segment"
	"weida/wal/internal/format"
	"weida/wal/internal/index"
)

const windowBytes = 128 << 10 // read at once when walking a segment

// windows are shared by all logs, so that an idle one holds none.
var windows = sync.Pool{New: func() any { b := make([]byte, windowBytes); return &b }}

// wideWindows are for records that exceed a window.
var wideWindows = sync.Pool{New: func() any { return new([segment.MediumBatchMax]byte) }}

// walkRecords calls fn for each record in x until fn returns false. A record is valid only during the call. x must
// begin at a record and lie within the valid log, so a record that does not verify is damage. If its header is intact,
// pass decides whether to skip it.
func walkRecords(r io.ReaderAt, f segment.File, x index.Extent, pass func(segment.Kind, error) bool,
	fn func(segment.Record) (bool, error),
) error {
	w := windows.Get().(*[]byte)
	defer windows.Put(w)
	buf := (*w)[:min(windowBytes, x.End-x.From)]
	var wide *[segment.MediumBatchMax]byte
	defer func() {
		if wide != nil {
			wideWindows.Put(wide)
		}
	}()
	have := buf[:0]
	for pos := x.From; pos < x.End; {
		rec, _, err := segment.ParseRecord(have, f, pos)
		if errors.Is(err, segment.ErrShort) {
			if _, size, _ := segment.HeadAt(have, f, pos); size > int64(len(buf)) && size <= segment.MediumBatchMax {
				if wide == nil {
					wide = wideWindows.Get().(*[segment.MediumBatchMax]byte)
				}
				buf = wide[:size]
			}
			if have, err = refill(r, buf, len(have), pos, x.End); err != nil {
				return err
			}
			if have == nil {
				return &segment.CorruptError{
					Group: f.Group, At: segment.Position{Segment: f.Segment, Pos: pos},
					Cause: causeOverrun,
				}
			}
			continue
		}
		if size := passable(have, f, pos, err, pass); size > 0 {
			have = have[size:]
			pos += size
			continue
		}
		if err != nil {
			return err
		}
		more, err := fn(rec)
		if err != nil || !more {
			return err
		}
		have = have[rec.Size:]
		pos += rec.Size
	}
	return nil
}

// refill reads from pos on, more than the had bytes that did not hold a complete record. It returns nil if there are no
// more bytes.
func refill(r io.ReaderAt, buf []byte, had int, pos, end int64) (have []byte, err error) {
	want := min(int64(len(buf)), end-pos)
	if want <= int64(had) {
		return nil, nil
	}
	n, err := r.ReadAt(buf[:want], pos)
	if int64(n) < want {
		if err == nil || errors.Is(err, io.EOF) {
			return nil, nil
		}
		return nil, fmt.Errorf("read %d bytes at byte %d: %w", want, pos, err)
	}
	return buf[:want], nil
}

// passable returns the size of the damaged record at the start of have if it may be skipped, else 0.
func passable(have []byte, f segment.File, pos int64, err error, pass func(segment.Kind, error) bool) int64 {
	if !format.IsCorrupt(err) {
		return 0
	}
	k, size, ok := segment.HeadAt(have, f, pos)
	if !ok || size > int64(len(have)) || !pass(k, err) {
		return 0
	}
	return size
}

// rowOf returns the footer row of a record. Its kind is 0 if the record has no row.
func rowOf(r *segment.Record) (row segment.Row, err error) {
	row = segment.Row{Kind: r.Kind, Pos: r.Pos, Size: r.Size}
	switch r.Kind {
	case segment.KindBody:
		row.Ref, _, err = segment.ParseBody(r.Body)
	case segment.KindVoid:
		row.Ref, _, err = segment.ParseVoid(r.Body)
	case segment.KindEntry:
		var e segment.Entry
		e, err = segment.ParseEntry(r.Body)
		row.Index, row.Term = e.Index, e.Term
	case segment.KindTruncate:
		row.Index, err = segment.ParseTruncate(r.Body)
	default:
		row.Kind = 0
	}
	return row, err
}

// eachCommit calls fn for each commit record of an entry. Only normal entries have any.
func eachCommit(e *segment.Entry, fn func(segment.Commit) error) error {
	if e.Type != segment.EntryNormal {
		return nil
	}
	return segment.EachCommit(e.Data, fn)
}

// compareRefs orders body refs.
func compareRefs(a, b segment.BodyRef) int {
	return cmp.Or(cmp.Compare(a.Term, b.Term), cmp.Compare(a.Seq, b.Seq))
}
