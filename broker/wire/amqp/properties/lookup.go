package properties

import (
	"slices"
	"strings"

	"weida/broker/wire"
	"weida/broker/wire/amqp/frame"
	"weida/broker/wire/deaths"
	"weida/broker/wire/routing"
)

// Table gives a headers exchange the headers of a message. For a message from an AMQP publisher, those are the entries
// of its header table in their text form.
type Table struct {
	Headers wire.Headers

	parsed  bool
	entries frame.Table
	stored  int                  // the entries from this index on were added by a producer of another protocol
	index   map[string]entryText // nil if it is cheaper to search the entries and to convert their values again
}

// entryText is an entry's index and its value as text.
type entryText struct {
	index int
	text  string
}

// searchedMax is the most entries that a Table searches without an index.
const searchedMax = 16

// Bytes returns the size of what the first lookup decodes.
func (t *Table) Bytes() int { return len(t.Headers.Get(wire.HeaderAMQPProperties)) }

// decode reads the header table once, and reports whether the message has one.
func (t *Table) decode() bool {
	raw, found := t.Headers.Lookup(wire.HeaderAMQPProperties)
	if !found || t.parsed {
		return found
	}
	merged := Append(nil, t.Headers)
	p, _ := parse(merged)
	t.entries, t.stored, t.parsed = p.Headers, len(p.Headers), true
	if string(merged) != raw {
		original, _ := parse([]byte(raw))
		names := make(map[string]bool, len(original.Headers))
		for _, f := range original.Headers {
			names[f.Name] = true
		}
		for t.stored > 0 && !names[t.entries[t.stored-1].Name] {
			t.stored--
		}
	}
	nested := func(f frame.Field) bool {
		return f.Value.Kind() == frame.KindArray || f.Value.Kind() == frame.KindTable
	}
	if len(t.entries) > searchedMax || slices.ContainsFunc(t.entries, nested) {
		t.index = make(map[string]entryText, len(t.entries))
		for i, f := range slices.Backward(t.entries) { // the first of a name counts
			t.index[f.Name] = entryText{i, textOf(f.Value)}
		}
	}
	return true
}

// Lookup is a routing.Lookup.
func (t *Table) Lookup(name string) (string, bool) {
	if property, ok := strings.CutPrefix(name, routing.PropertyPrefix); ok {
		return hashedProperty(t.Headers, property)
	}
	if !t.decode() {
		return t.Headers.Lookup(name)
	}
	if t.index != nil {
		entry, ok := t.index[name]
		return entry.text, ok
	}
	v, ok := t.entries.Get(name)
	return textOf(v), ok
}

// Type returns the type of a header, or "" unless an AMQP publisher has set it.
func (t *Table) Type(name string) routing.ValueType {
	entry, ok := t.index[name]
	if t.index == nil {
		entry.index = slices.IndexFunc(t.entries, func(f frame.Field) bool { return f.Name == name })
		ok = entry.index >= 0
	}
	if !ok || entry.index >= t.stored {
		return ""
	}
	return TypeOf(t.entries[entry.index].Value)
}

// TypeOf returns the type by which a headers exchange compares a value.
func TypeOf(v frame.Value) routing.ValueType {
	switch v.Kind() {
	case frame.KindString, frame.KindBytes:
		return routing.String
	case frame.KindFloat32, frame.KindFloat64:
		return routing.Float
	case frame.KindDecimal:
		return routing.Decimal
	case frame.KindBool:
		return routing.Boolean
	case frame.KindTimestamp:
		return routing.Timestamp
	case frame.KindArray:
		return routing.Array
	case frame.KindTable:
		return routing.Nested
	case frame.KindVoid:
		return routing.Void
	default:
		return routing.Integer
	}
}

// DeadLetter returns a dead letter as a headers exchange reads it, without its keys. It also has the headers that name
// its first and its last death. Their names of queues and exchanges leave out a prefix.
func DeadLetter(h wire.Headers, list []deaths.Death, prefix string) routing.Message {
	own := &Table{Headers: h}
	own.decode()
	return routing.Message{Header: lookupDead(own, list, prefix), HeaderType: own.Type}
}

func lookupDead(own *Table, list []deaths.Death, prefix string) routing.Lookup {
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
