package rabbitapi

import (
	"bytes"
	"errors"
	"slices"
	"strings"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"weida/broker/rabbit/rabbitspec"
	"weida/broker/wire/routing"
)

// columns are the fields to keep of an object, each with those to keep of its value. nil keeps all.
type columns map[string]columns

// parseColumns reads a list such as name,message_stats.ack.
func parseColumns(text string) columns {
	if text == "" {
		return nil
	}
	all := columns{}
	for path := range strings.SplitSeq(text, ",") {
		all.add(path)
	}
	return all
}

func (c columns) add(path string) {
	name, rest, nested := strings.Cut(path, ".")
	inner, known := c[name]
	switch {
	case !nested:
		c[name] = nil
	case !known:
		c[name] = columns{}
		c[name].add(rest)
	case inner != nil:
		inner.add(rest)
	}
}

// copy copies the next value without its other fields.
func (c columns) copy(to *jsontext.Encoder, from *jsontext.Decoder) error {
	if c == nil || from.PeekKind() != '{' {
		value, err := from.ReadValue()
		return errors.Join(err, to.WriteValue(value))
	}
	_, err := from.ReadToken()
	err = errors.Join(err, to.WriteToken(jsontext.BeginObject))
	for err == nil && from.PeekKind() != '}' {
		var name jsontext.Value
		if name, err = from.ReadValue(); err != nil {
			break
		}
		if inner, keep := c[string(name[1:len(name)-1])]; keep {
			err = errors.Join(to.WriteValue(name), inner.copy(to, from))
		} else {
			err = from.SkipValue()
		}
	}
	_, last := from.ReadToken()
	return errors.Join(err, last, to.WriteToken(jsontext.EndObject))
}

// encoder encodes one object after the other in the same memory.
type encoder struct {
	columns     columns
	whole, part bytes.Buffer
	out         jsontext.Encoder
	in          jsontext.Decoder
}

func newEncoder(columns string) *encoder { return &encoder{columns: parseColumns(columns)} }

var lenient = json.JoinOptions(jsontext.AllowInvalidUTF8(true), jsontext.AllowDuplicateNames(true),
	json.Deterministic(true))

// encode returns the JSON of an object. It is valid until the next call.
func encode[T any](e *encoder, object *T) []byte {
	e.whole.Reset()
	e.out.Reset(&e.whole, lenient)
	result, err := &e.whole, json.MarshalEncode(&e.out, object)
	if e.columns != nil && err == nil {
		e.part.Reset()
		e.out.Reset(&e.part, lenient)
		e.in.Reset(&e.whole, lenient)
		result, err = &e.part, e.columns.copy(&e.out, &e.in)
	}
	if err != nil {
		panic("bug: rabbitapi: cannot encode a response: " + err.Error())
	}
	return bytes.TrimSpace(result.Bytes())
}

// jsonTypes are the types of arguments whose text is JSON, apart from integers and booleans.
var jsonTypes = []routing.ValueType{routing.Float, routing.Array, routing.Nested}

// table is arguments as a JSON object.
type table rabbitspec.Arguments

// MarshalJSONTo implements json.MarshalerTo.
func (t table) MarshalJSONTo(out *jsontext.Encoder) error {
	err := out.WriteToken(jsontext.BeginObject)
	for _, a := range t {
		err = errors.Join(err, out.WriteToken(jsontext.String(a.Name)))
		switch {
		case a.Type == routing.Void:
			err = errors.Join(err, out.WriteToken(jsontext.Null))
		case (a.Kind != rabbitspec.String || slices.Contains(jsonTypes, a.Type)) && jsontext.Value(a.Text).IsValid():
			err = errors.Join(err, out.WriteValue(jsontext.Value(a.Text)))
		default:
			err = errors.Join(err, out.WriteToken(jsontext.String(a.Text)))
		}
	}
	return errors.Join(err, out.WriteToken(jsontext.EndObject))
}
