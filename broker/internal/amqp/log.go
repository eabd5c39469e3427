package amqp

import (
	"weida/broker/internal/amqp/frame"
)

// The log has at most closedBurst lines about closed connections at once, and closedPerSecond after that.
const (
	closedPerSecond = 1
	closedBurst     = 20
)

// logClosed logs why the server closes the connection of a client that has logged in. Many libraries hide the reason.
func (s *Server) logClosed(c *connection, e *frame.Error) {
	if s.closedLines.Allow() {
		s.o.Log.Warn("closed an AMQP connection", "who", c.caller.Who.String(), "from", c.remoteAddr(),
			"code", int(e.Code), "why", e.Reason)
	}
}
