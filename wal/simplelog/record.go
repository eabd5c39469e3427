package simplelog

import (
	"errors"
	"fmt"
	"io"

	"weida/segment"
	"weida/wal"
)

// A record is the data of one entry. One that is too large for that is a body in a file of its own, which the entry
// names.

// scanBytes is how much Scan reads at a time.
const scanBytes = 1 << 20

// batchOf returns the batch of a record, without its index. It writes the file of a large record.
func (l *Log) batchOf(record []byte) (*wal.Append, error) {
	batch := &wal.Append{Entries: []segment.Entry{{Term: l.term}}}
	if segment.DataLen(0, len(record)) <= segment.DataMax {
		batch.Entries[0].Data = segment.AppendData(nil, nil, record)
		return batch, nil
	}
	body := segment.Commit{
		Ref: segment.BodyRef{Term: l.term, Seq: l.bodies.Add(1)}, Length: int64(len(record)),
		Digest: segment.DigestOf(record), Large: true,
	}
	file, err := l.files.NewBody(body.Ref, body.Length)
	if err == nil {
		_, err = file.Write(record)
	}
	if err == nil {
		err = file.Finish(body.Digest)
	}
	if err != nil { // the file is gone
		return nil, l.explain(0, err)
	}
	batch.Large, batch.Entries[0].Data = []*wal.BodyFile{file}, segment.AppendData(nil, []segment.Commit{body}, nil)
	return batch, nil
}

// Read returns the record with an index. The error is ErrTrimmed for a trimmed one, and ErrAbsent for 0 and above Last.
func (l *Log) Read(index uint64) ([]byte, error) {
	entries, err := l.entries(index, index)
	if err != nil {
		return nil, err
	}
	return l.recordOf(entries[0])
}

// Scan calls visit for each record from an index up to what was Last at the call, and stops at the first error. To read
// the whole log, start at First. visit may keep the record, and may call the log's methods.
func (l *Log) Scan(from uint64, visit func(index uint64, record []byte) error) error {
	for index, last := from, l.Last(); index <= last; {
		entries, err := l.entries(index, last)
		if err != nil {
			return err
		}
		for _, entry := range entries {
			record, err := l.recordOf(entry)
			if err == nil {
				err = visit(index, record)
			}
			if err != nil {
				return err
			}
			index++
		}
	}
	return nil
}

// entries returns the entry of first, and some of those after it up to last.
func (l *Log) entries(first, last uint64) ([]segment.Entry, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch index := segment.Index(first); {
	case l.closed:
		return nil, ErrClosed
	case index == 0 || index > l.files.Last().Index:
		return nil, fmt.Errorf("%w: index %d is not from %d to %d", ErrAbsent, index, l.trimmed+1, l.files.Last().Index)
	case index <= l.trimmed:
		return nil, fmt.Errorf("%w: index %d is below the first one, %d", ErrTrimmed, index, l.trimmed+1)
	}
	return l.files.Entries(segment.Index(first), segment.Index(last)+1, scanBytes)
}

// recordOf returns an entry's record. It reads a large one without holding up the appends.
func (l *Log) recordOf(entry segment.Entry) ([]byte, error) {
	bodies, record, err := segment.ParseData(entry.Data)
	if err != nil || len(bodies) == 0 {
		return record[:len(record):len(record)], err
	}
	r, err := l.files.OpenBody(bodies[0])
	if err != nil {
		return nil, l.explain(entry.Index, err)
	}
	record = make([]byte, r.Length()+1) // only the end of the body says that all of it is verified
	n, err := io.ReadFull(r, record)
	if errors.Is(err, io.ErrUnexpectedEOF) && int64(n) == r.Length() {
		err = nil
	}
	if err = errors.Join(err, r.Close()); err != nil {
		return nil, l.explain(entry.Index, err)
	}
	return record[:n], nil
}

// explain replaces the error of a large record's file if Close or Trim has caused it. index is 0 for a new record.
func (l *Log) explain(index segment.Index, err error) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.closed:
		return ErrClosed
	case index != 0 && index <= l.trimmed:
		return ErrTrimmed
	}
	return err
}
