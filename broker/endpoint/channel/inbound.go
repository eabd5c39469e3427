package channel

import (
	"errors"
	"io"
	"os"
	"sync"
	"time"

	"github.com/quic-go/quic-go"

	"weida/broker/wire"
)

// WindowMax is the most unread bytes that a channel may have. A window starts at wire.ChannelWindowMin, and doubles
// each time half of it was read, as far as the budget allows.
const WindowMax = 2 << 20

// Receiver handles the first n bytes of data, and must not wait or keep data. Read returns the remaining bytes. If idle
// is false, the receiver has left work to the caller of Read, which then returns ErrResume.
type Receiver func(data []byte) (n int, idle bool)

// ErrResume says that the channel's Receiver has left work that has to wait. The caller does it and reads again.
var ErrResume = errors.New("channel: the receiver has left work")

// inbound is the side of a channel that receives. Its offsets count bytes from the channel's beginning.
type inbound struct {
	changed  sync.Cond // Read may be able to return
	deadline deadline
	unread   buffer
	err      error // what Read returns after unread

	received, limit uint64 // the peer has sent received bytes, and may send limit
	extra           uint64 // the window beyond wire.ChannelWindowMin; taken from the budget
	ended           bool   // the peer has ended or reset its side
	cancelled       bool   // CancelRead was called

	limitRaised bool              // CHANNEL_WINDOW is to be sent
	stop        *wire.ChannelStop // to be sent

	receiver  Receiver
	waiting   bool // Read waits
	receiving bool // receiver runs, so Read must not return
	resume    bool // Read is to return ErrResume
}

// SetReceiver has r called with the data that arrives while Read waits. It runs on the goroutine that reads the stream.
// Read does not return meanwhile, so r may use the state of Read's caller without a lock.
func (c *Channel) SetReceiver(r Receiver) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.in.receiver = r
}

// Read implements Stream.
func (c *Channel) Read(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	in := &c.in
	for in.receiving || in.idle() {
		in.waiting = true
		in.changed.Wait()
	}
	in.waiting = false
	switch {
	case in.resume:
		in.resume = false
		return 0, ErrResume
	case in.deadline.passed():
		return 0, os.ErrDeadlineExceeded
	case in.unread.len() == 0:
		return 0, in.err
	}
	n := copy(p, in.unread.bytes())
	in.unread.drop(n)
	c.renewWindowLocked()
	return n, nil
}

// idle reports whether Read has nothing to return.
func (in *inbound) idle() bool {
	return in.unread.len() == 0 && in.err == nil && !in.resume && !in.deadline.passed()
}

// SetReadDeadline implements Stream.
func (c *Channel) SetReadDeadline(t time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.in.deadline.set(t, &c.in.changed)
	return nil
}

// CancelRead implements Stream.
func (c *Channel) CancelRead(code quic.StreamErrorCode) {
	c.mu.Lock()
	defer c.mu.Unlock()
	in := &c.in
	if in.cancelled {
		return
	}
	in.cancelled = true
	if !in.ended {
		in.stop = &wire.ChannelStop{Channel: c.number, Code: wire.Code(code)}
	}
	in.abort(&quic.StreamError{ErrorCode: code})
	c.mux.o.Windows.Return(in.extra)
	in.extra = 0
	c.scheduleLocked()
}

func (in *inbound) abort(err error) {
	in.unread.drop(in.unread.len())
	in.err = err
	in.changed.Broadcast()
}

// renewWindowLocked raises the peer's limit once half of the window has been read.
func (c *Channel) renewWindowLocked() {
	in := &c.in
	read, window := in.received-uint64(in.unread.len()), wire.ChannelWindowMin+in.extra
	if in.limit-read > window/2 || in.err != nil {
		return
	}
	in.extra = c.mux.o.Windows.exchange(in.extra, min(2*window, WindowMax)-wire.ChannelWindowMin)
	in.limit, in.limitRaised = read+wire.ChannelWindowMin+in.extra, true
	c.scheduleLocked()
}

func (c *Channel) appendInboundLocked(b []byte) []byte {
	switch in := &c.in; {
	case in.stop != nil:
		b = wire.Append(b, in.stop)
		in.stop, in.limitRaised = nil, false
	case in.limitRaised:
		b = wire.Append(b, &wire.ChannelWindow{Channel: c.number, Limit: in.limit})
		in.limitRaised = false
	}
	return b
}

// receiveData handles CHANNEL_DATA. It reports whether anybody reads the data.
func (c *Channel) receiveData(data []byte) (wanted bool, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	in := &c.in
	switch {
	case in.ended:
		return false, violation(wire.TypeChannelData, "channel %d has ended", c.number)
	case uint64(len(data)) > in.limit-in.received:
		return false, violation(wire.TypeChannelData, "channel %d exceeds its window", c.number)
	}
	in.received += uint64(len(data))
	if in.receiver != nil && in.waiting && in.idle() {
		receiver := in.receiver
		in.receiving = true
		c.mu.Unlock()
		n, idle := receiver(data)
		c.mu.Lock()
		in.receiving, in.resume, data = false, !idle, data[n:]
	}
	if len(data) > 0 && in.err == nil {
		in.unread.add(data)
	}
	c.renewWindowLocked()
	if !in.idle() {
		in.changed.Broadcast()
	}
	return !in.cancelled, nil
}

// receiveEnd handles CHANNEL_END, or CHANNEL_RESET if reset is not nil. It reports whether the frame had an effect.
func (c *Channel) receiveEnd(reset *wire.ChannelReset) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	in := &c.in
	if in.ended {
		return false
	}
	in.ended = true
	switch {
	case in.cancelled:
	case reset != nil:
		in.abort(&quic.StreamError{ErrorCode: quic.StreamErrorCode(reset.Code), Remote: true})
	default:
		in.err = io.EOF
		in.changed.Broadcast()
	}
	return true
}
