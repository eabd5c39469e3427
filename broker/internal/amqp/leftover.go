package amqp

import (
	"errors"
	"io"
	"slices"
	"time"

	"weida/broker/internal/amqp/frame"
	"weida/broker/internal/exchange"
	"weida/internal/host/wait"
)

// A connection can end while a quota or a rate holds it: its client exits, its token expires, or its password changes.
// A publisher without confirms would never learn that the node has not stored what it has received. The connection
// therefore ends as usual, and its goroutine then publishes that input. Quotas, rates and the client's present
// permissions still apply to it.

// errLeftover ends the reading of a connection that has a leftover.
var errLeftover = errors.New("the connection has ended while it was held")

// leftover is the input that an ended connection has not handled. The rest of it is in the connection's frame.Reader.
type leftover struct {
	// One of these may be set, if the end has interrupted a wait.
	message *publication
	frame   *frame.Frame

	channels map[uint16]*publishing // those whose client gets no answers
}

// getsNoAnswers reports whether the channel has neither confirms nor transactions.
func (pub *publishing) getsNoAnswers() bool { return !pub.transacted && !pub.outstanding.hasConfirms() }

// keepInterrupted keeps a frame that has failed because a held connection ends. p is the message that the frame has
// completed, or nil. The caller holds conn.turn.
func (pub *publishing) keepInterrupted(f frame.Frame, p *publication) {
	c := pub.conn
	if !c.holds.everHeld() || !pub.getsNoAnswers() {
		return
	}
	if _, ended := c.caller().Principal(); ended != nil { // watchLogin is about to close the connection
		wait.Within(c.ctx.Done(), time.Second)
	}
	switch {
	case c.ctx.Err() == nil, c.ended:
	case p != nil:
		c.leftover = &leftover{message: p}
	default:
		c.keepFrame(f)
	}
}

// keepFrame makes a frame the first of the leftover.
func (c *connection) keepFrame(f frame.Frame) {
	f.Payload = slices.Clone(f.Payload)
	c.leftover = &leftover{frame: &f}
}

// beginLeftover reports whether a closing connection has input that a hold has kept back. If so, the connection's
// frame.Reader gets no further input. The caller holds turn.
func (c *connection) beginLeftover() bool {
	if c.ctx.Err() == nil || c.ended || (c.leftover == nil && len(c.input.ahead.pieces) == 0) {
		return false
	}
	if c.leftover == nil {
		c.leftover = new(leftover)
	}
	c.input.ahead.err = io.EOF
	c.leftover.channels = make(map[uint16]*publishing)
	for number, ch := range c.channels {
		if ch.ended || !ch.publishing.getsNoAnswers() {
			continue
		}
		c.leftover.channels[number] = &publishing{
			channelLink:  &channelLink{conn: c, ctx: c.server.leftovers, outlet: outlet{number: number}},
			replyAddress: func() (string, error) { return "", errLeftover },
			awaitRoom:    func(*exchange.Message) {},
			partial:      ch.publishing.partial,
		}
		ch.publishing.partial = partialMessage{}
	}
	return true
}

// publishLeftover follows the end of the connection. It returns when the messages have their outcomes.
func (c *connection) publishLeftover() {
	l := c.leftover
	c.loggedIn.Store(new(c.caller().Client()))
	var lost int
	var why error
	note := func(err error) {
		if err != nil {
			lost, why = lost+1, err
		}
	}
	if p := l.message; p != nil {
		c.server.readAheadBytes.Add(p.cost()) // so that the leftovers of a node have a bound
		defer c.server.readAheadBytes.Add(-p.cost())
		p.ch = l.channels[p.ch.number()]
		note(p.ch.publish(p))
	}
	if l.frame != nil {
		note(l.handle(*l.frame))
	}
	for f, err := c.in.Next(); err == nil; f, err = c.in.Next() {
		note(l.handle(f))
	}
	for _, pub := range l.channels {
		pub.dropPartial()
		_ = pub.awaitPublishes(pub.ctx) // a node that stops gives the rest their results
	}
	if lost > 0 {
		c.server.o.Log.Warn("messages that a held AMQP connection had sent before its end are not stored", "client", c.user,
			"from", c.remoteAddr(), "messages", lost, "why", why)
	}
}

// awaitHeldPublishes keeps a node from stopping before it has stored the last messages of a connection that it has held.
func (c *connection) awaitHeldPublishes(channels []*channel) {
	for _, ch := range channels {
		if c.holds.everHeld() && ch.publishing.getsNoAnswers() {
			_ = ch.publishing.awaitPublishes(c.server.leftovers) // a node that stops gives the rest their results
		}
	}
}

// handle handles the frames of publishes, and drops all others. An error means that a message is not stored.
func (l *leftover) handle(f frame.Frame) error {
	pub := l.channels[f.Channel]
	switch {
	case pub == nil:
		return nil
	case f.Type == frame.TypeMethod:
		m, _ := frame.ParseMethod(f.Payload) // a malformed method is no publish
		pub.dropPartial()
		pub.partial.method, _ = m.(*frame.BasicPublish)
		return nil
	case pub.partial.method == nil: // its message has failed
		return nil
	}
	p, err := pub.receiveContent(f)
	if p == nil && err == nil {
		return nil
	}
	defer pub.dropPartial()
	if err != nil {
		return err
	}
	return pub.publish(p)
}
