package wire

import "sync"

// A Reader owns a small buffer, and borrows a larger one only while bytes arrive. A node has thousands of idle streams,
// and each of them has once carried a burst or a large frame.

// readOwnMax is the size of the largest buffer that an idle Reader keeps, in bytes.
const readOwnMax = 16 * readFirst

// readSizes are the sizes of the buffers that are borrowed, and readBuffers has a pool of *[]byte for each.
var (
	readSizes   = [...]int{4 * readOwnMax, 16 * readOwnMax, readMax, headMax + longestFrameMax}
	readBuffers [len(readSizes)]sync.Pool
)

// grow replaces the buffer with the next larger one, and keeps its content.
func (r *Reader) grow() {
	switch {
	case len(r.buf) < readOwnMax:
		r.buf = append(make([]byte, 0, 4*len(r.buf)), r.buf...)[:4*len(r.buf)]
	case r.borrowed == nil:
		r.own = r.buf
		r.borrow(0)
	case r.class+1 < len(readSizes):
		smaller, class := r.borrowed, r.class
		r.borrow(class + 1)
		readBuffers[class].Put(smaller)
	}
}

// borrow moves the content to a buffer of the size readSizes[class].
func (r *Reader) borrow(class int) {
	b, ok := readBuffers[class].Get().(*[]byte)
	if !ok {
		b = new(make([]byte, readSizes[class]))
	}
	copy(*b, r.buf[:r.end])
	r.buf, r.borrowed, r.class = *b, b, class
}

// awaitByte gives back the empty borrowed buffer until the next frame begins. Every frame has more than one byte, so
// the next read is needed anyway, and it takes all that has arrived.
func (r *Reader) awaitByte() error {
	r.publish, r.data, r.dec = Publish{}, ChannelData{}, dec{} // they point into the buffer
	readBuffers[r.class].Put(r.borrowed)
	r.buf, r.borrowed = r.own, nil
	err := r.read(r.buf[:1])
	if err == nil {
		r.tinyReads = 0
		r.borrow(min(r.class, len(readSizes)-2)) // the next frame is unlikely to have large headers too
	}
	return err
}
