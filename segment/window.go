package segment

import (
	"errors"
	"fmt"
	"io"
)

const windowMax = 1 << 20 // largest read buffer of a scan, in bytes, unless a batch is larger

// window buffers large reads of a file and serves small ones from the buffer.
type window struct {
	r    io.ReaderAt
	size int64
	buf  []byte
	at   int64 // of buf[0] in the file
	n    int   // valid bytes of buf
}

// bytes returns n bytes from pos, fewer only where the file ends; valid until the next call.
func (w *window) bytes(pos int64, n int) ([]byte, error) {
	n = int(max(0, min(int64(n), w.size-pos)))
	if n == 0 {
		return nil, nil
	}
	if pos >= w.at && pos+int64(n) <= w.at+int64(w.n) {
		return w.buf[pos-w.at:][:n], nil
	}
	want := int(min(int64(len(w.buf)), w.size-pos))
	w.n = 0
	got, err := w.r.ReadAt(w.buf[:want], pos)
	if got < want {
		if err == nil || errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF
		}
		return nil, fmt.Errorf("segment: read %d bytes at byte %d: %w", want, pos, err)
	}
	w.at, w.n = pos, got
	return w.buf[:min(n, got)], nil
}

// batch returns the bytes from pos that a batch there may take. Only a header of VersionMedium can ask for more than
// BatchMax. The header is not verified here.
func (w *window) batch(pos int64) ([]byte, error) {
	b, err := w.bytes(pos, batchRecord)
	if err != nil {
		return nil, err
	}
	n := BatchMax
	if len(b) == batchRecord && b[offVersion] == VersionMedium {
		n = int(min(max(le.Uint32(b[HeaderSize:]), BatchMax), MediumBatchMax))
	}
	if min(int64(n), w.size-pos) > int64(len(w.buf)) {
		w.buf, w.n = make([]byte, MediumBatchMax), 0
	}
	return w.bytes(pos, n)
}

func newBuffer(size int64) []byte { return make([]byte, min(max(size, 4096), windowMax)) }

// EachBatch calls fn for every complete batch of one segment, starting at from. The batch is valid during the call.
// EachBatch stops without error at zeros, a footer or the end of the file, and returns that position and its chain
// value. Otherwise it returns the error from fn or r, or a *CorruptError or *VersionError for the first unreadable
// batch. Only Recover, which sees the group's other segments, can tell whether that batch is torn.
//
// The chain value that the first batch carries is not checked.
func EachBatch(r io.ReaderAt, size int64, f File, from int64, fn func(*Batch) error) (int64, Chain, error) {
	w := &window{r: r, size: size, buf: newBuffer(size)}
	seed, pos, chain, first := f.seed(), from, Chain(0), true
	var rows []Row
	for pos < size {
		b, err := w.batch(pos)
		if err != nil {
			return pos, chain, err
		}
		bt, bad := parseBatch(b, f, seed, pos, rows)
		if bad.code != sound {
			if atEnd(b, f, seed, pos) {
				return pos, chain, nil
			}
			if bad.code == short {
				bad.code, bad.cause = damaged, "the file ends inside a batch"
			}
			return pos, chain, bad.err(f)
		}
		if bt.Chain != chain && !first {
			return pos, chain, &CorruptError{Group: f.Group, At: Position{f.Segment, pos}, Cause: "the chain is broken"}
		}
		if err := fn(&bt); err != nil {
			return pos, chain, err
		}
		rows, pos, chain, first = bt.Rows, pos+bt.Size, bt.Next, false
	}
	return pos, chain, nil
}

// atEnd reports whether b, read from pos, begins with zeros or a footer.
func atEnd(b []byte, f File, seed uint64, pos int64) bool {
	if len(b) < HeaderSize {
		return allZero(b)
	}
	h, bad := parseHead(b, f, seed, pos)
	return bad.code == sound && h.kind == KindFooter || allZero(b[:HeaderSize])
}
