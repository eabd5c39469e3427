package compression

import (
	"encoding/binary"
	"errors"
	"io"

	"weida/broker/wire"
)

// DamagedError reports a compressed body that does not decode to the original that it states.
type DamagedError struct{ Cause string }

func (e *DamagedError) Error() string { return "the compressed body is invalid: " + e.Cause }

// Reader decompresses one body. It returns the last bytes only after its source has ended where it should. It does not
// compare the digest; Verify does. Its errors are those of the source, or a *DamagedError.
type Reader struct {
	src   io.Reader
	codec wire.Codec
	left  int64 // bytes of the original that are not decoded yet
	tail  bool  // they follow as they are

	buf     *[blockMax]byte // nil unless unread is in it
	unread  []byte
	trailer [digestSize + 1]byte
	head    [headSize]byte
	err     error // sticky; follows unread
}

// NewReader returns a reader of the original, which has length bytes. It holds no buffer until it is read.
func NewReader(src io.Reader, codec wire.Codec, length int64) *Reader {
	return &Reader{src: src, codec: codec, left: length}
}

// Read implements io.Reader.
func (r *Reader) Read(p []byte) (int, error) {
	if len(r.unread) == 0 && r.err == nil {
		if len(p) >= r.blockSize() {
			return r.next(p), r.failure()
		}
		r.fill()
	}
	n := copy(p, r.unread)
	if r.consume(n); n > 0 || len(r.unread) > 0 {
		return n, nil
	}
	return 0, r.err
}

// WriteTo implements io.WriterTo.
func (r *Reader) WriteTo(w io.Writer) (written int64, err error) {
	for len(r.unread) > 0 || r.err == nil {
		if len(r.unread) == 0 {
			r.fill()
		}
		n := 0
		if len(r.unread) > 0 {
			n, err = w.Write(r.unread)
		}
		r.consume(n)
		if written += int64(n); err != nil {
			return written, err
		}
	}
	return written, r.failure()
}

// failure returns the error of r, unless that is its end.
func (r *Reader) failure() error {
	if r.err == io.EOF { //nolint:errorlint // end sets it as it is
		return nil
	}
	return r.err
}

func (r *Reader) blockSize() int { return int(min(r.left, BlockSize)) }

func (r *Reader) fill() {
	r.buf = blocks.Get().(*[blockMax]byte)
	r.unread = r.buf[:r.next(r.buf[:])]
}

func (r *Reader) consume(n int) {
	if r.unread = r.unread[n:]; len(r.unread) == 0 && r.buf != nil {
		blocks.Put(r.buf)
		r.buf, r.unread = nil, nil
	}
}

// next puts the next block of the original into dst, and returns its size. It returns 0 if it fails.
func (r *Reader) next(dst []byte) int {
	dst = dst[:r.blockSize()]
	if r.err = r.decode(dst); r.err == nil {
		if r.left -= int64(len(dst)); r.left == 0 {
			r.err = r.end()
		}
	}
	if r.failure() != nil {
		return 0
	}
	return len(dst)
}

func (r *Reader) decode(dst []byte) error {
	if len(dst) == 0 {
		return &DamagedError{"its stated size is 0"}
	}
	var size uint32
	if !r.tail {
		if err := r.read(r.head[:]); err != nil {
			return err
		}
		size = binary.BigEndian.Uint32(r.head[:])
	}
	if r.tail = size == 0; r.tail {
		return r.read(dst)
	}
	if size > blockMax {
		return &DamagedError{"a block is missing or has an invalid length"}
	}
	block := blocks.Get().(*[blockMax]byte)
	defer blocks.Put(block)
	if err := r.read(block[:size]); err != nil {
		return err
	}
	if err := decodeBlock(dst, block[:size], r.codec); err != nil {
		return &DamagedError{err.Error()}
	}
	return nil
}

// read fills p from the source.
func (r *Reader) read(p []byte) error {
	for len(p) > 0 {
		n, err := r.src.Read(p)
		switch p = p[n:]; {
		case err == nil:
		case err != io.EOF: // a source's own failure may wrap it
			return err
		case len(p) > 0:
			return errEndsEarly
		}
	}
	return nil
}

var errEndsEarly error = &DamagedError{"it ends before its stated size and its digest"}

// end reads the digest, and returns io.EOF if the source ends there.
func (r *Reader) end() error {
	if err := r.read(r.trailer[:digestSize]); err != nil {
		return err
	}
	switch err := r.read(r.trailer[digestSize:]); {
	case err == nil:
		return &DamagedError{"it continues beyond its stated size"}
	case errors.Is(err, errEndsEarly):
		return io.EOF
	default:
		return err
	}
}

// Verify reads a compressed body to its end, and checks that it decodes to length bytes with the digest that it states.
// headers are the message's encoded headers. The errors are those of Reader.
func Verify(src io.Reader, codec wire.Codec, length int64, headers []byte) (Digests, error) {
	var h hasher
	h.begin(headers)
	r := NewReader(src, codec, length)
	if _, err := r.WriteTo(&h); err != nil {
		return Digests{}, err
	}
	d := h.sum()
	if d.Body != [digestSize]byte(r.trailer[:]) {
		return Digests{}, &DamagedError{"its digest does not match the original bytes"}
	}
	return d, nil
}
