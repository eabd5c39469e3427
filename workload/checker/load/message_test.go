//go:build full

package load

import (
	"bytes"
	"math"
	"testing"

	"weida/broker/client"
	"weida/broker/wire"
	"weida/broker/wire/compression"
	"weida/segment"
	"weida/workload/checker"
)

// A body has the requested length, is the same at each send, and differs between messages and between queues.
func TestBody(t *testing.T) {
	h, _ := checker.NewRecorder("", "test", nil, nil)
	for _, n := range []int{0, 1, UniqueLength, 100, 5000, 200 << 10} {
		m := NewMessage(h, checker.Queue{Name: "q", UID: 3}, "", 0, n, wire.Accepted())
		b := m.body()
		if len(b) != n || checker.DigestOf(b) != m.Digest {
			t.Errorf("length %d: got %d bytes, or two different bodies", n, len(b))
		}
		if labelled := bytes.HasPrefix(b, []byte("queue q producer - seq 0 message ")); labelled != (n >= 100) {
			t.Errorf("length %d: labelled is %v", n, labelled)
		}
		next := NewMessage(h, m.Queue, "", 0, n, wire.Accepted())
		if m.UID++; n >= UniqueLength && (bytes.Equal(b, m.body()) || bytes.Equal(b, next.body())) {
			t.Errorf("length %d: two messages get the same body", n)
		}
	}
}

// The first compressible bodies are large, medium and inline after their compression with either codec.
func TestSamplesCoverTheSizeClasses(t *testing.T) {
	h, _ := checker.NewRecorder("", "test", nil, nil)
	for _, codec := range []wire.Codec{wire.S2, wire.Zstd} {
		for n, limits := range [Samples][2]int64{
			{segment.MediumMax, math.MaxInt64}, {segment.InlineMax, segment.MediumMax}, {0, segment.InlineMax},
		} {
			m := NewMessage(h, checker.Queue{Name: "q"}, "", 0, CompressibleLength(n), wire.Accepted()).Compressible()
			source := compression.Source{Body: bytes.NewReader(m.body()), Length: m.Length}
			b, err := compression.Compress(t.Context(), codec, source)
			if err != nil {
				t.Fatal(err)
			}
			if b.Codec != codec || b.Length <= limits[0] || b.Length > limits[1] {
				t.Errorf("body %d: codec %d makes %d of %d bytes", n, codec, b.Length, m.Length)
			}
		}
	}
}

// A body that does not match its digest is a violation in any history. A lost connection is none.
func TestCorruptBodyIsAViolation(t *testing.T) {
	h, _ := checker.NewRecorder("", "test", checker.New(checker.Options{}), nil)
	for violations, err := range []error{&wire.Error{Code: wire.ConnectionLost}, &client.DigestError{}} {
		if NoteError(h, checker.Queue{Name: "q", UID: 3}, "consume", err); h.Broken() != violations {
			t.Errorf("%d violations after %v", h.Broken(), err)
		}
	}
}
