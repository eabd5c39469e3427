package peer

import (
	"context"
	"time"

	"weida/broker/endpoint"
)

// fencingMax bounds the handshakes with fenced keys that are in progress.
const fencingMax = 8

// whyFenced reads the hello of a node with a fenced key, and returns the reason to refuse it. Recovered stops that node
// for good, so it is not said to one that was added again: this node's list of members may be out of date.
func (l *Links) whyFenced(c *endpoint.Conn) Why {
	defer context.AfterFunc(l.ctx, func() { refuse(c, Stopping) })()
	ctx, cancel := context.WithTimeout(l.ctx, helloTimeout)
	defer cancel()
	s, err := c.AcceptStream(ctx)
	if err != nil {
		return NotMember
	}
	defer s.ReleaseStreamCredit()
	if err := s.SetDeadline(time.Now().Add(helloTimeout)); err != nil {
		return NotMember
	}
	if h, err := readHello(s, false); err != nil || h.cluster != l.o.Cluster || h.from >= l.o.FencedBelow {
		return NotMember
	}
	return Recovered
}
