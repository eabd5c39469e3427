package mover

import (
	"slices"
	"strconv"

	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/wire"
	"weida/broker/wire/deaths"
	"weida/broker/wire/routing"
)

// movedHeaders returns the headers with which a message of the queue source reaches its target. They depend only on the
// replicated state: the target refuses a repeated sequence whose headers differ.
func movedHeaders(source string, m *queue.Message, own wire.Headers, stamp *queue.MoveStamp) wire.Headers {
	if m.Dead == 0 {
		return redrivenHeaders(own)
	}
	reason, attempts := m.Dead.String(), strconv.FormatUint(m.Attempt, 10)
	if m.Dead == queue.DeadExpired && m.Attempt == 0 && own.Get(wire.HeaderOriginQueue) == source {
		// The message was dead in a backup. A restore records why, and lets it expire at once.
		if r, a := own.Get(wire.HeaderReason), own.Get(wire.HeaderAttempts); isReason(r) && isNumber(a) {
			reason, attempts = r, a
		}
	}
	if failed := own.With(wire.HeaderError, m.Error); m.Error != "" && deaths.Fits(own, failed, stamp.LargeHeaders) {
		own = failed
	}
	if stamp.Time != 0 {
		own = withDeath(own, source, reason, stamp)
	}
	return append(withoutOrigin(own),
		wire.Header{Key: wire.HeaderOriginQueue, Value: source},
		wire.Header{Key: wire.HeaderOriginOffset, Value: strconv.FormatUint(m.Offset, 10)},
		wire.Header{Key: wire.HeaderReason, Value: reason},
		wire.Header{Key: wire.HeaderAttempts, Value: attempts})
}

func withoutOrigin(h wire.Headers) wire.Headers {
	return slices.DeleteFunc(h, func(h wire.Header) bool { return wire.IsDeadLetterHeader(h.Key) })
}

// withDeath counts a death in the headers, and records the exchange and the routing key of the move. The four headers
// of a dead letter describe a first death well enough, except for AMQP's consumers, who also expect its time.
func withDeath(h wire.Headers, source, reason string, stamp *queue.MoveStamp) wire.Headers {
	earlier := deaths.Of(h)
	_, amqp := h.Lookup(wire.HeaderAMQPProperties)
	if earlier == nil && stamp.Exchange == "" && !stamp.DefaultExchange && !amqp {
		return h
	}
	list := deaths.Add(earlier, deaths.Death{
		Queue: source, Reason: reason, Time: stamp.Time,
		Exchange: h.Get(wire.HeaderExchange), RoutingKey: h.Get(wire.HeaderRoutingKey),
	})
	switch h = withoutOrigin(h.With(deaths.Header, "")); {
	case stamp.Exchange != "" && stamp.Fixed:
		h = withRoute(h.With(routing.HeaderFurtherKeys, ""), stamp.Exchange, stamp.RoutingKey, stamp.LargeHeaders)
	case stamp.Exchange != "":
		h = withRoute(h, stamp.Exchange, routingOf(h).or(stamp.RoutingKey), stamp.LargeHeaders)
	case stamp.DefaultExchange || stamp.DefaultExchangeIfAMQP && amqp:
		// The key of such a message is the name of its queue.
		h = withRoute(h.With(routing.HeaderFurtherKeys, ""), "", "", false)
	}
	if stamp.LargeHeaders { // every stamp of version 8 has this flag
		return deaths.WithVersion8(h, list)
	}
	return deaths.With(h, list)
}

// withRoute replaces the exchange and the routing key, unless the headers would exceed their limits. large says
// that they may become large.
func withRoute(h wire.Headers, exchange, key string, large bool) wire.Headers {
	if routed := h.With(wire.HeaderRoutingKey, key).With(wire.HeaderExchange, exchange); deaths.Fits(h, routed, large) {
		return routed
	}
	return h
}

// redrivenHeaders undoes what movedHeaders has added to a dead letter.
func redrivenHeaders(h wire.Headers) wire.Headers {
	list := deaths.Of(h)
	if _, counted := h.Lookup(deaths.Header); counted && len(list) > 0 {
		exchange, key := list[0].LastRoute()
		h = withRoute(h.With(deaths.Header, ""), exchange, key, wire.HeadersAreLarge(h.Append(nil)))
	}
	if len(list) > 0 {
		h = h.With(wire.HeaderError, "")
	}
	return withoutOrigin(h)
}

func isReason(s string) bool {
	return s == wire.ReasonRejected || s == wire.ReasonMaxAttempts || engine.IsAutomatic(s)
}

func isNumber(s string) bool {
	n, err := strconv.ParseUint(s, 10, 64)
	return err == nil && s == strconv.FormatUint(n, 10)
}
