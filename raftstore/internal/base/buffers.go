package base

import (
	"math/bits"
	"sync"
)

// Pooled buffers come in four sizes per power of two, so that at most a fifth of one is unused.
const (
	bufferMin   = 2 << 10 // smaller ones are cheaper to allocate
	bufferSteps = 4
)

// buffers holds the free buffers by class, as *[]byte.
var buffers [bufferSteps * 22]sync.Pool

// bufferClass returns the class and capacity of the smallest pooled buffer that holds n bytes.
func bufferClass(n int) (class, size int) {
	shift := bits.Len(uint(n-1)) - 3
	steps := (n-1)>>shift + 1 // 5 to 8
	return shift*bufferSteps + steps - 5, steps << shift
}

func pooled(n int) bool { return n >= bufferMin && n <= 2<<20 }

// NewBuffer returns n bytes with any content.
func NewBuffer(n int) []byte {
	if !pooled(n) {
		return make([]byte, n)
	}
	class, size := bufferClass(n)
	if b, ok := buffers[class].Get().(*[]byte); ok {
		return (*b)[:n]
	}
	return make([]byte, n, size)
}

// Reusable reports whether b has the capacity of a pooled buffer.
func Reusable(b []byte) bool {
	if !pooled(cap(b)) {
		return false
	}
	_, size := bufferClass(cap(b))
	return size == cap(b)
}

// FreeBuffer lets NewBuffer use a Reusable buffer again. Nothing may refer to it any more.
func FreeBuffer(b []byte) {
	class, _ := bufferClass(cap(b))
	buffers[class].Put(&b)
}
