package session

import (
	"testing"
	"testing/synctest"
	"time"
)

// slowly is a writer that takes its time for every piece.
type slowly time.Duration

func (s slowly) Write(b []byte) (int, error) {
	time.Sleep(time.Duration(s) * time.Duration(len(b)) / StreamPiece)
	return len(b), nil
}

// A large body pauses only while small messages are written, in proportion to the time of its pieces, up to a limit.
func TestLargeBodyIsPaced(t *testing.T) {
	const pieces, quick = 1000, 64 * time.Microsecond
	for _, c := range []struct {
		name        string
		piece       time.Duration
		write, busy int           // bytes at a time; pieces during which there are small messages
		least, most time.Duration // of rest
	}{
		{"alone", quick, StreamPiece, 0, 0, 0},
		{"beside small ones", quick, StreamPiece, pieces, 900 * pacingFactor * quick, pieces * pacingFactor * quick},
		{"in small writes", quick, 1 << 10, pieces, 900 * pacingFactor * quick, pieces * pacingFactor * quick},
		{"they end early", quick, StreamPiece, 1, pacingPauseMin, pacingWindow},
		{"on a slow disk", time.Second, StreamPiece, pieces, 900 * PacingPauseMax, pieces * PacingPauseMax},
	} {
		synctest.Test(t, func(t *testing.T) {
			at := 0
			y := paced(slowly(c.piece), func() uint64 { return uint64(min(at, c.busy*StreamPiece)) })
			began, b := time.Now(), make([]byte, c.write)
			for ; at < pieces*StreamPiece; at += len(b) {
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
