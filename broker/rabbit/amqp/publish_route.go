package amqp

import (
	"cmp"
	"context"
	"errors"
	"strconv"
	"time"

	"weida/broker/access"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/rabbit/declare"
	"weida/broker/session/exchange"
	"weida/broker/wire"
	"weida/broker/wire/amqp/frame"
	"weida/broker/wire/amqp/properties"
	"weida/broker/wire/routing"
	"weida/internal/host/wait"
)

// This file finds the queues of a published message, and checks the publisher's permissions.

// rerouteInterval is the time between two attempts to route a message while the control leader does not answer.
const rerouteInterval = 100 * time.Millisecond

var unroutable = &wire.Error{Code: wire.Unroutable}

// route gives a message its queues, or the refusal that is its outcome. An error is an exception.
func (pub *publishing) route(p *publication) error {
	err := pub.findQueues(p)
	if err == nil && p.refused == nil && p.method.Mandatory {
		p.refused = p.routed.RequireRoute()
	}
	return err
}

// findQueues is route for a message that is not mandatory.
func (pub *publishing) findQueues(p *publication) error {
	m, further, err := pub.describe(p.properties)
	if err != nil {
		return cmp.Or(pub.checkExchange(p.method.Exchange), err) // RabbitMQ checks in this order
	}
	name, keys := p.method.Exchange, exchange.Keys{First: p.method.RoutingKey, Further: further}
	if name != "" {
		name = pub.conn.prefix + name
		m.Headers = append(m.Headers, wire.Header{Key: wire.HeaderExchange, Value: name})
	}
	if name == "" && further != nil { // the queue's name then does not tell the routing key
		m.Headers = append(m.Headers, wire.Header{Key: wire.HeaderExchange, Value: pub.conn.prefix + control.DefaultExchange})
	}
	if keys.First != "" && (name != "" || further != nil) {
		m.Headers = append(m.Headers, wire.Header{Key: wire.HeaderRoutingKey, Value: keys.First})
	}
	if further != nil {
		m.Headers = append(m.Headers, wire.Header{Key: routing.HeaderFurtherKeys, Value: routing.JoinKeys(further)})
	}
	if name == "" {
		return pub.routeToQueues(p, keys, &m)
	}
	if !pub.permitted(func(who access.Principal) bool { return who.MayExchange(access.Publish, name) }) {
		return pub.denied("exchange", name)
	}
	switch p.routed, p.refused = pub.conn.sender().ToExchange(pub.ctx, name, keys, &m, len(p.body)); {
	case p.refused == nil:
	case p.refused.Code == wire.NotAllowed:
		return internalExchange(name)
	case p.refused.Code == wire.OutOfRange:
		return mismatch("%s", p.refused.Detail)
	case p.refused.Code != wire.UnknownExchange:
	case declare.IsStandardExchange(p.method.Exchange): // nothing was bound to it yet
		p.refused = unroutable
	default:
		return noExchange(name)
	}
	return nil
}

// lacksControlLeader reports whether route has refused a message for a name that this node could not ask for.
func (p *publication) lacksControlLeader() bool {
	return p.refused != nil && p.refused.Code == wire.NoQuorum
}

// awaitControlLeader holds the connection and routes a message again, because a refusal would close the connection. The
// refusal stands if the wait would do harm, or takes as long as a queue may be unavailable.
//
// This is for a message without confirms or a transaction. The wait would do harm once lookAhead bytes of input follow
// the message.
func (pub *publishing) awaitControlLeader(p *publication) error {
	began := time.Now()
	_, err := pub.awaitLimit(limit{
		borrow: func(int64) bool { return true },
		await: func(ctx context.Context) (bool, error) {
			if !wait.Sleep(ctx, rerouteInterval) {
				return false, nil
			}
			err := pub.route(p)
			return !p.lacksControlLeader() || time.Since(began) > exchange.SenderPatience, err
		},
	})
	return err
}

// checkExchange returns the exception for an exchange that takes no message from the client, or nil.
func (pub *publishing) checkExchange(local string) error {
	name := pub.conn.prefix + local
	if local == "" || declare.IsStandardExchange(local) {
		return nil
	}
	if !pub.permitted(func(who access.Principal) bool { return who.MayExchange(access.Publish, name) }) {
		return pub.denied("exchange", name)
	}
	switch e, found, err := pub.conn.server.declarer.FindExchange(pub.ctx, name); {
	case !found && err == nil:
		return noExchange(name)
	case e.Spec.Internal:
		return internalExchange(name)
	}
	return nil
}

func noExchange(name string) error {
	return frame.ChannelError(frame.NotFound, "there is no exchange %q", name)
}

func internalExchange(name string) error {
	return frame.ChannelError(frame.AccessRefused, "cannot publish to internal exchange %q", name)
}

// routeToQueues is route for the default exchange.
func (pub *publishing) routeToQueues(p *publication, keys exchange.Keys, m *client.Message) error {
	queues := make([]string, 0, 1)
	for _, key := range append([]string{keys.First}, keys.Further...) {
		queue, err := pub.queueOfKey(key, m, p)
		if errors.Is(err, errRequesterFull) {
			p.routed, p.refused = nil, errRequesterFull
			return nil
		}
		if err != nil {
			return err
		}
		if queue != "" {
			queues = append(queues, queue)
		}
	}
	switch sender := pub.conn.sender(); len(queues) {
	case 0:
		p.routed, p.refused = nil, unroutable
	case 1:
		p.routed, p.refused = sender.ToQueue(pub.ctx, queues[0], m, len(p.body))
	default:
		p.routed, p.refused = sender.ToQueues(pub.ctx, queues, m, len(p.body))
	}
	return nil
}

// queueOfKey returns the queue that a routing key names in the default exchange, or "" if it names none. A reply
// address needs no permission, and adds its requester to the message's headers.
func (pub *publishing) queueOfKey(key string, m *client.Message, p *publication) (string, error) {
	to, isAddress := parseReplyAddress(key)
	switch queue := pub.conn.prefix + key; {
	case key == "":
		return "", nil
	case isAddress:
	case pub.permitted(func(who access.Principal) bool { return who.May(access.Publish, queue) }):
		return queue, nil
	default:
		return "", pub.denied("queue", queue)
	}
	if to.requester == 0 {
		return "", nil
	}
	requesters := strconv.FormatUint(to.requester, 10)
	if others := m.Headers.Get(properties.HeaderRequester); others != "" {
		requesters = others + " " + requesters
	}
	m.Headers = m.Headers.With(properties.HeaderRequester, requesters)
	admitted, err := pub.conn.server.admitReply(pub.ctx, to, len(p.body), p.method.Mandatory)
	// A failed commit returns the request to its queue. Its responder would repeat it, and serve no other requester.
	if admitted = admitted || pub.transacted && errors.Is(err, errRequesterFull); !admitted {
		return "", err
	}
	return to.queue, nil
}

// furtherKeys returns the routing keys in the headers CC and BCC. As in RabbitMQ, only strings count.
func furtherKeys(headers frame.Table) (keys []string, _ error) {
	for _, name := range [...]string{"CC", "BCC"} {
		v, stated := headers.Get(name)
		items, isArray := v.Array()
		if stated && !isArray {
			return nil, mismatch("the header %s is %.40v; it must be an array of routing keys", name, v)
		}
		for _, item := range items {
			if key, _ := item.Text(); item.Kind() == frame.KindString && len(key) <= routing.KeyMax {
				keys = append(keys, key)
			}
		}
	}
	if len(keys) > routing.FurtherKeysMax {
		return nil, mismatch("the headers CC and BCC have %d keys; the limit is %d", len(keys), routing.FurtherKeysMax)
	}
	return keys, nil
}

// withoutBlindKeys returns encoded properties without the header BCC.
func withoutBlindKeys(raw []byte) []byte {
	p, _ := frame.ParseProperties(raw) // routing has parsed them before
	if _, blind := p.Headers.Get("BCC"); !blind {
		return raw
	}
	p.Headers = p.Headers.Without("BCC")
	return p.Append(nil)
}

// permitted reports whether the client has a permission. That may have been granted just now through another node, so
// this node catches up before it says no.
func (pub *publishing) permitted(may func(access.Principal) bool) bool {
	if may(pub.conn.principal()) {
		return true
	}
	pub.conn.server.o.Access.Refresh(pub.ctx)
	return may(pub.conn.principal())
}

func (pub *publishing) denied(kind, name string) error {
	return frame.ChannelError(frame.AccessRefused, "client %s has no publish permission for the %s %q",
		pub.conn.user, kind, name)
}

// sender returns what sends the connection's messages. The caller holds turn.
func (c *connection) sender() exchange.Sender {
	if c.routing == (exchange.Sender{}) {
		c.routing = c.server.o.Router.Sender(c.user)
	}
	return c.routing
}
