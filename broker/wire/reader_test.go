package wire

import (
	"bytes"
	"errors"
	"io"
	"testing"
	"testing/iotest"
)

// ahead repeats one frame endlessly, and fills every read.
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

// A Reader at its largest buffer size allocates no more.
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

// Trickled is called for a frame that arrives byte by byte, and not for short frames that arrive whole.
func TestTrickledFrame(t *testing.T) {
	var whole []io.Reader
	for k := range uint64(10) {
		whole = append(whole, bytes.NewReader(Append(nil, &Credit{Limit: k})))
	}
	long := Append(nil, &Publish{Seq: 1, Low: 1, Body: make([]byte, 100)})
	for want, from := range map[int]io.Reader{
		0: io.MultiReader(whole...), len(long) - tinyReadsMax: iotest.OneByteReader(bytes.NewReader(long)),
	} {
		r, told := NewReader(from), 0
		r.Trickled = func() { told++ }
		var err error
		for err == nil {
			_, err = r.Next()
		}
		if !errors.Is(err, io.EOF) || told != want {
			t.Errorf("told %d times, want %d; %v", told, want, err)
		}
	}
}

// Bytes cannot bypass a Reader that holds the beginning of a frame.
func TestNextInKeepsTheOrder(t *testing.T) {
	b := Append(nil, &Credit{Limit: 7})
	r := NewReader(bytes.NewReader(append(bytes.Clone(b), b[0])))
	if f, n := r.NextIn(b); f == nil || n != len(b) {
		t.Errorf("an empty Reader returned %+v of %d bytes", f, n)
	}
	if _, err := r.Next(); err != nil {
		t.Fatal(err)
	}
	if f, _ := r.NextIn(b); f != nil {
		t.Errorf("%+v overtook a byte", f)
	}
}

// A read that fails without bytes is no piece of a frame. A channel's Read fails so each time its receiver leaves work.
func TestFailedReadsDoNotTrickle(t *testing.T) {
	again := errors.New("read again")
	r := NewReader(iotest.ErrReader(again))
	r.Trickled = func() { t.Error("Trickled is called although no byte has arrived") }
	for range tinyReadsMax + 1 {
		if _, err := r.Next(); !errors.Is(err, again) {
			t.Fatal(err)
		}
	}
}
