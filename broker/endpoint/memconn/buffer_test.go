package memconn

import (
	"bytes"
	"math/rand/v2"
	"testing"
)

func TestShortFrameTakesLittleMemory(t *testing.T) {
	var q buffer
	q.add(make([]byte, 10))
	q.add(make([]byte, 10))
	if q.first != q.last || cap(q.first.data) > 1<<10 {
		t.Errorf("20 bytes take a chunk of %d, or more than one", cap(q.first.data))
	}
}

func TestBufferKeepsItsBytesAcrossChunks(t *testing.T) {
	source := rand.NewChaCha8([32]byte{})
	random := rand.New(source)
	sizes := []int{0, 1, 100, smallChunk - 1, smallChunk, smallChunk + 1, largeChunk, largeChunk + 1, 3 * largeChunk}
	var q buffer
	var want bytes.Buffer
	for step := range 5000 {
		b := make([]byte, sizes[random.IntN(len(sizes))])
		switch n := random.IntN(20); {
		case n == 0:
			q.discard()
			want.Reset()
		case n < 9:
			_, _ = source.Read(b) // it never fails
			q.add(b)
			want.Write(b)
		case !bytes.Equal(b[:q.take(b)], want.Next(len(b))):
			t.Fatalf("step %d: the buffer returns other bytes than it got", step)
		}
		if q.size != want.Len() || q.size == 0 && q.first != nil {
			t.Fatalf("step %d: the size is %d, want %d; a chunk is held: %v", step, q.size, want.Len(), q.first != nil)
		}
	}
}
