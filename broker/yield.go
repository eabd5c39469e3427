package broker

import (
	"io"
	"time"
)

// A large body that goes as fast as it can fills every queue on its way: processors, sockets, disks, of all replicas.
// Small messages then wait in each. So while this node writes small ones, for whichever queue and in whichever role, a
// large body rests after each piece, for a multiple of what its pieces take. That needs no rate that somebody has
// to know, and costs a slow client nothing: what it sends or reads during a rest makes the next piece quick.
const (
	yieldFree  = 1 << 20                // bytes at the beginning of a body that never rest
	yieldTimes = 16                     // of what a piece takes here; most of its cost is with QUIC and other replicas
	yieldMost  = 16 * time.Millisecond  // of rest for a piece: rests alone leave a body 4 MB a second
	yieldLeast = time.Millisecond       // shorter rests are saved up: no timer keeps them
	yieldOver  = 32                     // pieces over which the rest for a slow one is spread
	yieldFor   = 100 * time.Millisecond // after a small message
)

// yielding writes the pieces of one large body, and rests between them. One goroutine uses it.
type yielding struct {
	to    io.Writer
	small func() uint64 // counts the node's small messages

	passed int64         // bytes
	seen   uint64        // of small
	until  time.Time     // it yields
	began  time.Time     // the piece under way, with the wait for it
	owed   time.Duration // of rest
}

// paced is what a large body is written to, in the place of w.
func (n *Node) paced(w io.Writer) io.Writer {
	if n.c.HurryLargeBodies {
		return w
	}
	return newYielding(w, n.host.InlineBodies)
}

func newYielding(to io.Writer, small func() uint64) *yielding {
	return &yielding{to: to, small: small, seen: small(), began: time.Now()}
}

// Write implements io.Writer.
func (y *yielding) Write(b []byte) (int, error) {
	n, err := y.to.Write(b)
	if y.passed += int64(n); err == nil && y.passed%streamPiece < int64(n) {
		y.rest()
	}
	return n, err
}

// rest ends a piece.
func (y *yielding) rest() {
	now := time.Now()
	if count := y.small(); count != y.seen {
		y.seen, y.until = count, now.Add(yieldFor)
	}
	if y.passed <= yieldFree || now.After(y.until) {
		y.began, y.owed = now, 0
		return
	}
	y.owed = min(y.owed+yieldTimes*now.Sub(y.began), yieldOver*yieldMost)
	if rest := y.owed / yieldOver; rest >= yieldLeast {
		time.Sleep(rest)
	}
	y.began = time.Now()
	y.owed = max(0, y.owed-y.began.Sub(now))
}
