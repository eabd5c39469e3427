package wire

import (
	"bytes"
	"io"
	"testing"
	"testing/synctest"
)

func TestIdleReaderHoldsLittleMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		from, to := io.Pipe()
		r, bodies := NewReader(from), make(chan []byte)
		go func() {
			for f, err := r.Next(); err == nil; f, err = r.Next() {
				bodies <- bytes.Clone(f.(*Publish).Body)
			}
		}()
		for _, size := range []int{InlineMax, 1, 5000, InlineMax} {
			body := bytes.Repeat([]byte{byte(size)}, size)
			if _, err := to.Write(Append(nil, &Publish{Seq: 1, Body: body})); err != nil || !bytes.Equal(<-bodies, body) {
				t.Fatalf("a body of %d bytes has changed: %v", size, err)
			}
			if synctest.Wait(); len(r.buf) > readOwnMax {
				t.Errorf("after a body of %d bytes, the reader keeps %d", size, len(r.buf))
			}
		}
		to.Close()
	})
}
