package amqp

import (
	"strconv"
	"time"

	"weida/broker/client"
	"weida/broker/internal/access"
	"weida/broker/internal/amqp/frame"
	"weida/broker/internal/amqp/properties"
	"weida/broker/internal/exchange"
	"weida/broker/wire"
	"weida/internal/feature"
)

// wantHeader is the entry of a message's header table that names the evidence for its confirm.
const wantHeader = "x-weida-want"

// publish sends a complete message to its queues. It keeps the arguments until the message has its outcome. raw are the
// encoded properties.
func (ch *channel) publish(m *frame.BasicPublish, raw, body []byte) error {
	if m.Immediate {
		return frame.ConnectionError(frame.NotImplemented,
			"immediate is not supported; to drop a message that no consumer takes, set its expiration")
	}
	p := &publication{ch: ch, method: m, properties: raw, body: body}
	if err := ch.conn.awaitUnanswered(ch.ctx, p.cost()); err != nil {
		return err
	}
	routed, refused, err := ch.route(p)
	if err != nil {
		ch.conn.releaseUnanswered(p.cost())
		_ = ch.awaitPublishes(ch.ctx) // earlier messages get their confirms, unless the channel closes anyway
		return err
	}
	ch.outstanding.add(p)
	if refused != nil {
		p.refuse(refused)
	} else {
		routed.Send(body, p.answer)
	}
	return nil
}

// route returns the message with its queues. A refusal is the outcome of the message, and an error is an exception.
func (ch *channel) route(p *publication) (routed *exchange.Message, refused *wire.Error, _ error) {
	var m client.Message
	if err := ch.describe(&m, p.properties); err != nil {
		return nil, nil, err
	}
	name, key := p.method.Exchange, p.method.RoutingKey
	if name != "" {
		name = ch.conn.prefix + name
		m.Headers = append(m.Headers, wire.Header{Key: wire.HeaderExchange, Value: name})
		if key != "" {
			m.Headers = append(m.Headers, wire.Header{Key: wire.HeaderRoutingKey, Value: key})
		}
	}
	if err := ch.checkVersion(&m); err != nil {
		return nil, nil, err
	}
	if name == "" {
		return ch.routeToQueue(key, &m, len(p.body))
	}
	if !ch.permitted(func(who access.Principal) bool { return who.MayExchange(access.Publish, name) }) {
		return nil, nil, ch.denied("exchange", name)
	}
	routed, refused = ch.conn.sender().ToExchange(ch.ctx, name, key, &m, len(p.body))
	switch {
	case refused == nil || refused.Code != wire.UnknownExchange:
		return routed, refused, nil
	case isStandardExchange(p.method.Exchange): // nothing was bound to it yet
		return nil, &wire.Error{Code: wire.Unroutable}, nil
	}
	return nil, nil, frame.ChannelError(frame.NotFound, "there is no exchange %q", name)
}

// routeToQueue is route for the default exchange.
func (ch *channel) routeToQueue(key string, m *client.Message, size int) (*exchange.Message, *wire.Error, error) {
	if key == "" { // it names no queue, so it needs no permission
		return nil, &wire.Error{Code: wire.Unroutable}, nil
	}
	queue, reply := ch.publishQueue(key)
	if !reply && !ch.permitted(func(who access.Principal) bool { return who.May(access.Publish, queue) }) {
		return nil, nil, ch.denied("queue", queue)
	}
	routed, refused := ch.conn.sender().ToQueue(ch.ctx, queue, m, size)
	return routed, refused, nil
}

// permitted reports whether the client has a permission. That may have been granted just now through another node, so
// this node catches up before it says no.
func (ch *channel) permitted(may func(access.Principal) bool) bool {
	if may(ch.conn.principal()) {
		return true
	}
	ch.conn.server.o.Access.Refresh(ch.ctx)
	return may(ch.conn.principal())
}

func (ch *channel) denied(kind, name string) error {
	return frame.ChannelError(frame.AccessRefused, "client %s has no publish permission for the %s %q",
		ch.conn.user, kind, name)
}

// sender returns what sends the connection's messages. The caller holds turn.
func (c *connection) sender() exchange.Sender {
	if c.routing == (exchange.Sender{}) {
		c.routing = c.server.o.Router.Sender(c.user)
	}
	return c.routing
}

// describe gives m what the encoded properties say.
func (ch *channel) describe(m *client.Message, raw []byte) error {
	p, err := frame.ParseProperties(raw)
	if err != nil {
		return err
	}
	if p.Flags&frame.HasUserID != 0 && p.UserID != ch.conn.user {
		return frame.ChannelError(frame.PreconditionFailed, "the property user-id is %q, but the client logged in as %q",
			p.UserID, ch.conn.user)
	}
	if err := refuseFurtherKeys(p.Headers); err != nil {
		return err
	}
	if m.TTL, err = timeToLive(&p); err != nil {
		return err
	}
	if m.Want, err = wantOf(p.Headers); err != nil {
		return err
	}
	if p.ReplyTo == replyToName {
		if p.ReplyTo, err = ch.replyAddress(p.ReplyTo); err != nil {
			return err
		}
		raw = p.Append(nil)
	}
	m.Headers = properties.Headers(raw, &p)
	return nil
}

// refuseFurtherKeys refuses the headers with which RabbitMQ routes a message by further keys.
func refuseFurtherKeys(headers frame.Table) error {
	for _, name := range []string{"CC", "BCC"} {
		v, _ := headers.Get(name)
		if keys, _ := v.Array(); len(keys) > 0 {
			return frame.ChannelError(frame.PreconditionFailed,
				"routing by the header %s is not supported; publish the message once for each routing key", name)
		}
	}
	return nil
}

// timeToLive returns the property expiration, or 0 if there is none.
func timeToLive(p *frame.Properties) (time.Duration, error) {
	if p.Flags&frame.HasExpiration == 0 {
		return 0, nil
	}
	millis, err := strconv.ParseUint(p.Expiration, 10, 64)
	if err != nil || millis > feature.LongTimeMaxMS {
		return 0, frame.ChannelError(frame.PreconditionFailed,
			"the property expiration is %.40q; it must be a number of milliseconds, from 0 to ten years", p.Expiration)
	}
	return time.Duration(max(millis, 1)) * time.Millisecond, nil // for weida, 0 means no limit
}

// wantOf returns the evidence that a header table asks for. The zero value stands for each queue's durability.
func wantOf(headers frame.Table) (wire.Want, error) {
	v, stated := headers.Get(wantHeader)
	if !stated {
		return wire.Want{}, nil
	}
	text, isText := v.Text()
	if !isText {
		return wire.Want{}, frame.ChannelError(frame.PreconditionFailed,
			"the header %s is %v; it must be a string, such as replicated:3:flushed", wantHeader, v)
	}
	want, err := wire.ParseWant(text[:min(len(text), 40)])
	if err != nil {
		return wire.Want{}, frame.ChannelError(frame.PreconditionFailed, "the header %s is invalid: %v", wantHeader, err)
	}
	return want, nil
}

// checkVersion refuses large properties and a long expiration while a node may run a release without them.
func (ch *channel) checkVersion(m *client.Message) error {
	const othersMax = 2 << 10 // the headers beside the properties
	raw := m.Headers[0].Value
	large := len(raw) > wire.HeaderBytesMax-othersMax && wire.HeadersAreLarge(m.Headers.Append(nil))
	switch s := ch.conn.server; {
	case large && !s.o.AwaitVersion(ch.ctx, feature.LargeHeaders):
		return mismatch("the properties have %d bytes; together with the exchange and the routing key, the limit is %d "+
			"below cluster version %d", len(raw), wire.HeaderBytesMax, feature.LargeHeaders)
	case m.TTL > wire.DurationMax*time.Millisecond && !s.o.AwaitVersion(ch.ctx, feature.LongTimes):
		return mismatch("the property expiration is above 365 days, which needs cluster version %d", feature.LongTimes)
	}
	return nil
}
