package codec

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"testing"
	"testing/iotest"

	"weida/raftstore/internal/fixture"
	"weida/segment"
	"weida/wal"
)

func TestStreamHead(t *testing.T) {
	heads := []StreamHead{
		{Kind: BodyStream, Group: 7, From: 1, To: 2, Ref: fixture.Ref(3, 4), Length: 1 << 40},
		{Kind: SnapshotStream, Group: 7, From: 1, To: 2, Term: 9, Mark: wal.Mark{Term: 8, Index: 100}, Length: 0},
		{Kind: KeptStream, Group: 7, From: 1, To: 2, Ref: fixture.Ref(3, 4), Copy: 5, Length: 1 << 20},
	}
	for _, h := range heads {
		b := h.Encode()
		if got, err := ParseStreamHead(b); err != nil || got != h {
			t.Fatalf("%+v, %v", got, err)
		}
		for n := range b {
			if _, err := ParseStreamHead(b[:n]); !errors.Is(err, errStreamHead) {
				t.Fatalf("cut to %d bytes: %v", n, err)
			}
		}
		if _, err := ParseStreamHead(append(b, 0)); !errors.Is(err, errStreamHead) {
			t.Fatalf("a byte more: %v", err)
		}
	}
	for _, change := range []func(*StreamHead){
		func(h *StreamHead) { h.Group = 0 },
		func(h *StreamHead) { h.To = h.From },
		func(h *StreamHead) { h.Length = segment.InlineMax },
		func(h *StreamHead) { h.Ref.Seq = 0 },
		func(h *StreamHead) { h.Kind = KeptStream + 1 },
	} {
		h := heads[0]
		change(&h)
		if _, err := ParseStreamHead(h.Encode()); !errors.Is(err, errStreamHead) {
			t.Fatalf("%+v: %v", h, err)
		}
	}
	h := heads[1]
	h.Mark.Term = 10
	if _, err := ParseStreamHead(h.Encode()); !errors.Is(err, errStreamHead) {
		t.Fatalf("a snapshot of a later term than its sender: %v", err)
	}
}

func FuzzStreamHead(f *testing.F) {
	f.Add((&StreamHead{Kind: BodyStream, Group: 7, From: 1, To: 2, Ref: fixture.Ref(3, 4), Length: 1 << 40}).Encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		h, err := ParseStreamHead(b)
		if err == nil && h.Length < 0 {
			t.Fatalf("%+v", h)
		}
		if err == nil {
			if again, err := ParseStreamHead(h.Encode()); err != nil || again != h {
				t.Fatalf("%+v, then %+v, %v", h, again, err)
			}
		}
	})
}

// A stream fails if it is cut or changed at any byte, or has an extra byte.
func TestStreamReader(t *testing.T) {
	errNet := errors.New("connection lost")
	content := fixture.Body(fixture.Ref(3, 5), 300)
	sum := segment.DigestOf(content)
	whole := append(slices.Clone(content), sum[:]...)
	read := func(r io.Reader) error {
		s := &StreamReader{r: r, left: int64(len(content))}
		b, err := io.ReadAll(s)
		if err == nil && (!bytes.Equal(b, content) || s.sum != sum) {
			t.Fatal("other bytes")
		}
		return err
	}
	for _, r := range []io.Reader{
		bytes.NewReader(whole), iotest.OneByteReader(bytes.NewReader(whole)), iotest.DataErrReader(bytes.NewReader(whole)),
	} {
		if err := read(r); err != nil {
			t.Fatal(err)
		}
	}
	for n := range whole {
		if err := read(bytes.NewReader(whole[:n])); !errors.Is(err, ErrStreamLength) {
			t.Fatalf("cut to %d: %v", n, err)
		}
		broken := io.MultiReader(bytes.NewReader(whole[:n]), iotest.ErrReader(errNet))
		if err := read(broken); !errors.Is(err, errNet) {
			t.Fatalf("broken at %d: %v", n, err)
		}
		bad := slices.Clone(whole)
		bad[n] ^= 1
		if err := read(bytes.NewReader(bad)); !errors.Is(err, ErrStreamDigest) {
			t.Fatalf("changed at %d: %v", n, err)
		}
	}
	if err := read(bytes.NewReader(append(whole, 0))); !errors.Is(err, ErrStreamLength) {
		t.Fatalf("a byte more: %v", err)
	}
}
