package frame

import (
	"encoding/binary"
	"io"
	"sync"
)

const (
	smallBuffer = 1024 // the size of the buffer that an idle Reader holds
	largeBuffer = MaxSize + Overhead
)

var largeBuffers = sync.Pool{New: func() any { return new([largeBuffer]byte) }}

// Reader reads frames from a stream. It borrows a large buffer only while much input arrives, or a large frame.
type Reader struct {
	source io.Reader
	limit  int
	small  [smallBuffer]byte
	large  *[largeBuffer]byte // nil while the small buffer is in use
	unread []byte             // a part of the buffer in use, whose capacity ends with that buffer
	busy   bool               // the last read filled its space, so more input probably waits
}

// NewReader returns a Reader that accepts frames of up to limit bytes.
func NewReader(source io.Reader, limit int) *Reader {
	return &Reader{source: source, limit: min(limit, MaxSize)}
}

// SetLimit changes the size of the largest frame that the Reader accepts.
func (r *Reader) SetLimit(limit int) { r.limit = min(limit, MaxSize) }

// Next returns the next frame. Its payload is valid until the next call. A malformed frame gives an *Error, after which
// the stream cannot be read further. After an error of the stream, such as a timeout, Next may be called again.
func (r *Reader) Next() (Frame, error) {
	if err := r.fill(headerSize); err != nil {
		return Frame{}, err
	}
	f := Frame{Type: Type(r.unread[0]), Channel: binary.BigEndian.Uint16(r.unread[1:])}
	switch f.Type {
	case TypeMethod, TypeHeader, TypeBody, TypeHeartbeat:
	default:
		return Frame{}, ConnectionError(FrameError, "the frame type %d is unknown", f.Type)
	}
	claimed := uint64(binary.BigEndian.Uint32(r.unread[3:])) + Overhead
	// The overhead may exceed the limit, because not every client counts it.
	if claimed > uint64(r.limit+Overhead) {
		return Frame{}, ConnectionError(FrameError, "a frame has %d bytes, and the limit is %d", claimed, r.limit)
	}
	size := int(claimed)
	if err := r.fill(size); err != nil {
		return Frame{}, err
	}
	if r.unread[size-1] != frameEnd {
		return Frame{}, ConnectionError(FrameError, "a frame does not end with the octet 0xCE")
	}
	f.Payload = r.unread[headerSize : size-1 : size-1]
	r.unread = r.unread[size:]
	return f, nil
}

// fill reads until n bytes are unread.
func (r *Reader) fill(n int) error {
	for len(r.unread) < n {
		r.makeRoom(n)
		space := r.unread[len(r.unread):cap(r.unread)]
		got, err := r.source.Read(space)
		r.unread = r.unread[:len(r.unread)+got]
		r.busy = got == len(space)
		if err != nil && len(r.unread) < n {
			return err
		}
	}
	return nil
}

// makeRoom moves the unread bytes to the start of a buffer that holds n bytes.
func (r *Reader) makeRoom(n int) {
	if n <= smallBuffer && !r.busy {
		r.unread = append(r.small[:0], r.unread...)
		if r.large != nil {
			largeBuffers.Put(r.large)
			r.large = nil
		}
		return
	}
	if r.large == nil {
		r.large = largeBuffers.Get().(*[largeBuffer]byte)
	}
	if cap(r.unread) < largeBuffer {
		r.unread = append(r.large[:0], r.unread...)
	}
}
