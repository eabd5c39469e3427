package session

import (
	"io"
	"time"
)

// A large body at full speed fills the CPU, socket and disk queues of all replicas, and small messages wait in each.
// Below half of that speed those queues stay short. So while this node writes small messages, for any queue and in any
// role, a large body moves at four ninths of its full speed. It learns that speed from probes: stretches without
// pauses. Probes delay small messages, so they take less than a hundredth of a long transfer's time.
//
//	probe | paced, 16 probes long | probe | paced, 128 probes long | probe | paced, 128 probes long | …
const (
	// PacingProbe is the length of a probe in bytes. A body begins with one, so a body up to this size never pauses.
	PacingProbe = 8 << 20
	// pacingPieceMax is the most time that pacing gives to a piece. A client that is slower loses nothing.
	pacingPieceMax = 16 * time.Millisecond

	probeUntimed   = 2 << 20                // bytes at the start of a probe, which only fill the buffers on the way
	pacedFirst     = 16 * probePieces       // pieces between the first two probes
	pacedLater     = 128 * probePieces      // pieces between later probes
	pacingCatchUp  = 1                      // pieces that may follow a delay without a pause
	pacingPauseMin = time.Millisecond       // shorter pauses are saved up, because timers are not that precise
	pacingWindow   = 100 * time.Millisecond // how long pacing lasts after a small message
	probePieces    = PacingProbe / StreamPiece
	untimedPieces  = probeUntimed / StreamPiece
)

// pacedWriter writes one large body, and pauses between its pieces. One goroutine uses it.
type pacedWriter struct {
	to    io.Writer
	small func() uint64 // counts the node's small messages

	written int64     // bytes written
	seen    uint64    // the last value of small
	until   time.Time // when pacing ends

	piece     int           // pieces since the last probe began
	paced     int           // pieces between that probe and the next
	timed     time.Time     // when the timed part of the probe began
	fullSpeed time.Duration // time of a piece without pauses; 0 during the first probe
	next      time.Time     // when the next piece may begin
}

// paced returns a writer for a large body that paces it, unless small is nil.
func paced(w io.Writer, small func() uint64) io.Writer {
	if small == nil {
		return w
	}
	return &pacedWriter{to: w, small: small, seen: small(), paced: pacedFirst}
}

// Write implements io.Writer. b has at most StreamPiece bytes.
func (w *pacedWriter) Write(b []byte) (int, error) {
	n, err := w.to.Write(b)
	if w.written += int64(n); err == nil && w.written%StreamPiece < int64(n) {
		w.endPiece(time.Now())
	}
	return n, err
}

func (w *pacedWriter) endPiece(now time.Time) {
	if count := w.small(); count != w.seen {
		w.seen, w.until = count, now.Add(pacingWindow)
	}
	switch w.piece++; {
	case w.piece == untimedPieces:
		w.timed = now
	case w.piece == probePieces:
		w.endProbe(now)
	case w.piece == probePieces+w.paced:
		w.piece, w.paced = 0, pacedLater
	case w.piece > probePieces && now.Before(w.until):
		w.pause(now)
	}
}

// endProbe updates the estimate of the full speed. One probe can at most halve it, because a probe may meet a stall.
func (w *pacedWriter) endProbe(now time.Time) {
	took := now.Sub(w.timed) / (probePieces - untimedPieces)
	if w.fullSpeed > 0 && took > w.fullSpeed {
		took = min((took+w.fullSpeed)/2, 2*w.fullSpeed)
	}
	w.fullSpeed, w.next = took, now
}

func (w *pacedWriter) pause(now time.Time) {
	interval := min(w.fullSpeed*9/4, pacingPieceMax)
	w.next = w.next.Add(interval)
	if earliest := now.Add(-pacingCatchUp * interval); w.next.Before(earliest) {
		w.next = earliest
	}
	if d := w.next.Sub(now); d >= pacingPauseMin {
		time.Sleep(d)
	}
}
