package amqp

import (
	"golang.org/x/time/rate"

	"weida/broker/wire/amqp/frame"
)

// newClosedLines limits the log lines about closed connections to one a second, after a burst of twenty.
func newClosedLines() *rate.Limiter { return rate.NewLimiter(1, 20) }

// logClosed logs why the server closes the connection of a client that has logged in. Many libraries hide the reason.
func (s *Server) logClosed(c *connection, e *frame.Error) {
	if s.closedLines.Allow() {
		s.o.Log.Warn("closed an AMQP connection", "who", c.caller().Who.String(), "from", c.remoteAddr(),
			"code", int(e.Code), "why", e.Reason)
	}
}
