package wire

import "testing"

// ahead is a stream of one frame without end, whose writer is always ahead.
type ahead struct {
	frame []byte
	at    int
}

func (a *ahead) Read(b []byte) (n int, _ error) {
	for n < len(b) {
		k := copy(b[n:], a.frame[a.at:])
		n, a.at = n+k, (a.at+k)%len(a.frame)
	}
	return n, nil
}

// A Reader that has grown as far as it may keeps its memory.
func TestReaderKeepsItsMemory(t *testing.T) {
	r := NewReader(&ahead{frame: Append(nil, &Publish{Seq: 1, Body: make([]byte, InlineMax)})})
	memory := func() *byte {
		for range 20 {
			if _, err := r.Next(); err != nil {
				t.Fatal(err)
			}
		}
		return &r.buf[0]
	}
	if before := memory(); before != memory() || len(r.buf) > readMax {
		t.Errorf("it reads into other memory, of %d bytes", len(r.buf))
	}
}
