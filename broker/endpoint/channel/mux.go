package channel

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"runtime"
	"slices"
	"sync"
	"time"

	"weida/broker/wire"
	"weida/internal/host/wait"
)

const (
	// writeMax is the size in bytes at which the writer stops gathering frames into one write.
	writeMax = 64 << 10
	// wakesAtOnce is how many channels of a failed stream are woken before other goroutines get a turn. Waking 100,000
	// would delay the node's heartbeats until all of them have run.
	wakesAtOnce = 32
	// drainTimeout is how long the peer may take to end the stream after a write to it failed.
	drainTimeout = 5 * time.Second
)

// errEnded is what a channel reports if its stream ends first. It is not io.EOF, which ends a channel cleanly.
var errEnded = errors.New("the stream that carries the channel has ended")

// Options configure a Mux. A node sets all of them, and a client only Windows.
type Options struct {
	// Windows bounds, in bytes, what the windows of the channels hold beyond wire.ChannelWindowMin each.
	Windows *Budget
	// Channels is how many channels the client may have open.
	Channels uint64
	// Serve is called on a new goroutine for each channel that the client opens. The channel ends when it returns.
	Serve func(*Channel)
	// Noop is called for each frame that has little or no effect. It may pause the reading of the stream.
	Noop func()
}

// Mux is one end of a stream that carries channels.
type Mux struct {
	o       Options
	stream  Stream
	wakeup  chan struct{}    // signals that the writer has work
	data    wire.ChannelData // used only by the writer; reused for encoding
	turns   turnCounter
	serving sync.WaitGroup // calls of Options.Serve

	mu       sync.Mutex
	raised   sync.Cond           // on mu: limit rose, or err was set
	channels map[uint64]*Channel // guarded by mu; by number
	ready    []*Channel          // guarded by mu; those that may have frames to send, each at most once
	highest  uint64              // guarded by mu; the last channel that was opened
	limit    uint64              // guarded by mu; of the last CHANNEL_LIMIT
	capacity uint64              // guarded by mu; of the first CHANNEL_LIMIT
	draining bool                // guarded by mu
	err      error               // guarded by mu; why the stream ended
}

// New returns a Mux that does nothing before Run.
func New(stream Stream, o Options) *Mux {
	m := &Mux{o: o, stream: stream, wakeup: make(chan struct{}, 1), channels: make(map[uint64]*Channel)}
	m.raised.L = &m.mu
	return m
}

func (m *Mux) isNode() bool { return m.o.Serve != nil }

// Run serves the stream, which r reads, until it ends. A node has read OPEN_CHANNELS already, and a client's Run sends
// it. The error is a *wire.FormatError if the peer violated the protocol. When Run returns, every call of
// Options.Serve has returned.
func (m *Mux) Run(r *wire.Reader) error {
	var writer sync.WaitGroup
	writer.Go(m.write)
	err := m.read(r)
	m.fail(err)
	if m.isNode() {
		_ = m.stream.SetWriteDeadline(time.Now().Add(drainTimeout)) // fails only if the stream has ended
	} else {
		m.stream.CancelRead(0)
		m.stream.CancelWrite(0)
	}
	writer.Wait()
	m.serving.Wait()
	return err
}

// Drain makes a node end the stream once it has no channels.
func (m *Mux) Drain() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.draining = true
	m.wake()
}

// Open opens a client's next channel. It waits while the node allows no more.
func (m *Mux) Open(ctx context.Context) (*Channel, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.waitLocked(ctx, func() bool { return m.highest < m.limit }); err != nil {
		return nil, err
	}
	c := m.addLocked()
	c.announce, c.scheduled = true, true
	m.ready = append(m.ready, c) // under mu, so that the channels are announced in order
	m.wake()
	return c, nil
}

// Capacity returns how many channels the node lets the client have open. It waits for the node's first frame.
func (m *Mux) Capacity(ctx context.Context) (uint64, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	err := m.waitLocked(ctx, func() bool { return m.capacity > 0 })
	return m.capacity, err
}

// waitLocked waits until ready returns true. It fails if the stream has ended, or if ctx ends first.
func (m *Mux) waitLocked(ctx context.Context, ready func() bool) error {
	if m.err != nil || ready() {
		return m.err
	}
	defer context.AfterFunc(ctx, func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.raised.Broadcast()
	})()
	for m.err == nil && !ready() {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		m.raised.Wait()
	}
	return m.err
}

func (m *Mux) addLocked() *Channel {
	m.highest++
	c := newChannel(m, m.highest)
	m.channels[c.number] = c
	return c
}

func (m *Mux) remove(c *Channel) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.channels, c.number)
	m.wake() // a node raises the limit, or ends a stream that it drains
}

func (m *Mux) schedule(c *Channel) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.ready = append(m.ready, c); len(m.ready) == 1 {
		m.wake()
	}
}

func (m *Mux) wake() {
	wait.Notify(m.wakeup)
}

// fail ends the writer and every channel.
func (m *Mux) fail(err error) {
	m.mu.Lock()
	m.err = err
	open := slices.Collect(maps.Values(m.channels))
	m.raised.Broadcast()
	m.wake()
	m.mu.Unlock()
	for i, c := range open {
		c.fail(err)
		if i%wakesAtOnce == wakesAtOnce-1 {
			runtime.Gosched()
		}
	}
}

// write gathers the frames of all channels into few writes. The channels take turns.
func (m *Mux) write() {
	var b []byte
	var turn []*Channel
	if !m.isNode() {
		b = wire.Append(b, &wire.OpenChannels{})
	}
	var more bool
	for ; ; <-m.wakeup {
		// The scheduler runs a woken goroutine next. Without this, each of several ready goroutines would get a write,
		// and a packet, of its own.
		runtime.Gosched()
		if b, turn, more = m.nextTurn(b, turn); !more {
			return
		}
		for i, c := range turn {
			turn[i] = nil
			if b = c.appendFrames(b); len(b) >= writeMax {
				if !m.send(b) {
					return
				}
				b = b[:0]
			}
		}
		if len(b) > 0 && !m.send(b) {
			return
		}
		b = b[:0]
	}
}

// nextTurn takes the channels that may have frames to send, and appends CHANNEL_LIMIT if a node can raise it. It
// returns false if the writer must stop. The memory of spare is reused.
func (m *Mux) nextTurn(b []byte, spare []*Channel) (_ []byte, turn []*Channel, more bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.err != nil {
		return b, nil, false
	}
	if m.draining && len(m.channels) == 0 {
		_ = m.stream.Close() // fails only if the stream has ended already
		m.stream.CancelRead(0)
		return b, nil, false
	}
	if limit := m.highest - uint64(len(m.channels)) + m.o.Channels; m.isNode() && limit > m.limit {
		m.limit = limit
		b = wire.Append(b, &wire.ChannelLimit{Limit: limit})
	}
	turn, m.ready = m.ready, spare[:0]
	return b, turn, true
}

// send writes b. If that fails, the reader goes on for drainTimeout, because the peer's last frames may be unread.
func (m *Mux) send(b []byte) bool {
	_, err := m.stream.Write(b)
	if err == nil {
		return true
	}
	m.stream.CancelWrite(0) // the stream may end inside a frame
	if err := m.stream.SetReadDeadline(time.Now().Add(drainTimeout)); err != nil {
		m.stream.CancelRead(0)
	}
	return false
}

// read hands each frame to its channel until the stream ends, and returns the reason.
func (m *Mux) read(r *wire.Reader) error {
	for {
		f, err := m.next(r)
		if errors.Is(err, io.EOF) {
			return errEnded
		}
		if err != nil {
			return err
		}
		effect, err := m.handle(f)
		if err != nil {
			return err
		}
		if !effect && m.isNode() {
			m.o.Noop()
		}
	}
}

// next returns the next frame, and records a wait for its first byte.
func (m *Mux) next(r *wire.Reader) (wire.Frame, error) {
	if r.Empty() {
		if err := m.turns.wait(r.Fill); err != nil {
			return nil, err
		}
	}
	return r.Next()
}

// handle handles one frame, and reports whether it had an effect. A frame for a finished channel has none.
func (m *Mux) handle(f wire.Frame) (effect bool, err error) {
	var c *Channel
	switch f := f.(type) {
	case *wire.ChannelData:
		if c, err = m.find(f, f.Channel); c != nil {
			m.turns.data(c, len(f.Data))
			progress := c.framing.advance(f.Data) || len(f.Data) >= pieceMin
			effect, err = c.receiveData(f.Data)
			effect = effect && progress
		}
	case *wire.ChannelWindow:
		c, err = m.find(f, f.Channel)
		effect = c != nil && c.receiveWindow(f.Limit)
	case *wire.ChannelEnd:
		c, err = m.find(f, f.Channel)
		effect = c != nil && c.receiveEnd(nil)
	case *wire.ChannelReset:
		c, err = m.find(f, f.Channel)
		effect = c != nil && c.receiveEnd(f)
	case *wire.ChannelStop:
		c, err = m.find(f, f.Channel)
		effect = c != nil && c.receiveStop(f.Code)
	case *wire.ChannelOpen:
		return true, m.accept(f)
	case *wire.ChannelLimit:
		return true, m.raise(f)
	default:
		err = violation(f.Type(), "it is outside a channel")
	}
	return effect, err
}

// find returns the channel that f names, or nil if it is finished.
func (m *Mux) find(f wire.Frame, number uint64) (*Channel, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if number > m.highest {
		return nil, violation(f.Type(), "channel %d was not opened", number)
	}
	return m.channels[number], nil
}

// accept starts to serve a channel that the client has opened.
func (m *Mux) accept(f *wire.ChannelOpen) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case !m.isNode():
		return violation(f.Type(), "only a client sends it")
	case f.Channel != m.highest+1:
		return violation(f.Type(), "channel %d follows channel %d", f.Channel, m.highest)
	case f.Channel > m.limit:
		return violation(f.Type(), "channel %d is above the limit, %d", f.Channel, m.limit)
	}
	c := m.addLocked()
	c.served = true
	m.serving.Go(func() {
		defer c.release()
		m.o.Serve(c)
	})
	return nil
}

// raise lets a client open more channels.
func (m *Mux) raise(f *wire.ChannelLimit) error {
	if m.isNode() {
		return violation(f.Type(), "only a node sends it")
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.limit = max(m.limit, f.Limit)
	if m.capacity == 0 {
		m.capacity = f.Limit
	}
	m.raised.Broadcast()
	return nil
}

func violation(t wire.Type, format string, args ...any) error {
	return &wire.FormatError{Frame: t.String(), Cause: fmt.Sprintf(format, args...)}
}
