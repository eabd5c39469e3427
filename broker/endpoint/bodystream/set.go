// Package bodystream matches the streams of large bodies with the frames that name them.
package bodystream

import (
	"context"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quic-go/quic-go"
)

// Stream is the receiving side of a stream. Its methods are those of a *quic.ReceiveStream.
type Stream interface {
	io.Reader
	StreamID() quic.StreamID
	CancelRead(quic.StreamErrorCode)
	SetReadDeadline(time.Time) error
	ReleaseStreamCredit()
}

// Set matches a connection's incoming unidirectional streams with the frames that name them. Either may arrive first.
// The connection's stream credit bounds how many streams wait. The zero value is ready.
type Set struct {
	mu      sync.Mutex
	arrived map[uint64]arrival     // guarded by mu
	wanted  map[uint64]chan Stream // guarded by mu; nil: to be dropped when it comes
	claimed map[uint64]bool        // guarded by mu; named by a frame, and not yet taken or dropped

	// The search for orphans, see sweep.
	tick         atomic.Uint64         // advances only while sweeping
	watched      map[*FrameStream]bool // guarded by mu
	suspectUntil uint64                // guarded by mu; a body that arrives after this tick is no orphan
	turns        func() uint64         // guarded by mu; see CountTurns
	sweeping     bool                  // guarded by mu
}

// arrival is a stream that nobody has taken yet.
type arrival struct {
	stream Stream
	tick   uint64
	turns  uint64 // the count of turns when its grace ended
	due    uint64 // the tick by which its frame has arrived; 0 until that is known
}

// Serve takes the streams that accept returns, until it fails.
func (b *Set) Serve(ctx context.Context, accept func(context.Context) (Stream, error)) {
	for {
		stream, err := accept(ctx)
		if err != nil {
			return
		}
		b.arrive(stream)
	}
}

func (b *Set) arrive(stream Stream) {
	id := uint64(stream.StreamID())
	b.mu.Lock()
	defer b.mu.Unlock()
	ch, named := b.wanted[id]
	delete(b.wanted, id)
	switch {
	case ch != nil:
		ch <- stream // its capacity is 1
	case named:
		drop(stream)
	default:
		if b.arrived == nil {
			b.arrived = make(map[uint64]arrival)
		}
		b.arrived[id] = arrival{stream: stream, tick: b.tick.Load()}
	}
}

// drop tells the peer that a stream will not be read, and returns the stream's credit.
func drop(s Stream) {
	s.CancelRead(0)
	s.ReleaseStreamCredit()
}

// Claim says that a frame has named the stream of that number. The caller takes or drops it later.
func (b *Set) Claim(id uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.claimed == nil {
		b.claimed = make(map[uint64]bool)
	}
	b.claimed[id] = true
}

// Take waits for a stream. If ctx ends first, the stream is dropped when it arrives. The caller must read the stream to
// its end or cancel it, and then call its ReleaseStreamCredit. A stream may be taken or dropped only once.
func (b *Set) Take(ctx context.Context, id uint64) (Stream, error) {
	b.mu.Lock()
	delete(b.claimed, id)
	if a, ok := b.arrived[id]; ok {
		delete(b.arrived, id)
		b.mu.Unlock()
		return a.stream, nil
	}
	ch := make(chan Stream, 1)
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
	case s := <-ch: // it arrived just as ctx ended
		drop(s)
	default:
		b.wantLocked(id, nil)
	}
	return nil, ctx.Err()
}

// Drop says that nobody will read the stream of that number. It never waits.
func (b *Set) Drop(id uint64) {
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

// wantMax bounds the streams that were named and have not arrived. It is four times what a client may have open, so
// only a peer that names streams without sending them can reach it.
const wantMax = 64

func (b *Set) wantLocked(id uint64, ch chan Stream) {
	if b.wanted == nil {
		b.wanted = make(map[uint64]chan Stream)
	}
	if ch == nil && len(b.wanted) >= wantMax {
		delete(b.wanted, id) // its waiter has given up
		return
	}
	b.wanted[id] = ch
}
