package amqp

import (
	"errors"
	"io"
	"slices"
	"sync"
	"time"

	"weida/broker/internal/amqp/frame"
	"weida/broker/internal/exchange"
	"weida/broker/internal/quota"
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

	// The leftovers of one client that begin with a message for the same queue are published in turn.
	key            orderKey
	earlier, ended chan struct{} // nil if there is none, and if it has no turn
}

// leftoverOverhead is about what an ended connection takes in memory beside its input.
const leftoverOverhead = 16 << 10

// orderKey names a client and the uid of a queue.
type orderKey struct {
	client string
	queue  uint64
}

// leftoverOrder keeps a client's later connections to this node behind its leftovers. The zero value is ready.
type leftoverOrder struct {
	mu     sync.Mutex
	latest map[orderKey]chan struct{} // guarded by mu; each is closed when its leftover has been sent
}

// join gives a leftover its turn.
func (o *leftoverOrder) join(l *leftover, key orderKey) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.latest == nil {
		o.latest = make(map[orderKey]chan struct{})
	}
	l.key, l.earlier, l.ended = key, o.latest[key], make(chan struct{})
	o.latest[key] = l.ended
}

// leave ends the turn of a leftover, if it has one.
func (o *leftoverOrder) leave(l *leftover) {
	if l.ended == nil {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	close(l.ended)
	if o.latest[l.key] == l.ended {
		delete(o.latest, l.key)
	}
}

// orderKey returns false for a message that waits for no leftover. A worker's does not, because it may make their room.
func (p *publication) orderKey() (key orderKey, ok bool) {
	if p.routed == nil || p.Origin() == quota.FromDelivery {
		return key, false
	}
	for uid := range p.routed.UIDs {
		return orderKey{p.ch.conn.user, uid}, true
	}
	return key, false
}

// earlierLeftover returns a channel that is closed when a message of an open connection may follow its client's
// leftovers. It returns nil if the message may go now.
func (p *publication) earlierLeftover() <-chan struct{} {
	o := &p.ch.conn.server.order
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.latest) == 0 || p.ch.conn.ended {
		return nil
	}
	key, _ := p.orderKey()
	return o.latest[key]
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
	c.input.ahead.shrink()
	if p := c.leftover.message; p != nil {
		if key, ok := p.orderKey(); ok {
			c.server.order.join(c.leftover, key)
		}
	}
	c.leftover.channels = make(map[uint16]*publishing)
	for number, ch := range c.channels {
		if ch.ended || !ch.publishing.getsNoAnswers() {
			continue
		}
		replyTo := ch.requesting.replyTo // its replies are dropped, as those to any requester that has gone
		c.leftover.channels[number] = &publishing{
			channelLink:  &channelLink{conn: c, ctx: c.server.leftovers, outlet: outlet{number: number}},
			replyAddress: func() (string, error) { return replyTo, nil },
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
		if ahead := &c.input.ahead; ahead.node != nil { // so that the leftovers of a node have a bound
			ahead.count(p.cost() + leftoverOverhead)
			defer ahead.count(-p.cost() - leftoverOverhead)
		}
		if l.earlier != nil {
			wait.For(c.server.leftovers, l.earlier)
		}
		p.ch = l.channels[p.ch.number()]
		note(p.ch.publish(p))
	}
	if l.frame != nil {
		note(l.handle(*l.frame))
	}
	for f, err := c.in.Next(); err == nil; f, err = c.in.Next() {
		note(l.handle(f))
	}
	c.server.order.leave(l)
	for _, pub := range l.channels {
		pub.dropPartial()
		_ = pub.awaitPublishes(pub.ctx) // a node that stops gives the rest their results
	}
	if lost > 0 {
		c.server.o.Log.Warn("messages that a held AMQP connection had sent before its end are not stored", "client", c.user,
			"from", c.remoteAddr(), "messages", lost, "why", why)
	}
}

// awaitHeldPublishes keeps a node from stopping before it has stored the last messages of a connection that it has
// held.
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
