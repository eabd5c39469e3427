package routing

import "encoding/base64"

// ValueType is the type of a header's value in AMQP. All widths of a number have one type.
type ValueType string

// The types. The empty type is that of a text without one, as other protocols have it.
const (
	String ValueType = "string"
	// Bytes is a string that a binding holds in base64, because it has a control character or is not UTF-8.
	Bytes     ValueType = "bytes"
	Integer   ValueType = "integer"
	Float     ValueType = "float"
	Decimal   ValueType = "decimal"
	Boolean   ValueType = "boolean"
	Timestamp ValueType = "timestamp"
	Array     ValueType = "array"
	Nested    ValueType = "table"
	Void      ValueType = "void" // in a binding, it matches any value
)

// ValueTypes lists them.
var ValueTypes = []ValueType{String, Bytes, Integer, Float, Decimal, Boolean, Timestamp, Array, Nested, Void}

// has reports whether the message has a header with the value of a binding.
func (m *Message) has(name, want string, typ ValueType) bool {
	if m.Header == nil {
		return false
	}
	value, found := m.Header(name)
	switch {
	case !found:
		return false
	case typ == Void || typ == "" && want == "":
		return true
	case typ == Bytes:
		if base64.StdEncoding.EncodedLen(len(value)) != len(want) {
			return false
		}
		value, typ = base64.StdEncoding.EncodeToString([]byte(value)), String
	}
	if value != want || typ == "" || m.HeaderType == nil {
		return value == want
	}
	own := m.HeaderType(name)
	return own == "" || own == typ
}
