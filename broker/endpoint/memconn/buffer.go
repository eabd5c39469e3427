package memconn

import "sync"

// buffer is a queue of bytes. It holds no memory while it is empty, because most streams are idle.
type buffer struct {
	first, last *chunk
	size        int
}

// chunk is a part of a buffer. Its content is data[from:].
type chunk struct {
	next *chunk
	from int
	data []byte
	pool *sync.Pool
}

// The capacities of chunks, in bytes. A buffer begins with a small one if that suffices, because thousands of streams
// may each get one short frame at the same time.
const smallChunk, largeChunk = 512, 16 << 10

var smallChunks, largeChunks = newChunkPool(smallChunk), newChunkPool(largeChunk)

func newChunkPool(capacity int) *sync.Pool {
	pool := new(sync.Pool)
	pool.New = func() any { return &chunk{data: make([]byte, 0, capacity), pool: pool} }
	return pool
}

func (q *buffer) add(b []byte) {
	q.size += len(b)
	for len(b) > 0 {
		switch {
		case q.last == nil:
			pool := largeChunks
			if len(b) <= smallChunk {
				pool = smallChunks
			}
			q.first = pool.Get().(*chunk)
			q.last = q.first
		case len(q.last.data) == cap(q.last.data):
			q.last.next = largeChunks.Get().(*chunk)
			q.last = q.last.next
		}
		c := q.last
		n := min(len(b), cap(c.data)-len(c.data))
		c.data = append(c.data, b[:n]...)
		b = b[n:]
	}
}

// take moves the first bytes to b, and returns their number.
func (q *buffer) take(b []byte) (n int) {
	for q.first != nil && n < len(b) {
		c := q.first
		copied := copy(b[n:], c.data[c.from:])
		n += copied
		if c.from += copied; c.from == len(c.data) {
			q.removeFirst()
		}
	}
	q.size -= n
	return n
}

// appendTo appends all bytes to b, and keeps them.
func (q *buffer) appendTo(b []byte) []byte {
	for c := q.first; c != nil; c = c.next {
		b = append(b, c.data[c.from:]...)
	}
	return b
}

func (q *buffer) discard() {
	for q.first != nil {
		q.removeFirst()
	}
	q.size = 0
}

func (q *buffer) removeFirst() {
	c := q.first
	if q.first = c.next; q.first == nil {
		q.last = nil
	}
	c.next, c.from, c.data = nil, 0, c.data[:0]
	c.pool.Put(c)
}
