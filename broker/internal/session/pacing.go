package session

import (
	"io"
	"time"
)

// A large body at full speed fills the CPU, socket and disk queues of all replicas, and small messages wait in each. So
// while this node writes small messages, for any queue and in any role, a large body pauses after each piece for a
// multiple of the time that its pieces take. This needs no configured rate. A slow client loses nothing, because what
// it sends or reads during a pause makes the next piece quick.
const (
	PacingFree     = 1 << 20                // bytes at the start of a body that are never paced
	PacingPauseMax = 16 * time.Millisecond  // per piece; a body can still reach 4 MB a second
	pacingFactor   = 16                     // times a piece's time here; most of its cost is in QUIC and on other replicas
	pacingPauseMin = time.Millisecond       // shorter pauses are saved up, because timers are not that precise
	pacingSpread   = 32                     // pieces over which the pause for one slow piece is spread
	pacingWindow   = 100 * time.Millisecond // how long pacing lasts after a small message
)

// pacedWriter writes one large body, and pauses between its pieces. One goroutine uses it.
type pacedWriter struct {
	to    io.Writer
	small func() uint64 // counts the node's small messages

	written int64         // bytes written
	seen    uint64        // the last value of small
	until   time.Time     // when pacing ends
	began   time.Time     // when the wait for the current piece began
	due     time.Duration // pause time not yet taken
}

// paced returns a writer for a large body that paces it, unless small is nil.
func paced(w io.Writer, small func() uint64) io.Writer {
	if small == nil {
		return w
	}
	return &pacedWriter{to: w, small: small, seen: small(), began: time.Now()}
}

// Write implements io.Writer.
func (w *pacedWriter) Write(b []byte) (int, error) {
	n, err := w.to.Write(b)
	if w.written += int64(n); err == nil && w.written%StreamPiece < int64(n) {
		w.pause()
	}
	return n, err
}

// pause is called after each piece.
func (w *pacedWriter) pause() {
	now := time.Now()
	if count := w.small(); count != w.seen {
		w.seen, w.until = count, now.Add(pacingWindow)
	}
	if w.written <= PacingFree || now.After(w.until) {
		w.began, w.due = now, 0
		return
	}
	w.due = min(w.due+pacingFactor*now.Sub(w.began), pacingSpread*PacingPauseMax)
	if d := w.due / pacingSpread; d >= pacingPauseMin {
		time.Sleep(d)
	}
	w.began = time.Now()
	w.due = max(0, w.due-w.began.Sub(now))
}
