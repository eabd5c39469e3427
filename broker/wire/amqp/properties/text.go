package properties

import (
	"encoding/json"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"weida/broker/wire"
	"weida/broker/wire/amqp/frame"
	"weida/broker/wire/amqp/header"
	"weida/broker/wire/foreign"
)

// Expand returns the headers followed by the text form of their stored properties, as far as wire.HeaderCountMax
// allows. If all of it fits, wire.HeaderAMQPExpanded follows. It returns h itself if there is nothing to add.
func Expand(h wire.Headers) wire.Headers {
	p, stored := parse([]byte(h.Get(wire.HeaderAMQPProperties)))
	if !stored {
		return h
	}
	p.Headers.Normalize()
	applyEdits(&p, h)
	h = slices.Clone(h)
	h[slices.IndexFunc(h, isStoredProperties)].Value = string(p.Append(nil))
	given := foreign.Unpack(h)
	fields := slices.Clip(given)
	for _, f := range textForm(&p) {
		named := func(other foreign.Field) bool { return other.Name == f.Name }
		if !isOwn(strings.ToLower(f.Name)) && !slices.ContainsFunc(given, named) && len(fields) < 2*wire.HeaderCountMax {
			fields = append(fields, f)
		}
	}
	if len(fields) > len(given) && h.Get(wire.HeaderAMQPExpanded) == "" {
		fields = append(fields, foreign.Field{Name: wire.HeaderAMQPExpanded, Value: []byte("1")})
	}
	for ; len(fields) > len(given); fields = fields[:len(fields)-1] {
		if expanded, ok := pack(fields); ok {
			return expanded
		}
	}
	return h
}

func isStoredProperties(h wire.Header) bool {
	return strings.EqualFold(h.Key, wire.HeaderAMQPProperties)
}

// pack is foreign.Pack without a limit on the size of the values. The text form is never stored, and repeats the stored
// properties, so the limit of stored headers would be too low.
func pack(fields []foreign.Field) (wire.Headers, bool) {
	names := make([]foreign.Field, len(fields))
	for i, f := range fields {
		names[i].Name = f.Name
	}
	h, err := foreign.Pack(names)
	if err != nil {
		return nil, false
	}
	for i, f := range fields {
		h[i].Value = string(f.Value)
	}
	return h, true
}

// textForm returns a field for each property that is set, and for each entry of the header table.
func textForm(p *frame.Properties) (fields []foreign.Field) {
	add := func(name, value string) { fields = append(fields, foreign.Field{Name: name, Value: []byte(value)}) }
	for _, property := range textProperties(p) {
		if *property.value != "" {
			add(property.header, *property.value)
		}
	}
	if p.Timestamp != 0 {
		add(header.Timestamp, timeText(int64(p.Timestamp)))
	}
	if p.Priority != 0 {
		add(header.Priority, strconv.Itoa(int(p.Priority)))
	}
	for _, entry := range p.Headers {
		add(entry.Name, textOf(entry.Value))
	}
	return fields
}

func timeText(seconds int64) string { return time.Unix(seconds, 0).UTC().Format(time.RFC3339) }

// textOf returns a string as it is, a void value as the empty string, and an array or a table as JSON.
func textOf(v frame.Value) string {
	if text, ok := v.Text(); ok {
		return text
	}
	if seconds, ok := v.Timestamp(); ok {
		return timeText(seconds)
	}
	switch v.Kind() {
	case frame.KindVoid:
		return ""
	case frame.KindArray, frame.KindTable:
		return string(appendJSON(nil, v))
	default:
		return v.String()
	}
}

func appendJSON(b []byte, v frame.Value) []byte {
	switch v.Kind() {
	case frame.KindVoid:
		return append(b, "null"...)
	case frame.KindString, frame.KindBytes, frame.KindTimestamp:
		return appendQuoted(b, textOf(v))
	case frame.KindArray:
		items, _ := v.Array()
		b = append(b, '[')
		for i, item := range items {
			b = appendJSON(appendComma(b, i), item)
		}
		return append(b, ']')
	case frame.KindTable:
		table, _ := v.Table()
		b = append(b, '{')
		for i, entry := range table {
			b = appendJSON(append(appendQuoted(appendComma(b, i), entry.Name), ':'), entry.Value)
		}
		return append(b, '}')
	default:
		if f, _ := v.Float(); math.IsNaN(f) || math.IsInf(f, 0) { // JSON has no such numbers
			return appendQuoted(b, v.String())
		}
		return append(b, v.String()...)
	}
}

// appendComma appends the comma before the element with index i.
func appendComma(b []byte, i int) []byte {
	if i > 0 {
		return append(b, ',')
	}
	return b
}

func appendQuoted(b []byte, s string) []byte {
	quoted, _ := json.Marshal(s) // every string can be encoded
	return append(b, quoted...)
}
