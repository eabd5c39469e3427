package segment

import (
	"cmp"
	"errors"
	"fmt"
	"io"
)

const rowsPerRead = 128 // the most footer rows fetched by one read

// FindEntry looks up the row of a live entry in the footer of the sealed segment r. It verifies each row it reads, so
// damage is reported as an error and never as "not found". ReadRecord reads and verifies the record itself.
func FindEntry(r io.ReaderAt, t Footer, i Index) (Row, bool, error) {
	if t.Entries == 0 || i < t.First {
		return Row{}, false, nil
	}
	// Indexes are dense except where compaction left gaps, so the first guess is nearly always right.
	if guess := i - t.First; guess < Index(t.Entries) {
		row, err := readRow(r, t, int(guess))
		if err != nil || row.Index == i {
			return row, err == nil, err
		}
	}
	return search(r, t, entryRows, func(row Row) int { return cmp.Compare(row.Index, i) })
}

// LastEntry returns the row of the last entry in a footer, which must have one. Errors are as for FindEntry.
func LastEntry(r io.ReaderAt, t Footer) (Row, error) { return readRow(r, t, int(t.Entries)-1) }

// FindBody looks for the row of a body in a sealed segment's footer, as FindEntry does.
func FindBody(r io.ReaderAt, t Footer, ref BodyRef) (Row, bool, error) {
	if row, ok := guessBody(r, t, ref); ok {
		return row, true, nil
	}
	return search(r, t, bodyRows, func(row Row) int { return compareRef(row.Ref, ref) })
}

// guessesMax is the number of rows that guessBody reads at most.
const guessesMax = 10

// guessBody finds most bodies of a large footer with a few reads. The refs of one term come in consecutive runs, with
// gaps where appends were refused or bodies compacted. The guesses therefore alternate between counting from the last
// row, which hits within a run, and interpolating. If it reports false, only a search can tell.
func guessBody(r io.ReaderAt, t Footer, ref BodyRef) (Row, bool) {
	first, n := t.rows(bodyRows)
	if n <= rowsPerRead {
		return Row{}, false
	}
	var loSeq, hiSeq float64 // of the rows lo and hi, once they are read
	lo, hi, at := first-1, first+n, first
	for i := 0; i < guessesMax && hi-lo > 1; i++ {
		row, err := readRow(r, t, at)
		if err != nil || row.Ref.Term != ref.Term || row.Ref == ref {
			return row, err == nil && row.Ref == ref
		}
		seq, want := float64(row.Ref.Seq), float64(ref.Seq)
		if seq < want {
			lo, loSeq = at, seq
		} else {
			hi, hiSeq = at, seq
		}
		next := float64(at) + want - seq
		if hiSeq > loSeq && (i%2 == 1 || next <= float64(lo) || next >= float64(hi)) {
			next = float64(lo) + (want-loSeq)/(hiSeq-loSeq)*float64(hi-lo)
		}
		at = int(min(max(next, float64(lo+1)), float64(hi-1)))
	}
	return Row{}, false
}

// EachRow calls fn for every row of the footer, in the order of the file, reading a few at a time.
func EachRow(r io.ReaderAt, t Footer, fn func(Row) error) error {
	return eachRow(r, t, 0, t.Entries+t.Bodies+t.Others, fn)
}

// EachOther calls fn for the rows of truncations and voids, in log order.
func EachOther(r io.ReaderAt, t Footer, fn func(Row) error) error {
	first, n := t.rows(otherRows)
	return eachRow(r, t, first, n, fn)
}

// EachBodyRun calls fn for the bodies of a footer, in order, as runs of n consecutive refs. Two runs may be adjacent.
// It finds them by bisection, so it neither reads nor verifies most rows of a long run.
func EachBodyRun(r io.ReaderAt, t Footer, fn func(first BodyRef, n uint64)) error {
	first, n := t.rows(bodyRows)
	return eachBodyRun(r, t, first, n, fn)
}

func eachBodyRun(r io.ReaderAt, t Footer, first, n int, fn func(BodyRef, uint64)) error {
	if n > rowsPerRead {
		lo, err := readRow(r, t, first)
		if err != nil {
			return err
		}
		hi, err := readRow(r, t, first+n-1)
		if err != nil {
			return err
		}
		if hi.Ref == (BodyRef{Term: lo.Ref.Term, Seq: lo.Ref.Seq + uint64(n-1)}) { // the refs rise strictly
			fn(lo.Ref, uint64(n))
			return nil
		}
	}
	if n <= 8*rowsPerRead { // halving further would add many reads to a footer of short runs
		return eachRow(r, t, first, n, func(row Row) error {
			fn(row.Ref, 1)
			return nil
		})
	}
	if err := eachBodyRun(r, t, first, n/2, fn); err != nil {
		return err
	}
	return eachBodyRun(r, t, first+n/2, n-n/2, fn)
}

func eachRow(r io.ReaderAt, t Footer, first, n int, fn func(Row) error) error {
	buf := make([]byte, min(n, rowsPerRead)*rowSize)
	for n > 0 {
		k := min(n, rowsPerRead)
		rows, err := readRows(r, t, first, k, buf)
		if err != nil {
			return err
		}
		seed := t.File.seed()
		for i := range k {
			row, ok := parseRow(rows[i*rowSize:][:rowSize], seed, t.rowPos(first+i))
			if !ok || !t.rowFits(first+i, row) {
				return t.corrupt(t.rowPos(first+i), "a row of the footer is damaged")
			}
			if err := fn(row); err != nil {
				return err
			}
		}
		first, n = first+k, n-k
	}
	return nil
}

// search finds the row for which order returns 0. order must be negative for the rows before it.
func search(r io.ReaderAt, t Footer, section int, order func(Row) int) (found Row, ok bool, err error) {
	first, n := t.rows(section)
	lo, hi := first, first+n // the row is in [lo, hi) if anywhere
	for hi-lo > rowsPerRead {
		mid := lo + (hi-lo)/2
		row, err := readRow(r, t, mid)
		if err != nil {
			return Row{}, false, err
		}
		switch c := order(row); {
		case c == 0:
			return row, true, nil
		case c < 0:
			lo = mid + 1
		default:
			hi = mid
		}
	}
	err = eachRow(r, t, lo, hi-lo, func(row Row) error {
		if order(row) == 0 {
			found, ok = row, true
		}
		return nil
	})
	if err != nil {
		return Row{}, false, err
	}
	return found, ok, nil
}

func readRow(r io.ReaderAt, t Footer, i int) (row Row, err error) {
	err = eachRow(r, t, i, 1, func(got Row) error {
		row = got
		return nil
	})
	return row, err
}

func readRows(r io.ReaderAt, t Footer, first, n int, buf []byte) ([]byte, error) {
	b := buf[:n*rowSize]
	got, err := r.ReadAt(b, t.rowPos(first))
	if got == len(b) {
		return b, nil
	}
	if err == nil || errors.Is(err, io.EOF) {
		return nil, t.corrupt(t.rowPos(first), "the file ends inside its footer")
	}
	return nil, fmt.Errorf("segment: read footer rows at byte %d: %w", t.rowPos(first), err)
}

// ReadRecord reads and verifies the record that a row of file f points to, and checks that it matches the row. A row
// must not be trusted without this check. It reads into buf, growing it to the row's size. The record aliases the
// returned buffer.
func ReadRecord(r io.ReaderAt, f File, row Row, buf []byte) (Record, []byte, error) {
	at := Position{f.Segment, row.Pos}
	corrupt := func(cause string) (Record, []byte, error) {
		return Record{}, buf, &CorruptError{Group: f.Group, At: at, Index: row.Index, Cause: cause}
	}
	if row.Size < HeaderSize || row.Size > row.sizeMax() || row.Pos < FirstBatch || row.Pos%align != 0 {
		return corrupt("the index row has an impossible size or position")
	}
	if int64(cap(buf)) < row.Size {
		buf = make([]byte, row.Size)
	}
	buf = buf[:row.Size]
	if n, err := r.ReadAt(buf, row.Pos); n < len(buf) {
		if err == nil || errors.Is(err, io.EOF) {
			return corrupt("the file ends inside a record that its index names")
		}
		return Record{}, buf, fmt.Errorf("segment: read the record at %v: %w", at, err)
	}
	rec, _, err := ParseRecord(buf, f, row.Pos)
	var damage *CorruptError
	switch {
	case errors.As(err, &damage):
		damage.Index = row.Index
		return Record{}, buf, err
	case errors.Is(err, ErrShort):
		return corrupt("the record is longer than its index row says")
	case err != nil:
		return Record{}, buf, err
	}
	got, cause := rowOf(rec)
	if cause != "" {
		return corrupt(cause)
	}
	if got != row {
		return corrupt("the index row points to another record")
	}
	return rec, buf, nil
}
