package session

import (
	"sync"

	"weida/broker/wire"
)

// writeBuffers pools the buffers in which frames are gathered for one write, as *[]byte.
var writeBuffers = sync.Pool{New: func() any { return new([]byte) }}

// writeBuffer lends a stream such a buffer while it has something to write, so an idle stream holds none. The zero
// value has none.
type writeBuffer struct{ borrowed *[]byte }

// borrow returns an empty buffer.
func (b *writeBuffer) borrow() []byte {
	b.borrowed = writeBuffers.Get().(*[]byte)
	return (*b.borrowed)[:0]
}

// append appends a frame to buf, or to a borrowed buffer if there is none yet.
func (b *writeBuffer) append(buf []byte, f wire.Frame) []byte {
	if b.borrowed == nil {
		buf = b.borrow()
	}
	return wire.Append(buf, f)
}

// giveBack ends the use of the buffer, which has grown into buf.
func (b *writeBuffer) giveBack(buf []byte) {
	*b.borrowed = buf
	writeBuffers.Put(b.borrowed)
	b.borrowed = nil
}
