package amqp

import (
	"context"
	"sync/atomic"

	"weida/broker/wire/amqp/frame"
	"weida/internal/host/slowlock"
)

// channel is one channel of a connection. It allocates nothing in any queue. It passes each method to one of its parts,
// and serves those that involve several.
type channel struct {
	channelLink
	ended bool // guarded by conn.turn

	publishing publishing
	consuming  consuming
	reading    reading
	requesting requesting
	tags       deliveryTags
	declaring  declaring
	tx         *transaction // guarded by conn.turn; nil before tx.select
}

// channelLink is how the parts of a channel reach the client.
type channelLink struct {
	conn   *connection
	ctx    context.Context // ends when the channel or its connection begins to close
	cancel context.CancelFunc
	outlet outlet
	spared atomic.Bool // the channel closes, and its client is not the cause
	failed func()      // is called under conn.turn, after fail has closed the channel
}

func newChannel(c *connection, number uint16) *channel {
	ch := new(channel)
	link := &ch.channelLink
	*link = channelLink{conn: c, outlet: outlet{number: number}, failed: ch.end}
	link.ctx, link.cancel = context.WithCancel(c.ctx)
	ch.declaring = declaring{channelLink: link}
	ch.tags = deliveryTags{link: link}
	c.opened++
	ch.consuming = consuming{channelLink: link, tags: &ch.tags, serial: c.opened}
	ch.consuming.takenBack = slowlock.OnceValue(ch.consuming.takeBackOwn)
	ch.reading = reading{channelLink: link, tags: &ch.tags}
	ch.requesting = requesting{channelLink: link, tags: &ch.tags}
	ch.publishing = publishing{
		channelLink: link, replyAddress: ch.requesting.replyAddress, awaitRoom: ch.consuming.awaitRoom,
	}
	return ch
}

// number returns the channel's number in its connection.
func (l *channelLink) number() uint16 { return l.outlet.number }

// send queues a method. It may be called from any goroutine and does not block. A closing channel drops the method.
func (l *channelLink) send(m frame.Method) { l.conn.out.send(&l.outlet, m, false) }

// sendContent is send for a method with a message, and reports whether that was queued. A delivery must first wait for
// conn.out.awaitRoom.
func (l *channelLink) sendContent(m content) bool { return l.conn.out.sendContent(&l.outlet, m) }

// reply sends a method's answer, unless the client wants none.
func (l *channelLink) reply(noWait bool, m frame.Method) error {
	if !noWait {
		l.send(m)
	}
	return nil
}

// failAfterInput is connection.failAfterInput for a channel.
func (l *channelLink) failAfterInput(err error) { l.conn.input.afterReadInput(func() { l.fail(err) }) }

// fail closes the channel or its connection, as a *frame.Error says. Any other error closes the connection as an
// internal one, and nil does nothing. It may be called from any goroutine and does not block. Only the first call
// counts.
func (l *channelLink) fail(err error) {
	if err == nil || l.ctx.Err() != nil {
		return
	}
	c, e := l.conn, exceptionOf(err)
	if e.Connection {
		c.fail(e)
		return
	}
	if !e.BlamesClient() { // before the client can answer
		l.spared.Store(true)
	}
	if !c.out.send(&l.outlet, &frame.ChannelClose{ReplyCode: e.Code, ReplyText: e.Error(), Cause: e.Method}, true) {
		return
	}
	c.server.counters.channelErrors.Add(1)
	if e.Code == frame.AccessRefused && !e.Audited {
		method := "channel" // an open consumer has lost its permission
		if e.Method != 0 {
			method = e.Method.String()
		}
		c.server.o.AuditDenial(c.caller(), c.remoteAddr(), method, e.Reason)
	}
	l.cancel()
	go func() { // the client may never answer
		c.turn.Lock()
		defer c.turn.Unlock()
		l.failed()
	}()
}

// awaitEarlier waits for the outcomes of the channel's publishes and settles so far.
func (ch *channel) awaitEarlier(ctx context.Context) error {
	if err := ch.publishing.awaitPublishes(ctx); err != nil {
		return err
	}
	ch.consuming.awaitGetsWithoutAck()
	_ = ch.consuming.awaitSettles(ctx, anySubscription) // AMQP cannot report that a settle has failed
	return nil
}

// end releases what the channel holds. The caller holds conn.turn, and may call it again.
func (ch *channel) end() {
	if ch.ended {
		return
	}
	ch.ended = true
	ch.conn.out.close(&ch.outlet)
	ch.cancel()
	ch.publishing.dropPartial()
	if ch.tx != nil {
		ch.tx.discard()
	}
	ch.requesting.end()
	ch.consuming.endConsuming()
	ch.reading.end()
}

// handleChannel handles a frame on a channel other than 0. It returns an error that closes the connection.
func (c *connection) handleChannel(f frame.Frame) error {
	var m frame.Method
	if f.Type == frame.TypeMethod {
		var err error
		if m, err = frame.ParseMethod(f.Payload); err != nil {
			return err
		}
	}
	ch := c.channels[f.Channel]
	switch m.(type) {
	case *frame.ChannelOpen:
		return causedBy(c.openChannel(f.Channel), m.ID())
	case *frame.ChannelClose:
		c.closeChannel(f.Channel)
		return nil
	case *frame.ChannelCloseOk: // the channel is gone if both sides closed it at the same time
		if ch != nil && c.out.isClosed(&ch.outlet) {
			c.removeChannel(ch)
		}
		return nil
	}
	switch {
	case ch == nil:
		return frame.ConnectionError(frame.ChannelErrorCode, "channel %d is not open", f.Channel)
	case ch.ctx.Err() != nil: // the client has not seen channel.close yet
	case m == nil:
		ch.fail(causedBy(ch.receiveContent(f), (*frame.BasicPublish).ID(nil)))
	default:
		ch.fail(causedBy(ch.dispatch(m), m.ID()))
		ch.consuming.endSettled()
	}
	return nil
}

func (c *connection) openChannel(number uint16) error {
	switch {
	case c.channels[number] != nil:
		return frame.ConnectionError(frame.ChannelErrorCode, "channel %d is open already", number)
	case number > c.channelMax:
		return limitError("channel %d is above the connection's limit of %d", number, c.channelMax)
	case c.account.channels.Load() >= ClientChannelsMax:
		return limitError("the client has %d channels on this node, which is its limit", ClientChannelsMax)
	}
	c.account.channels.Add(1)
	ch := newChannel(c, number)
	c.mu.Lock()
	c.channels[number] = ch
	c.mu.Unlock()
	ch.send(&frame.ChannelOpenOk{})
	return nil
}

// closeChannel answers the client's channel.close. The channel is gone if the client has just answered the server's.
func (c *connection) closeChannel(number uint16) {
	if ch := c.channels[number]; ch != nil {
		if ch.ctx.Err() == nil {
			ch.fail(ch.awaitEarlier(ch.ctx))
		}
		leaving := ch.consuming.settledConsumers()
		c.removeChannel(ch)
		c.consumersLeft(leaving)
	}
	c.out.send(&outlet{number: number}, &frame.ChannelCloseOk{}, true)
}

func (c *connection) removeChannel(ch *channel) {
	ch.end()
	c.mu.Lock()
	delete(c.channels, ch.number())
	c.mu.Unlock()
	c.account.channels.Add(-1)
}
