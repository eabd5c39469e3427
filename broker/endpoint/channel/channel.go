package channel

import (
	"bytes"
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/quic-go/quic-go"

	"weida/broker/wire"
)

// Stream is a *quic.Stream or a *Channel.
type Stream interface {
	io.ReadWriteCloser
	CancelRead(quic.StreamErrorCode)
	CancelWrite(quic.StreamErrorCode)
	SetDeadline(time.Time) error
	SetReadDeadline(time.Time) error
	SetWriteDeadline(time.Time) error
	// Context ends when nothing more can be written.
	Context() context.Context
}

// Direct is a stream that passes frames without a goroutine of its own: a *Channel, or a stream in memory.
type Direct interface {
	SetReceiver(Receiver)
	TryAppend(frames func([]byte) []byte) bool
}

// Channel is one channel of a Mux. It behaves like a *quic.Stream, and reports a reset or a stop as a
// *quic.StreamError. One goroutine at a time may read, and one may write. It is finished once CancelRead and one of
// Close and CancelWrite have been called.
type Channel struct {
	mux    *Mux
	number uint64
	ctx    context.Context
	cancel context.CancelFunc

	// Only the goroutine that reads the stream uses these fields.
	framing  framing
	dataTurn uint64 // the peer's turn, from 1, in which the last CHANNEL_DATA arrived

	mu        sync.Mutex // is taken before Mux.mu
	in        inbound    // guarded by mu
	out       outbound   // guarded by mu
	announce  bool       // guarded by mu; CHANNEL_OPEN is still to be sent
	served    bool       // guarded by mu; the node's handler has not returned
	scheduled bool       // guarded by mu; the channel is in the writer's list, or is finished
}

func newChannel(m *Mux, number uint64) *Channel {
	c := &Channel{mux: m, number: number}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	c.in.changed.L, c.out.changed.L = &c.mu, &c.mu
	c.in.limit, c.out.limit = wire.ChannelWindowMin, wire.ChannelWindowMin
	return c
}

// Context implements Stream.
func (c *Channel) Context() context.Context { return c.ctx }

// SetDeadline implements Stream.
func (c *Channel) SetDeadline(t time.Time) error {
	return errors.Join(c.SetReadDeadline(t), c.SetWriteDeadline(t))
}

// scheduleLocked makes the writer call appendFrames.
func (c *Channel) scheduleLocked() {
	if !c.scheduled {
		c.scheduled = true
		c.mux.schedule(c)
	}
}

// appendFrames appends the frames that the channel has to send, with at most one CHANNEL_DATA. A finished channel
// leaves its Mux.
func (c *Channel) appendFrames(b []byte) []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.announce {
		c.announce = false
		b = wire.Append(b, &wire.ChannelOpen{Channel: c.number})
	}
	b = c.appendInboundLocked(c.appendOutboundLocked(b))
	if c.in.cancelled && c.out.over && !c.served {
		c.in.deadline.stop()
		c.out.deadline.stop()
		c.mux.remove(c)
		return b
	}
	c.scheduled = false
	if c.out.sendable() > 0 {
		c.scheduleLocked() // after the other channels
	}
	return b
}

// release finishes a channel whose handler has returned.
func (c *Channel) release() {
	_ = c.Close() // fails only if that side has ended already
	c.CancelRead(0)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.served = false
	c.scheduleLocked()
}

// fail ends the channel because its stream has ended. What has arrived can still be read.
func (c *Channel) fail(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.in.err == nil {
		c.in.err = err
	}
	c.in.changed.Broadcast()
	c.abortWriteLocked(err)
}

// deadline limits the waits on one condition variable, whose lock guards it. The zero value is no deadline.
type deadline struct {
	at    time.Time
	timer *time.Timer
}

func (d *deadline) set(at time.Time, waiters *sync.Cond) {
	d.stop()
	if d.at = at; at.IsZero() {
		return
	}
	d.timer = time.AfterFunc(time.Until(at), func() {
		waiters.L.Lock()
		defer waiters.L.Unlock()
		waiters.Broadcast()
	})
}

func (d *deadline) stop() {
	if d.timer != nil {
		d.timer.Stop()
		d.timer = nil
	}
}

func (d *deadline) passed() bool { return !d.at.IsZero() && !time.Now().Before(d.at) }

// buffer is a queue of bytes that holds no memory while it is empty.
type buffer struct{ b *bytes.Buffer }

var buffers = sync.Pool{New: func() any { return new(bytes.Buffer) }}

// pooledMax is the capacity in bytes above which a buffer is not reused, so that a few bytes cannot hold much memory.
const pooledMax = 4 * wire.ChannelWindowMin

func (q *buffer) len() int {
	if q.b == nil {
		return 0
	}
	return q.b.Len()
}

// bytes returns the content, which is valid until the next change. The buffer must not be empty.
func (q *buffer) bytes() []byte { return q.b.Bytes() }

// spare returns an empty slice after the content. What is appended to it and then passed to add is not copied again.
func (q *buffer) spare() []byte {
	if q.b == nil {
		q.b = buffers.Get().(*bytes.Buffer)
	}
	return q.b.AvailableBuffer()
}

func (q *buffer) add(p []byte) {
	q.spare()
	q.b.Write(p)
	q.drop(0)
}

// drop removes the first n bytes.
func (q *buffer) drop(n int) {
	if q.b == nil {
		return
	}
	if q.b.Next(n); q.b.Len() > 0 {
		return
	}
	if q.b.Reset(); q.b.Cap() <= pooledMax {
		buffers.Put(q.b)
	}
	q.b = nil
}
