package frame

import (
	"math"
	"strconv"
)

// Kind is the type of a Value, as its octet on the wire.
type Kind byte

// The kinds of values. They follow RabbitMQ where it differs from the specification, as all clients do.
const (
	KindBool      Kind = 't'
	KindInt8      Kind = 'b'
	KindUint8     Kind = 'B'
	KindInt16     Kind = 's'
	KindSpecInt16 Kind = 'U' // the specification's octet for KindInt16
	KindUint16    Kind = 'u'
	KindInt32     Kind = 'I'
	KindUint32    Kind = 'i'
	KindInt64     Kind = 'l'
	KindSpecInt64 Kind = 'L' // the specification's octet for KindInt64
	KindFloat32   Kind = 'f'
	KindFloat64   Kind = 'd'
	KindDecimal   Kind = 'D'
	KindString    Kind = 'S'
	KindBytes     Kind = 'x'
	KindArray     Kind = 'A'
	KindTimestamp Kind = 'T'
	KindTable     Kind = 'F'
	KindVoid      Kind = 'V'
)

// Value is a value in a table or an array. It keeps its kind, so it is encoded as it was decoded. The zero Value is
// void.
type Value struct {
	kind  Kind
	bits  uint64 // the encoding of a kind with a fixed size
	text  string
	table Table
	array []Value
}

// Bool returns a boolean value.
func Bool(b bool) Value {
	if b {
		return Value{kind: KindBool, bits: 1}
	}
	return Value{kind: KindBool}
}

// Int returns an integer of 64 bits.
func Int(n int64) Value { return Value{kind: KindInt64, bits: uint64(n)} }

// Int32 returns an integer of 32 bits.
func Int32(n int32) Value { return Value{kind: KindInt32, bits: uint64(uint32(n))} }

// Float returns a floating-point number of 64 bits.
func Float(f float64) Value { return Value{kind: KindFloat64, bits: math.Float64bits(f)} }

// WithText returns a string, or a byte array if v is one.
func (v Value) WithText(s string) Value {
	if v.kind == KindBytes {
		return Value{kind: KindBytes, text: s}
	}
	return String(s)
}

// String returns a long string.
func String(s string) Value { return Value{kind: KindString, text: s} }

// Timestamp returns a time, in seconds since 1970.
func Timestamp(seconds int64) Value { return Value{kind: KindTimestamp, bits: uint64(seconds)} }

// Array returns an array.
func Array(items ...Value) Value { return Value{kind: KindArray, array: items} }

// Nested returns a table as a value.
func Nested(t Table) Value { return Value{kind: KindTable, table: t} }

// Kind returns the value's kind.
func (v Value) Kind() Kind {
	if v.kind == 0 {
		return KindVoid
	}
	return v.kind
}

// Bool returns the value if it is a boolean.
func (v Value) Bool() (b, ok bool) { return v.kind == KindBool && v.bits != 0, v.kind == KindBool }

// Int returns the value if it is an integer of any width.
func (v Value) Int() (int64, bool) {
	switch v.kind {
	case KindInt8:
		return int64(int8(v.bits)), true
	case KindInt16, KindSpecInt16:
		return int64(int16(v.bits)), true
	case KindInt32:
		return int64(int32(v.bits)), true
	case KindUint8, KindUint16, KindUint32, KindInt64, KindSpecInt64:
		return int64(v.bits), true
	default:
		return 0, false
	}
}

// Float returns the value if it is a floating-point or a decimal number.
func (v Value) Float() (float64, bool) {
	switch v.kind {
	case KindFloat32:
		return float64(math.Float32frombits(uint32(v.bits))), true
	case KindFloat64:
		return math.Float64frombits(v.bits), true
	case KindDecimal:
		return float64(int32(v.bits)) / math.Pow10(int(v.bits>>32)), true
	default:
		return 0, false
	}
}

// Text returns the value if it is a string or a byte array.
func (v Value) Text() (string, bool) { return v.text, v.kind == KindString || v.kind == KindBytes }

// Timestamp returns the value in seconds since 1970, if it is a timestamp.
func (v Value) Timestamp() (int64, bool) {
	if v.kind != KindTimestamp {
		return 0, false
	}
	return int64(v.bits), true
}

// Array returns the value if it is an array.
func (v Value) Array() ([]Value, bool) { return v.array, v.kind == KindArray }

// Table returns the value if it is a table.
func (v Value) Table() (Table, bool) { return v.table, v.kind == KindTable }

// String describes the value for an error message. A string is quoted.
func (v Value) String() string {
	if n, ok := v.Int(); ok {
		return strconv.FormatInt(n, 10)
	}
	if f, ok := v.Float(); ok {
		return strconv.FormatFloat(f, 'g', -1, 64)
	}
	switch v.kind {
	case KindBool:
		return strconv.FormatBool(v.bits != 0)
	case KindString, KindBytes:
		return strconv.Quote(v.text)
	case KindTimestamp:
		return "a timestamp"
	case KindArray:
		return "an array"
	case KindTable:
		return "a table"
	default:
		return "void"
	}
}
