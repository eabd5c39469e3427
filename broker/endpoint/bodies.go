package endpoint

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/quic-go/quic-go"
)

// BodyStreams matches a connection's incoming unidirectional streams with the frames that name them;
// either may come first. QUIC's stream credit bounds how many wait. The zero value is ready.
type BodyStreams struct {
	mu      sync.Mutex
	arrived map[uint64]arrival                  // guarded by mu
	wanted  map[uint64]chan *quic.ReceiveStream // guarded by mu; nil: to be dropped when it comes
	claimed map[uint64]bool                     // guarded by mu; named by a frame, and not yet taken or dropped

	// The search for orphans, see sweep.
	tick         atomic.Uint64         // advances only while sweeping
	watched      map[*FrameStream]bool // guarded by mu
	suspectUntil uint64                // guarded by mu; a body that arrives after this tick is no orphan
	sweeping     bool                  // guarded by mu
}

// arrival is a stream that nobody has taken yet.
type arrival struct {
	stream *quic.ReceiveStream
	tick   uint64
}

// Serve takes streams in until the connection or ctx ends.
func (b *BodyStreams) Serve(ctx context.Context, conn *Conn) {
	for {
		stream, err := conn.AcceptUniStream(ctx)
		if err != nil {
			return
		}
		b.arrive(stream)
	}
}

func (b *BodyStreams) arrive(stream *quic.ReceiveStream) {
	id := uint64(stream.StreamID())
	b.mu.Lock()
	defer b.mu.Unlock()
	ch, named := b.wanted[id]
	delete(b.wanted, id)
	switch {
	case ch != nil:
		ch <- stream // has room for one
	case named:
		drop(stream)
	default:
		if b.arrived == nil {
			b.arrived = make(map[uint64]arrival)
		}
		b.arrived[id] = arrival{stream, b.tick.Load()}
	}
}

// drop gives a stream's place back to the peer, who learns that nobody reads it.
func drop(s *quic.ReceiveStream) {
	s.CancelRead(0)
	s.ReleaseStreamCredit()
}

// Claim says that a frame has named the stream of that number. The caller takes or drops it later.
func (b *BodyStreams) Claim(id uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.claimed == nil {
		b.claimed = make(map[uint64]bool)
	}
	b.claimed[id] = true
}

// Take waits for the stream of that number as long as ctx allows; then it is dropped when it comes.
// Whoever takes a stream reads it to its end, or cancels it, and calls its ReleaseStreamCredit. A
// stream is taken or dropped once.
func (b *BodyStreams) Take(ctx context.Context, id uint64) (*quic.ReceiveStream, error) {
	b.mu.Lock()
	delete(b.claimed, id)
	if a, ok := b.arrived[id]; ok {
		delete(b.arrived, id)
		b.mu.Unlock()
		return a.stream, nil
	}
	ch := make(chan *quic.ReceiveStream, 1)
	b.wantLocked(id, ch)
	b.mu.Unlock()
	select {
	case s := <-ch:
		return s, nil
	case <-ctx.Done():
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	select {
	case s := <-ch: // it came at the same moment
		drop(s)
	default:
		b.wantLocked(id, nil)
	}
	return nil, ctx.Err()
}

// Drop says that nobody will read the stream of that number. It never waits.
func (b *BodyStreams) Drop(id uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.claimed, id)
	if a, ok := b.arrived[id]; ok {
		delete(b.arrived, id)
		drop(a.stream)
		return
	}
	b.wantLocked(id, nil)
}

// wantMax bounds the numbers of streams that were named and did not come. More than the peer may have
// open at once is a peer that names what it does not send.
const wantMax = 4 * BodyStreamsMax

func (b *BodyStreams) wantLocked(id uint64, ch chan *quic.ReceiveStream) {
	if b.wanted == nil {
		b.wanted = make(map[uint64]chan *quic.ReceiveStream)
	}
	if ch == nil && len(b.wanted) >= wantMax {
		delete(b.wanted, id) // whoever waited for it has gone
		return
	}
	b.wanted[id] = ch
}
