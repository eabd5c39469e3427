//go:build full

package sessiontest

import (
	"time"

	"weida/broker/control"
)

func (s *session) setRate(client string, perSecond uint64) {
	limits := &control.ClientLimits{MessagesPerSecond: perSecond}
	s.applyClient("set the rate of "+client, client, control.ClientSpec{Limits: limits})
}

// publishUnderRate takes the steps of a round. A new client publishes faster than its rate, and loses nothing.
func (s *session) publishUnderRate() {
	s.round.focus = oneOf(s, s.queues...)
	s.round.busy = true
	if s.oneIn(3) {
		s.setRate(s.renewWhileHeld(&control.ClientLimits{MessagesPerSecond: oneOf[uint64](s, 1, 5)}), 0)
		return
	}
	client := s.newName("slow")
	s.setToken("add "+client, client, "")
	s.setRate(client, oneOf[uint64](s, 1, 5))
	c := s.connectAs(s.random.IntN(nodes), client)
	s.publishHeld(s.openPlainChannel(c))
	switch s.random.IntN(3) {
	case 0:
		s.hangUp(c)
	case 1:
		c.mayEnd = true
		s.setToken("let the token of "+c.name+" expire", client, time.Now().UTC().Format(time.RFC3339Nano))
		s.await("the end of "+c.name, func() bool { return c.ended })
	default:
		s.setRate(client, 0)
		s.disconnect(c)
	}
}

// publishHeld sends bursts that a limit may hold. Large messages go on debt, unless the channel has confirms.
func (s *session) publishHeld(ch *channel) {
	for range oneOf(s, 1, 2, 3) {
		r := s.anyRoute()
		r.large = len(r.queues) == 1 && s.oneIn(4)
		for range oneOf(s, 1, 3, 8) {
			s.publish(ch, r)
		}
	}
	s.runFor(oneOf(s, silence, 1500*time.Millisecond))
}
