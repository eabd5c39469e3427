package amqp

import "time"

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
