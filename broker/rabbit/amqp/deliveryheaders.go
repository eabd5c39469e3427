package amqp

import (
	"slices"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/broker/wire/amqp/frame"
	"weida/broker/wire/amqp/properties"
	"weida/broker/wire/deaths"
	"weida/broker/wire/routing"
)

// This file has what a consumer learns of a message's way: its exchange and routing key, its deaths and its attempts.

// envelopeOf returns a delivery's envelope without its tag. list has the message's deaths.
func (c *connection) envelopeOf(d *client.Delivery, list []deaths.Death) envelope {
	exchange, key := d.Headers.Get(wire.HeaderExchange), d.Headers.Get(wire.HeaderRoutingKey)
	// A dead-letter exchange replaces these headers. A dead-letter queue does not, and stands for the default exchange.
	if len(list) > 0 && keptRoute(d.Headers, &list[0]) && list[0].Queue != d.Queue &&
		!c.deadLettersTo(list[0].Queue, exchange) {
		exchange = ""
	}
	if len(list) > 0 && key == list[0].Queue { // the spec of that queue does not name its virtual host
		key = c.localName(key)
	}
	e := envelope{redelivered: d.Redelivered()}
	e.exchange, e.key = c.routeOf(exchange, key, d.Queue)
	return e
}

// keptRoute reports whether a dead letter may still have the exchange and the routing key from before its move.
func keptRoute(h wire.Headers, last *deaths.Death) bool {
	exchange, key := last.LastRoute()
	if exchange != last.Exchange || key != last.RoutingKey {
		// Only a move of cluster version 8 records a second route, and it replaces the route of every AMQP message.
		if _, amqp := h.Lookup(wire.HeaderAMQPProperties); amqp {
			return false
		}
	}
	return exchange == h.Get(wire.HeaderExchange) && key == h.Get(wire.HeaderRoutingKey)
}

// deadLettersTo reports whether an exchange is the dead-letter exchange of a queue.
func (c *connection) deadLettersTo(queue, exchange string) (does bool) {
	if exchange != "" {
		c.server.declarer.Read(func(state *control.State) {
			q, _ := state.Queue(queue)
			does = q.Spec.Delivery.DeadLetterExchange == exchange
		})
	}
	return does
}

// routeOf returns the exchange and the routing key with which a message has reached a queue, as the client names them.
func (c *connection) routeOf(exchange, key, queue string) (localExchange, localKey string) {
	if exchange == "" {
		return "", c.localName(queue)
	}
	return c.localExchange(exchange), key
}

// localExchange is localName for an exchange. Only a message with further keys names the default one.
func (c *connection) localExchange(name string) string {
	if name = c.localName(name); name != control.DefaultExchange {
		return name
	}
	return ""
}

// appendProperties appends the encoded properties of a delivery. They must fit one frame, so it shortens those that do
// not.
//
// Integers of the types L and U, which some clients cannot read, are delivered as l and s.
func (c *connection) appendProperties(dst []byte, d *client.Delivery, list []deaths.Death) []byte {
	start, limit := len(dst), c.frameMax-frame.HeaderOverhead
	if dst = c.appendWholeProperties(dst, d, list); len(dst)-start <= limit {
		return dst
	}
	return append(dst[:start], properties.Shorten(dst[start:], limit)...)
}

func (c *connection) appendWholeProperties(dst []byte, d *client.Delivery, list []deaths.Death) []byte {
	start := len(dst)
	dst = properties.Append(dst, d.Headers)
	counted := d.Attempt > 1 && c.server.countsDeliveries(d.Queue)
	if len(list) == 0 && !counted {
		return dst
	}
	p, err := frame.ParseProperties(dst[start:])
	if err != nil { // they have more values than the listener reads
		return dst
	}
	if len(list) > 0 {
		c.addDeaths(&p, list, d.Headers.Get(routing.HeaderFurtherKeys) != "")
	}
	if counted {
		p.Headers = p.Headers.With("x-delivery-count", frame.Int(int64(d.Attempt-1)))
	}
	return p.Append(dst[:start])
}

func (s *Server) countsDeliveries(queue string) bool {
	q, _ := s.declarer.ReadQueue(queue)
	return !q.Spec.OmitDeliveryCount
}

// addDeaths writes the headers of a dead letter. It continues the x-death of a message that a client has published
// again, because retry loops count on that. A dead letter does not expire, so its expiration moves into x-death. The
// keys in its header CC count until a dead-letter routing key has replaced them.
func (c *connection) addDeaths(p *frame.Properties, list []deaths.Death, hasFurtherKeys bool) {
	cc, _ := p.Headers.Get("CC")
	copied, _ := cc.Array()
	stated, _ := p.Headers.Get("x-death")
	earlier, _ := stated.Array()
	first := deaths.First(list)
	entries := make([]frame.Value, len(list))
	for i, d := range list {
		queue, reason := c.localName(d.Queue), properties.DeathReason(d.Reason)
		count := int64(d.Count)
		if at := slices.IndexFunc(earlier, func(v frame.Value) bool { return isDeathIn(v, queue, reason) }); at >= 0 {
			n, _ := fieldOf(earlier[at], "count").Int()
			count = max(count, count+n) // neither a negative count nor an overflow lowers it
			earlier = slices.Delete(earlier, at, at+1)
		}
		exchange, key := c.routeOf(d.Exchange, d.RoutingKey, d.Queue)
		keys := []frame.Value{frame.String(key)}
		if d == first || hasFurtherKeys {
			keys = append(keys, copied...)
		}
		entry := frame.Table{
			{Name: "count", Value: frame.Int(count)},
			{Name: "reason", Value: frame.String(reason)},
			{Name: "queue", Value: frame.String(queue)},
			{Name: "time", Value: frame.Timestamp(d.Time / 1000)},
			{Name: "exchange", Value: frame.String(exchange)},
			{Name: "routing-keys", Value: frame.Array(keys...)},
		}
		if d == first && p.Expiration != "" {
			entry = entry.With("original-expiration", frame.String(p.Expiration))
		}
		entries[i] = frame.Nested(entry)
	}
	p.Expiration, p.Flags = "", p.Flags&^frame.HasExpiration
	p.Headers = p.Headers.With("x-death", frame.Array(append(entries, earlier...)...))
	if _, stated := p.Headers.Get("x-first-death-queue"); !stated {
		p.Headers = c.withDeath(p.Headers, "x-first-death-", first, first.Exchange)
	}
	lastExchange, _ := list[0].LastRoute()
	p.Headers = c.withDeath(p.Headers, "x-last-death-", list[0], lastExchange)
}

// withDeath returns the headers with three that describe one death.
func (c *connection) withDeath(h frame.Table, prefix string, d deaths.Death, exchange string) frame.Table {
	h = h.With(prefix+"queue", frame.String(c.localName(d.Queue)))
	h = h.With(prefix+"reason", frame.String(properties.DeathReason(d.Reason)))
	return h.With(prefix+"exchange", frame.String(c.localExchange(exchange)))
}

// isDeathIn reports whether an entry of x-death has a queue and a reason.
func isDeathIn(entry frame.Value, queue, reason string) bool {
	q, _ := fieldOf(entry, "queue").Text()
	r, _ := fieldOf(entry, "reason").Text()
	return q == queue && r == reason
}

// fieldOf returns a field of a table. The value is void if there is no such field, or no table.
func fieldOf(table frame.Value, name string) frame.Value {
	t, _ := table.Table()
	v, _ := t.Get(name)
	return v
}
