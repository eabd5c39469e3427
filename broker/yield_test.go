package broker

import (
	"testing"
	"testing/synctest"
	"time"
)

// slowly is a writer that takes its time for every piece.
type slowly time.Duration

func (s slowly) Write(b []byte) (int, error) {
	time.Sleep(time.Duration(s) * time.Duration(len(b)) / streamPiece)
	return len(b), nil
}

// A large body rests while small messages are written, by what its pieces take and within a bound, and only then.
func TestLargeBodyYields(t *testing.T) {
	const pieces, quick = 1000, 64 * time.Microsecond
	for _, c := range []struct {
		name        string
		piece       time.Duration
		write, busy int           // bytes at a time; pieces during which there are small messages
		least, most time.Duration // of rest
	}{
		{"alone", quick, streamPiece, 0, 0, 0},
		{"beside small ones", quick, streamPiece, pieces, 900 * yieldTimes * quick, pieces * yieldTimes * quick},
		{"in crumbs", quick, 1 << 10, pieces, 900 * yieldTimes * quick, pieces * yieldTimes * quick},
		{"they end early", quick, streamPiece, 1, yieldLeast, yieldFor},
		{"on a slow disk", time.Second, streamPiece, pieces, 900 * yieldMost, pieces * yieldMost},
	} {
		synctest.Test(t, func(t *testing.T) {
			at := 0
			y := newYielding(slowly(c.piece), func() uint64 { return uint64(min(at, c.busy*streamPiece)) })
			began, b := time.Now(), make([]byte, c.write)
			for ; at < pieces*streamPiece; at += len(b) {
				if n, err := y.Write(b); n != len(b) || err != nil {
					t.Fatal(n, err)
				}
			}
			if rest := time.Since(began) - pieces*c.piece; rest < c.least || rest > c.most {
				t.Errorf("%s: it rested for %v, want %v to %v", c.name, rest, c.least, c.most)
			}
		})
	}
}
