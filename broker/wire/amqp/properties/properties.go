// Package properties converts between the properties of an AMQP 0-9-1 message and weida's headers.
//
// The properties of an AMQP publisher are stored as they arrived, in the header wire.HeaderAMQPProperties. Other
// producers and consumers use the text form: one header for each property and for each entry of the header table, with
// the names that the connectors use.
package properties

import (
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"weida/broker/wire"
	"weida/broker/wire/amqp/frame"
	"weida/broker/wire/amqp/header"
	"weida/broker/wire/deaths"
	"weida/broker/wire/foreign"
	"weida/broker/wire/routing"
	"weida/broker/wire/schedule"
)

// persistent is the delivery mode of a message that survives a restart.
const persistent = 2

// HeaderRequester names the consumers of direct reply-to that a reply is for, separated by spaces.
const HeaderRequester = "amqp.requester"

// textProperty is a property that is a string, and the name of its header.
type textProperty struct {
	header string
	value  *string
	flag   frame.Flags
}

func textProperties(p *frame.Properties) []textProperty {
	return []textProperty{
		{foreign.HeaderContentType, &p.ContentType, frame.HasContentType},
		{foreign.HeaderContentEncoding, &p.ContentEncoding, frame.HasContentEncoding},
		{foreign.HeaderMessageID, &p.MessageID, frame.HasMessageID},
		{foreign.HeaderCorrelationID, &p.CorrelationID, frame.HasCorrelationID},
		{header.ReplyTo, &p.ReplyTo, frame.HasReplyTo},
		{header.Type, &p.Type, frame.HasType},
		{header.AppID, &p.AppID, frame.HasAppID},
		{header.Expiration, &p.Expiration, frame.HasExpiration},
		{header.UserID, &p.UserID, frame.HasUserID},
	}
}

// Headers returns the headers that store properties. raw is their encoding.
func Headers(raw []byte, p *frame.Properties) wire.Headers {
	h := append(make(wire.Headers, 0, 3), wire.Header{Key: wire.HeaderAMQPProperties, Value: string(raw)})
	if p.ContentType != "" {
		h = append(h, wire.Header{Key: foreign.HeaderContentType, Value: p.ContentType})
	}
	if p.Priority > 0 {
		h = append(h, wire.Header{Key: wire.HeaderPriority, Value: strconv.Itoa(int(p.Priority))})
	}
	if group := Group(p); group != "" {
		h = append(h, wire.Header{Key: wire.HeaderGroup, Value: group})
	}
	return h
}

// Group returns the name of the message's group, or "". A number counts as its text. Without GroupEntry, an entry with
// the name of weida's header counts.
func Group(p *frame.Properties) string {
	v, stated := p.Headers.Get(header.GroupEntry)
	if !stated {
		v, _ = p.Headers.Get(wire.HeaderGroup)
	}
	return textOf(v)
}

// Append appends the encoded properties of a message with these headers. Stored properties are appended unchanged,
// unless a later producer has edited their text form or added headers, or they have a kind of integer that some clients
// cannot read. The headers that weida sets itself are left out.
func Append(dst []byte, h wire.Headers) []byte {
	start := len(dst)
	dst = append(dst, h.Get(wire.HeaderAMQPProperties)...)
	p, stored := parse(dst[start:])
	mayEdit := func(one wire.Header) bool {
		switch one.Key {
		case foreign.HeaderContentType:
			return one.Value != p.ContentType
		case wire.HeaderPriority:
			return !standsFor(h.Priority(), p.Priority)
		case wire.HeaderGroup:
			return one.Value != Group(&p)
		}
		return !isOwn(one.Key) || one.Key == wire.HeaderAMQPExpanded
	}
	if normalized := p.Headers.Normalize(); stored && !normalized && !slices.ContainsFunc(h, mayEdit) {
		return dst
	}
	if !stored {
		p = frame.Properties{DeliveryMode: persistent}
	}
	merge(&p, h)
	return p.Append(dst[:start])
}

// standsFor reports whether a message's priority is what its property has become. Below cluster version 8, a high
// property becomes wire.PriorityMax.
func standsFor(priority, property uint8) bool {
	return priority == property || priority == min(property, wire.PriorityMax)
}

// parse decodes stored properties. Any producer can set their header, so they may be malformed.
func parse(raw []byte) (p frame.Properties, ok bool) {
	if len(raw) == 0 {
		return p, false
	}
	p, err := frame.ParseProperties(raw)
	return p, err == nil
}

// isOwn reports whether a header has a meaning for weida, and so is no entry of a header table.
func isOwn(key string) bool {
	switch key {
	case wire.HeaderAMQPProperties, wire.HeaderExchange, wire.HeaderRoutingKey, wire.HeaderPriority, deaths.Header,
		wire.HeaderAMQPExpanded, routing.HeaderFurtherKeys, HeaderRequester, wire.HeaderGroup, deaths.ReturnHeader,
		schedule.Header:
		return true
	}
	return wire.IsDeadLetterHeader(key)
}

// merge applies the edits in the headers to p, and adds the headers that p does not have.
func merge(p *frame.Properties, h wire.Headers) {
	stored := p.Priority
	for _, f := range applyEdits(p, h) {
		if !setProperty(p, f) {
			p.Headers = addEntry(p.Headers, f)
		}
	}
	if priority := h.Priority(); priority != 0 && (p.Priority == 0 || stored != 0 && !standsFor(priority, stored)) {
		p.Priority = priority
	}
	if group := h.Get(wire.HeaderGroup); group != "" && group != Group(p) {
		p.Headers = p.Headers.With(header.GroupEntry, frame.String(group))
	}
	// Other brokers carry these as headers with capitals. Such a header stays, and also sets the property.
	for _, name := range []string{foreign.HeaderContentType, foreign.HeaderContentEncoding} {
		setProperty(p, foreign.Field{Name: name, Value: []byte(h.Get(name))})
	}
}

// setProperty stores a field in its property, if it has one that is unset and can hold the value.
func setProperty(p *frame.Properties, f foreign.Field) bool {
	text := string(f.Value)
	switch {
	case text == "" || len(text) > frame.MaxShortString || !utf8.ValidString(text):
		return false
	case f.Name == header.Priority && p.Priority == 0:
		if n, err := strconv.ParseUint(text, 10, 8); err == nil {
			p.Priority = uint8(n)
		}
		return p.Priority != 0
	case f.Name == header.Timestamp && p.Timestamp == 0:
		if t, err := time.Parse(time.RFC3339, text); err == nil && t.Unix() > 0 {
			p.Timestamp = uint64(t.Unix())
		}
		return p.Timestamp != 0
	}
	for _, property := range textProperties(p) {
		if property.header == f.Name && *property.value == "" {
			*property.value = text
			return true
		}
	}
	return false
}

// addEntry adds a field to a header table, as a string. A repeated name becomes an array.
func addEntry(t frame.Table, f foreign.Field) frame.Table {
	value := frame.String(string(f.Value))
	i := slices.IndexFunc(t, func(entry frame.Field) bool { return entry.Name == f.Name })
	if i < 0 {
		return append(t, frame.Field{Name: f.Name, Value: value})
	}
	items, isArray := t[i].Value.Array()
	if !isArray {
		items = []frame.Value{t[i].Value}
	}
	t[i].Value = frame.Array(append(items, value)...)
	return t
}

// ExpiresAtOnce reports whether encoded headers have AMQP properties with an expiration of 0.
func ExpiresAtOnce(encoded []byte) bool {
	h, _ := wire.ParseHeaders(encoded) // invalid headers have no properties
	p, _ := parse([]byte(h.Get(wire.HeaderAMQPProperties)))
	return p.Expiration != "" && strings.Trim(p.Expiration, "0") == ""
}
