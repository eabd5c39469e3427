package properties

import (
	"encoding/base64"
	"encoding/json"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"weida/broker/wire"
	"weida/broker/wire/amqp/frame"
	"weida/broker/wire/amqp/header"
	"weida/broker/wire/foreign"
)

// A worker that reads the text form often publishes the message again with its headers, and with some of them changed.
// The stored properties then come along, and are out of date. The text form counts, and they only supply the types.

// edits are the fields of a message that have not been matched with a stored property or entry yet.
type edits struct {
	fields   []foreign.Field
	names    map[string]bool // of all fields
	expanded bool
}

// take returns the present text of a stored property or entry, or false if it was removed.
func (e *edits) take(name, stored string) (text string, kept bool) {
	if i := slices.IndexFunc(e.fields, func(f foreign.Field) bool { return f.Name == name }); i >= 0 {
		text = string(e.fields[i].Value)
		e.fields = slices.Delete(e.fields, i, i+1)
		return text, true
	}
	return stored, !e.expanded || stored == "" || e.names[name] || isOwn(strings.ToLower(name))
}

// applyEdits gives the properties and the entries of p the values that the headers have for them. It returns the fields
// that p does not have.
func applyEdits(p *frame.Properties, h wire.Headers) (added []foreign.Field) {
	e := edits{names: make(map[string]bool), expanded: h.Get(wire.HeaderAMQPExpanded) != ""}
	for _, f := range foreign.Unpack(h) {
		if e.names[f.Name] = true; !isOwn(f.Name) {
			e.fields = append(e.fields, f)
		}
	}
	table := p.Headers
	p.Headers = nil
	for _, stored := range textForm(p) {
		text, kept := e.take(stored.Name, string(stored.Value))
		if kept && text == string(stored.Value) {
			continue
		}
		clearProperty(p, stored.Name)
		if edited := (foreign.Field{Name: stored.Name, Value: []byte(text)}); kept && text != "" && !setProperty(p, edited) {
			added = append(added, edited)
		}
	}
	for _, entry := range table {
		if text, kept := e.take(entry.Name, textOf(entry.Value)); kept {
			p.Headers = append(p.Headers, frame.Field{Name: entry.Name, Value: fromText(entry.Value, text)})
		}
	}
	return append(added, e.fields...)
}

// clearProperty removes the property of a header.
func clearProperty(p *frame.Properties, name string) {
	switch name {
	case header.Priority:
		p.Priority, p.Flags = 0, p.Flags&^frame.HasPriority
	case header.Timestamp:
		p.Timestamp, p.Flags = 0, p.Flags&^frame.HasTimestamp
	}
	for _, property := range textProperties(p) {
		if property.header == name {
			*property.value, p.Flags = "", p.Flags&^property.flag
		}
	}
}

// fromText returns the value for the text of an entry. It has the type of the stored value if the text allows that.
func fromText(stored frame.Value, text string) frame.Value {
	if text == textOf(stored) {
		return stored
	}
	_, isInt := stored.Int()
	old, isFloat := stored.Float()
	n, notInt := strconv.ParseInt(text, 10, 64)
	f, notFloat := strconv.ParseFloat(text, 64)
	at, notTime := time.Parse(time.RFC3339, text)
	switch kind := stored.Kind(); {
	case isInt && notInt == nil:
		return frame.Int(n)
	case isFloat && notFloat == nil && (f == old || kind == frame.KindFloat32 && float32(f) == float32(old)):
		return stored // a connector writes the same number in another form
	case (isInt || isFloat) && notFloat == nil:
		return frame.Float(f)
	case kind == frame.KindBool && (strings.EqualFold(text, "true") || strings.EqualFold(text, "false")):
		return frame.Bool(strings.EqualFold(text, "true"))
	case kind == frame.KindTimestamp && notTime == nil:
		return frame.Timestamp(at.Unix())
	case kind == frame.KindArray && strings.HasPrefix(text, "["),
		kind == frame.KindTable && strings.HasPrefix(text, "{"):
		if json.Valid([]byte(text)) {
			return fromJSON(stored, []byte(text), 2)
		}
	}
	return stored.WithText(text)
}

// fromJSON is fromText for valid JSON at a depth of nesting. stored is void for a new part.
func fromJSON(stored frame.Value, raw json.RawMessage, depth int) frame.Value {
	var text string
	var items []json.RawMessage
	var members map[string]json.RawMessage
	switch {
	case string(raw) == "null":
		return frame.Value{}
	case raw[0] == '{' && stored.Kind() == frame.KindDecimal: // a connector's form
		return stored
	case raw[0] == '{' && depth <= frame.MaxNesting && json.Unmarshal(raw, &members) == nil:
		return frame.Nested(tableFromJSON(stored, members, depth))
	case raw[0] == '[' && depth <= frame.MaxNesting && json.Unmarshal(raw, &items) == nil:
		old, _ := stored.Array()
		values := make([]frame.Value, len(items))
		copy(values, old)
		for i, item := range items {
			values[i] = fromJSON(values[i], item, depth+1)
		}
		return frame.Array(values...)
	case json.Unmarshal(raw, &text) == nil:
		old, _ := stored.Text()
		if stored.Kind() == frame.KindBytes && text == base64.StdEncoding.EncodeToString([]byte(old)) {
			return stored // a connector's form
		}
		if stored.Kind() == frame.KindTimestamp {
			return fromText(stored, text)
		}
		return stored.WithText(text)
	case raw[0] == 't' || raw[0] == 'f':
		return frame.Bool(raw[0] == 't')
	}
	if _, isInt := stored.Int(); !isInt {
		if _, isFloat := stored.Float(); !isFloat {
			stored = frame.Int(0)
		}
	}
	return fromText(stored, string(raw))
}

// tableFromJSON keeps the order of the stored entries.
func tableFromJSON(stored frame.Value, members map[string]json.RawMessage, depth int) (t frame.Table) {
	old, _ := stored.Table()
	for _, entry := range old {
		if raw, kept := members[entry.Name]; kept {
			t = append(t, frame.Field{Name: entry.Name, Value: fromJSON(entry.Value, raw, depth+1)})
			delete(members, entry.Name)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(members)) {
		value := fromJSON(frame.Value{}, members[name], depth+1)
		t = append(t, frame.Field{Name: name[:min(len(name), frame.MaxShortString)], Value: value})
	}
	return t
}
