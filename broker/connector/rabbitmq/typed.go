package rabbitmq

import (
	"encoding/binary"
	"maps"
	"math"
	"reflect"
	"slices"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"weida/broker/wire"
)

// weida's headers are text. The header wire.HeaderAMQPProperties keeps the types of a header table beside them, in the
// encoding of AMQP 0-9-1. The client library does not export its codec.

// The flags of the first properties.
const (
	flagContentType     = 1 << 15
	flagContentEncoding = 1 << 14
	flagHeaders         = 1 << 13
	flagDeliveryMode    = 1 << 12
)

// withTypes adds the encoded header table of a delivery to its headers, if their text loses a type and there is space.
// An AMQP consumer gets the other properties from their own headers.
func withTypes(h wire.Headers, table amqp.Table) wire.Headers {
	typed := make(amqp.Table)
	for name, value := range table {
		if _, isText := value.(string); !isText && len(stringsOf(table, name)) < 2 {
			typed[name] = value
		}
	}
	if len(typed) == 0 {
		return h
	}
	flags := binary.BigEndian.AppendUint16(nil, flagHeaders|flagDeliveryMode)
	encoded := append(appendTable(flags, typed), amqp.Persistent)
	if with := h.With(wire.HeaderAMQPProperties, string(encoded)); with.Validate() == nil {
		return with
	}
	return h
}

// appendSized appends b after its length.
func appendSized(dst, b []byte) []byte {
	return append(binary.BigEndian.AppendUint32(dst, uint32(len(b))), b...)
}

func appendTable(dst []byte, table amqp.Table) []byte {
	var b []byte
	for _, name := range slices.Sorted(maps.Keys(table)) {
		b = appendValue(append(append(b, byte(len(name))), name...), table[name])
	}
	return appendSized(dst, b)
}

// appendValue appends a value of one of the types that the client library decodes.
func appendValue(b []byte, value any) []byte {
	switch v := value.(type) {
	case string:
		return appendSized(append(b, 'S'), []byte(v))
	case []byte:
		return appendSized(append(b, 'x'), v)
	case time.Time:
		return binary.BigEndian.AppendUint64(append(b, 'T'), uint64(v.Unix()))
	case amqp.Table:
		return appendTable(append(b, 'F'), v)
	case []any:
		var items []byte
		for _, item := range v {
			items = appendValue(items, item)
		}
		return appendSized(append(b, 'A'), items)
	}
	if kind := fixedKinds[reflect.TypeOf(value)]; kind != 0 {
		b, _ = binary.Append(append(b, kind), binary.BigEndian, value) // its size is fixed
		return b
	}
	return append(b, 'V')
}

// fixedKinds has the type codes of the values that have a fixed size.
var fixedKinds = map[reflect.Type]byte{
	reflect.TypeFor[bool](): 't', reflect.TypeFor[amqp.Decimal](): 'D',
	reflect.TypeFor[int8](): 'b', reflect.TypeFor[uint8](): 'B',
	reflect.TypeFor[int16](): 's', reflect.TypeFor[uint16](): 'u',
	reflect.TypeFor[int32](): 'I', reflect.TypeFor[uint32](): 'i', reflect.TypeFor[int64](): 'l',
	reflect.TypeFor[float32](): 'f', reflect.TypeFor[float64](): 'd',
}

// restoreTypes gives the entries of a header table the values that they have in the stored properties.
func restoreTypes(table amqp.Table, stored string) {
	d := decoder{rest: []byte(stored)}
	flags := d.number(2)
	for _, flag := range []uint64{flagContentType, flagContentEncoding} {
		if flags&flag != 0 {
			d.take(d.number(1))
		}
	}
	if flags&flagHeaders == 0 {
		return
	}
	for name, value := range d.table() {
		if _, sent := table[name]; sent && !d.failed {
			table[name] = value
		}
	}
}

// decoder reads encoded properties. Any producer can store them, so they may be malformed.
type decoder struct {
	rest   []byte
	failed bool
}

func (d *decoder) take(n uint64) (b []byte) {
	if n > uint64(len(d.rest)) {
		d.rest, d.failed = nil, true
		return nil
	}
	b, d.rest = d.rest[:n], d.rest[n:]
	return b
}

func (d *decoder) number(size uint64) (n uint64) {
	for _, b := range d.take(size) {
		n = n<<8 | uint64(b)
	}
	return n
}

// each calls read until the content of a table or an array is consumed.
func (d *decoder) each(read func(*decoder)) {
	content := decoder{rest: d.take(d.number(4))}
	for len(content.rest) > 0 {
		read(&content)
	}
	d.failed = d.failed || content.failed
}

func (d *decoder) table() amqp.Table {
	table := make(amqp.Table)
	d.each(func(d *decoder) {
		name := string(d.take(d.number(1)))
		table[name] = d.value()
	})
	return table
}

// value returns a value of a type that the client library encodes.
func (d *decoder) value() any {
	switch d.number(1) {
	case 't':
		return d.number(1) != 0
	case 'b':
		return int8(d.number(1))
	case 'B':
		return uint8(d.number(1))
	case 's', 'U':
		return int16(d.number(2))
	case 'u':
		return int32(d.number(2))
	case 'I':
		return int32(d.number(4))
	case 'i':
		return int64(d.number(4))
	case 'l', 'L':
		return int64(d.number(8))
	case 'f':
		return math.Float32frombits(uint32(d.number(4)))
	case 'd':
		return math.Float64frombits(d.number(8))
	case 'D':
		return amqp.Decimal{Scale: uint8(d.number(1)), Value: int32(d.number(4))}
	case 'S':
		return string(d.take(d.number(4)))
	case 'x':
		return d.take(d.number(4))
	case 'T':
		return time.Unix(int64(d.number(8)), 0)
	case 'F':
		return d.table()
	case 'A':
		items := []any{}
		d.each(func(d *decoder) { items = append(items, d.value()) })
		return items
	case 'V':
		return nil
	}
	d.rest, d.failed = nil, true
	return nil
}
