package endpoint

import (
	"context"
	"sync"

	"github.com/quic-go/quic-go"
)

// A receive window is how many bytes may arrive before they are read. Streams wait unread in ordinary use: a body waits
// for its turn, and a producer's frames wait for a body. If such streams could fill the connection's window, the
// stream that is being read would starve, and none would ever be read again. So the windows of the streams bound the
// memory, and the window of the connection is too large to be reached.

// The stream windows, in bytes. A window grows from its initial size while the reader keeps up.
const (
	// StreamWindowMin and streamWindowMax are the range of the limit that a node gives the streams of one connection.
	StreamWindowMin = 64 << 10
	streamWindowMax = 2 << 20

	streamWindowInitial = 256 << 10
	// forwardWindowInitial is smaller than any large body, see forwardConfig.
	forwardWindowInitial = 32 << 10
	forwardWindowMax     = 1 << 20
)

// deliveryStreamsMax bounds the body streams that a node may have open at a Go client. It is more than all consumers of
// a connection can have unsettled, so their credit is what bounds the bodies.
const deliveryStreamsMax = StreamsMax << 17

// setWindows sets the stream windows of a configuration whose stream limits are set.
func setWindows(c *quic.Config, initial, limit uint64) {
	c.InitialStreamReceiveWindow, c.MaxStreamReceiveWindow = min(initial, limit), limit
	// The factor is needed because quic-go renews a window only after a quarter of it was read.
	c.InitialConnectionReceiveWindow = 2 * uint64(StreamsMax+c.MaxIncomingUniStreams) * limit
	c.MaxConnectionReceiveWindow = c.InitialConnectionReceiveWindow
}

// windowBudget bounds the stream windows of all client connections beyond StreamWindowMin. A connection reserves what
// its streams hold when all are full. With many connections the later ones get smaller windows and are slower.
type windowBudget struct {
	mu   sync.Mutex
	left uint64 // guarded by mu
}

const (
	connectionStreams = StreamsMax + BodyStreamsMax
	// A new connection gets 1/budgetShare of the remaining budget.
	budgetShare = 16
)

// offer returns the limit for the stream windows of the next connection.
func (b *windowBudget) offer() uint64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return min(StreamWindowMin+b.left/budgetShare/connectionStreams, streamWindowMax)
}

// reserve takes the last offer from the budget until ctx ends.
func (b *windowBudget) reserve(ctx context.Context, window uint64) {
	cost := (window - StreamWindowMin) * connectionStreams
	b.mu.Lock()
	defer b.mu.Unlock()
	b.left -= cost
	context.AfterFunc(ctx, func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.left += cost
	})
}
