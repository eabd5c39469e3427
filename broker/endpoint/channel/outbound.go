package channel

import (
	"errors"
	"os"
	"sync"
	"time"

	"github.com/quic-go/quic-go"

	"weida/broker/wire"
)

// unsentMax is how many bytes of a channel may wait for the writer. One TryAppend may exceed it.
const unsentMax = wire.ChannelDataMax

var errClosed = errors.New("channel: write after Close")

// outbound is the side of a channel that sends. Its offsets count bytes from the channel's beginning.
type outbound struct {
	changed  sync.Cond // Write may be able to go on
	deadline deadline
	unsent   buffer
	err      error // why nothing more can be written

	sent, limit uint64 // the writer has taken sent bytes, and the peer allows limit
	writing     bool   // a Write has not returned, so unsent may end inside a frame

	last wire.Frame // CHANNEL_END or CHANNEL_RESET, to be sent after unsent
	over bool       // nothing more will be sent
}

// sendable returns how many bytes the next CHANNEL_DATA can have.
func (out *outbound) sendable() int {
	return int(min(uint64(out.unsent.len()), out.limit-out.sent, wire.ChannelDataMax))
}

// space returns how many more bytes may wait for the writer. It may be negative.
func (out *outbound) space() int { return int(min(out.limit-out.sent, unsentMax)) - out.unsent.len() }

// Write implements Stream. It waits while the peer's window is full or unsentMax bytes wait for the writer.
func (c *Channel) Write(p []byte) (n int, _ error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	out := &c.out
	out.writing = true
	defer func() { out.writing = false }()
	for {
		switch {
		case out.err != nil:
			return n, out.err
		case out.deadline.passed():
			return n, os.ErrDeadlineExceeded
		}
		if piece := min(len(p)-n, out.space()); piece > 0 {
			out.unsent.add(p[n : n+piece])
			n += piece
			c.scheduleLocked()
		}
		if n == len(p) {
			return n, nil
		}
		out.changed.Wait()
	}
}

// TryAppend is Write without waiting. If a Write could begin at once, it calls frames, sends the whole frames that it
// appends, and returns true. It may be called during a Write. frames must not call the channel.
func (c *Channel) TryAppend(frames func([]byte) []byte) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	out := &c.out
	if out.writing || out.err != nil || out.space() <= 0 || out.deadline.passed() {
		return false
	}
	if out.unsent.add(frames(out.unsent.spare())); out.unsent.len() > 0 {
		c.scheduleLocked()
	}
	return true
}

// SetWriteDeadline implements Stream.
func (c *Channel) SetWriteDeadline(t time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.out.deadline.set(t, &c.out.changed)
	return nil
}

// Close ends the side that sends, after what was written. It fails if that side was aborted.
func (c *Channel) Close() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	out := &c.out
	switch {
	case errors.Is(out.err, errClosed):
		return nil
	case out.err != nil:
		return out.err
	}
	out.err, out.last = errClosed, &wire.ChannelEnd{Channel: c.number}
	out.changed.Broadcast()
	c.cancel()
	c.scheduleLocked()
	return nil
}

// CancelWrite implements Stream.
func (c *Channel) CancelWrite(code quic.StreamErrorCode) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.abortWriteLocked(&quic.StreamError{ErrorCode: code}) {
		c.out.last = &wire.ChannelReset{Channel: c.number, Code: wire.Code(code)}
	}
}

// abortWriteLocked discards what is not sent. It returns false if the side that sends was over already.
func (c *Channel) abortWriteLocked(err error) bool {
	out := &c.out
	if out.over {
		return false
	}
	out.unsent.drop(out.unsent.len())
	out.err, out.last, out.over = err, nil, true
	out.changed.Broadcast()
	c.cancel()
	c.scheduleLocked()
	return true
}

func (c *Channel) appendOutboundLocked(b []byte) []byte {
	out := &c.out
	if n := out.sendable(); n > 0 {
		f := &c.mux.data
		f.Channel, f.Data = c.number, out.unsent.bytes()[:n]
		b = wire.Append(b, f)
		f.Data = nil
		out.unsent.drop(n)
		out.sent += uint64(n)
		out.changed.Broadcast()
	}
	if out.last != nil && out.unsent.len() == 0 {
		b = wire.Append(b, out.last)
		out.last, out.over = nil, true
	}
	return b
}

// receiveWindow handles CHANNEL_WINDOW. It reports whether the limit rose by a useful amount.
func (c *Channel) receiveWindow(limit uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	out := &c.out
	if limit <= out.limit {
		return false
	}
	useful := limit-out.limit >= wire.ChannelWindowMin/4 && out.limit-out.sent <= WindowMax
	out.limit = limit
	out.changed.Broadcast()
	if out.unsent.len() > 0 {
		c.scheduleLocked()
	}
	return useful
}

// receiveStop handles CHANNEL_STOP. It reports whether the frame had an effect.
func (c *Channel) receiveStop(code wire.Code) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.abortWriteLocked(&quic.StreamError{ErrorCode: quic.StreamErrorCode(code), Remote: true})
}
