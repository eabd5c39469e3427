package amqp

import (
	"net"
	"sync/atomic"
	"time"
)

// input is the stream that a connection reads. Any byte counts as a heartbeat, and only the time spent in reading
// counts against the client.
type input struct {
	conn     net.Conn      // above TLS
	patience time.Duration // the longest silence; 0 leaves the deadline alone
	ahead    readAhead

	reading  atomic.Bool  // the connection waits for its client
	received atomic.Int64 // bytes so far
}

// Read implements io.Reader.
func (in *input) Read(p []byte) (int, error) {
	if n, err := in.ahead.take(p); n > 0 || err != nil {
		in.received.Add(int64(n))
		return n, err
	}
	if in.patience > 0 {
		if err := in.conn.SetReadDeadline(time.Now().Add(in.patience)); err != nil {
			return 0, err
		}
	}
	in.reading.Store(true)
	n, err := in.conn.Read(p)
	in.reading.Store(false)
	in.received.Add(int64(n))
	return n, err
}

// startHeartbeats sends a heartbeat twice in each interval, and expects input within two intervals.
func (c *connection) startHeartbeats() {
	if c.heartbeat == 0 {
		return
	}
	c.input.patience = 2 * c.heartbeat
	c.scheduleHeartbeat(nil)
}

// scheduleHeartbeat replaces the timer of the previous heartbeat, unless the connection has begun to close.
func (c *connection) scheduleHeartbeat(previous *time.Timer) {
	next := time.AfterFunc(c.heartbeat/2, func() {
		if current := c.timer.Load(); c.ctx.Err() == nil {
			c.out.sendHeartbeat()
			c.scheduleHeartbeat(current)
		}
	})
	if !c.timer.CompareAndSwap(previous, next) {
		next.Stop()
	}
}
