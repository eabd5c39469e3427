package amqp

import (
	"bytes"
	"io"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"testing/iotest"
)

func TestReadAheadKeepsTheInputWithinItsBounds(t *testing.T) {
	input := make([]byte, ReadAheadMax+3*readAheadPiece+1)
	_, _ = rand.NewChaCha8([32]byte{}).Read(input)
	for _, nodeMax := range []int64{2 * readAheadPiece, 2 * ReadAheadMax} {
		a, from := readAhead{node: new(atomic.Int64), client: new(atomic.Int64)}, iotest.HalfReader(bytes.NewReader(input))
		var got []byte
		var err error
		for p := make([]byte, 50_000); err == nil; {
			a.fill(from, nodeMax)
			if held := a.node.Load(); held > min(nodeMax, ReadAheadMax) || (got == nil && !a.full) {
				t.Fatalf("it holds %d bytes, and full is %t", held, a.full)
			}
			var n int
			n, err = a.take(p)
			got = append(got, p[:n]...)
		}
		if err != io.EOF || !bytes.Equal(got, input) || a.node.Load() != 0 { //nolint:errorlint // it is never wrapped
			t.Errorf("got %d of %d bytes and %v; %d are still counted", len(got), len(input), err, a.node.Load())
		}
	}
}
