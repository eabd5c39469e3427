package session

import (
	"testing"
	"testing/synctest"
	"time"
)

// slowly is a writer that takes its time for every piece.
type slowly struct{ piece time.Duration }

func (s *slowly) Write(b []byte) (int, error) {
	time.Sleep(s.piece * time.Duration(len(b)) / StreamPiece)
	return len(b), nil
}

// A large body pauses only while small messages are written, and then takes over twice as long as at full speed.
func TestLargeBodyIsPaced(t *testing.T) {
	const pieces, quick = 256 * probePieces, 640 * time.Microsecond
	for _, c := range []struct {
		name         string
		first, later time.Duration // time of a piece in the first probe, and after it
		write        int           // bytes at a time
		pieces, busy int           // in all, and while there are small messages
		least, most  float64       // of the pauses, as a share of the time without them
	}{
		{"alone", quick, quick, StreamPiece, pieces, 0, 0, 0},
		{"beside small ones", quick, quick, StreamPiece, pieces, pieces, 1.15, 1.25},
		{"in small writes", quick, quick, 16 << 10, pieces, pieces, 1.15, 1.25},
		{"they end early", quick, quick, StreamPiece, pieces, 9 * probePieces, 0.02, 0.06},
		{"no longer than a probe", quick, quick, StreamPiece, probePieces, pieces, 0, 0},
		{"after a slow start", 4 * quick, quick, StreamPiece, pieces, pieces, 1.15, 1.75},
		{"a slow client", pacingPieceMax, pacingPieceMax, StreamPiece, pieces, pieces, 0, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			at, to := 0, &slowly{c.first}
			w := paced(to, func() uint64 { return uint64(min(at, c.busy*StreamPiece)) })
			began, b := time.Now(), make([]byte, c.write)
			for ; at < c.pieces*StreamPiece; at += len(b) {
				if at == PacingProbe {
					to.piece = c.later
				}
				if n, err := w.Write(b); n != len(b) || err != nil {
					t.Fatal(n, err)
				}
			}
			work := probePieces*c.first + time.Duration(c.pieces-probePieces)*c.later
			if share := float64(time.Since(began)-work) / float64(work); share < c.least || share > c.most {
				t.Errorf("%s: the pauses took %.2f of the working time, want %.2f to %.2f", c.name, share, c.least, c.most)
			}
		})
	}
}
