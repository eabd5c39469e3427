package properties

import (
	"strings"

	"weida/broker/internal/amqp/frame"
	"weida/broker/wire"
	"weida/internal/protocol/deaths"
	"weida/internal/protocol/routing"
)

// Table gives a headers exchange the headers of a message. For a message from an AMQP publisher, those are the entries
// of its header table in their text form.
type Table struct {
	Headers wire.Headers

	parsed  bool
	entries frame.Table
}

// Lookup is a routing.Lookup.
func (t *Table) Lookup(name string) (string, bool) {
	if _, stored := t.Headers.Lookup(wire.HeaderAMQPProperties); !stored {
		return t.Headers.Lookup(name)
	}
	if !t.parsed {
		p, _ := parse(Append(nil, t.Headers))
		t.entries, t.parsed = p.Headers, true
	}
	v, ok := t.entries.Get(name)
	return textOf(v), ok
}

// LookupDead returns the routing.Lookup of a dead letter. It also has the headers that name its first and its last
// death. Their names of queues and exchanges leave out a prefix.
func LookupDead(h wire.Headers, list []deaths.Death, prefix string) routing.Lookup {
	own := Table{Headers: h}
	return func(name string) (string, bool) {
		death, field := list[0], strings.TrimPrefix(name, "x-last-death-")
		exchange, _ := death.LastRoute()
		if field == name {
			if value, ok := own.Lookup(name); ok || !strings.HasPrefix(name, "x-first-death-") {
				return value, ok
			}
			death, field = deaths.First(list), strings.TrimPrefix(name, "x-first-death-")
			exchange = death.Exchange
		}
		switch field {
		case "reason":
			return DeathReason(death.Reason), true
		case "queue":
			return strings.TrimPrefix(death.Queue, prefix), true
		case "exchange":
			return strings.TrimPrefix(exchange, prefix), true
		}
		return "", false
	}
}

// DeathReason returns RabbitMQ's name for a reason.
func DeathReason(reason string) string {
	if reason == wire.ReasonMaxAttempts {
		return "delivery_limit"
	}
	return reason
}

// Text returns a value of a header table as a headers exchange compares it.
func Text(v frame.Value) string { return textOf(v) }
