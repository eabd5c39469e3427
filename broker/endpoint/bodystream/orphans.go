package bodystream

import (
	"io"
	"sync/atomic"
	"time"
)

// A stream can end before its last frames were read, for example at a change of leader. The bodies that those frames
// name are orphans: nobody takes them, and each holds a stream slot and memory. A body does not say to which stream it
// belongs. So after a stream has ended, a body is dropped once every remaining stream has been read past the place
// where the body's frame would be.
const (
	orphanTick = 250 * time.Millisecond
	// orphanGrace is by how many ticks a frame may be later than its body, because of lost packets.
	orphanGrace = 8
	// orphanTurns is for how many turns a frame may wait on a channel: the current one, one for the channel's earlier
	// data, and two for a frame that is split.
	orphanTurns = 4
)

// FrameStream reads a stream whose frames may name bodies. Its reader must take, claim or drop the bodies of all
// complete frames before it reads again.
type FrameStream struct {
	stream io.Reader
	bodies *Set

	calls   atomic.Uint64 // beginnings and ends of Read; odd during a Read
	handled atomic.Uint64 // all frames that arrived before this tick have been handled
	emptied uint64        // owned by the reader; the tick at which a Read last emptied the stream
	swept   uint64        // guarded by bodies.mu; calls at the last sweep
}

// Frames wraps a stream of the same connection.
func (b *Set) Frames(stream io.Reader) *FrameStream {
	return &FrameStream{stream: stream, bodies: b}
}

// Read implements io.Reader.
func (f *FrameStream) Read(p []byte) (int, error) {
	f.handled.Store(f.emptied)
	f.calls.Add(1)
	n, err := f.stream.Read(p)
	f.calls.Add(1)
	if n < len(p) {
		f.emptied = f.bodies.tick.Load()
	}
	return n, err
}

// AfterReadable calls that method of the stream of f, which must be a Pollable. The wait counts as a Read.
func AfterReadable(f *FrameStream, read func()) {
	f.handled.Store(f.emptied)
	f.calls.Add(1)
	f.stream.(Pollable).AfterReadable(func() {
		f.calls.Add(1)
		read()
	})
}

// Watch says that the stream does name bodies. None of them is dropped as an orphan before End.
func (f *FrameStream) Watch() {
	b := f.bodies
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.watched == nil {
		b.watched = make(map[*FrameStream]bool)
	}
	b.watched[f] = true
}

// End says that the stream is not read any more. It does nothing for a stream that is not watched.
func (f *FrameStream) End() {
	b := f.bodies
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.watched[f] {
		return
	}
	delete(b.watched, f)
	b.suspectUntil = b.tick.Load() + orphanGrace // its last bodies may still be on their way
	if !b.sweeping {
		b.sweeping = true
		time.AfterFunc(orphanTick, b.sweep)
	}
}

// CountTurns says that frames travel on channels, where the data of other channels can delay them for any time.
// turns returns how often the peer has let every channel send. It must not wait. It is nil after the channels end.
func (b *Set) CountTurns(turns func() uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.turns = turns
}

// sweep drops orphans. It runs once a tick while a body may be one.
func (b *Set) sweep() {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := b.tick.Add(1)
	handled := now
	for f := range b.watched {
		calls := f.calls.Load()
		if idle := calls%2 == 1 && calls == f.swept; !idle {
			handled = min(handled, f.handled.Load())
		}
		f.swept = calls
	}
	b.sweeping = now <= b.suspectUntil
	var turns uint64
	if b.turns != nil {
		turns = b.turns()
	}
	for id, body := range b.arrived {
		switch graceEnd := body.tick + orphanGrace; {
		case body.due > 0:
		case b.turns == nil:
			body.due = max(graceEnd, now)
		case now <= graceEnd:
			body.turns = turns
		case turns >= body.turns+orphanTurns:
			body.due = now + 1 // the channel's reader has woken by then
		}
		b.arrived[id] = body
		switch {
		case b.claimed[id] || body.tick > b.suspectUntil:
		case body.due > 0 && body.due <= handled:
			delete(b.arrived, id)
			drop(body.stream)
		default:
			b.sweeping = true
		}
	}
	if b.sweeping {
		time.AfterFunc(orphanTick, b.sweep)
	}
}
