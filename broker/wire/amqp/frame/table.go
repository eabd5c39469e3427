package frame

import (
	"encoding/binary"
	"slices"
)

// Limits of the tables in one frame.
const (
	MaxNesting = 32     // tables and arrays within each other
	MaxValues  = 32_768 // values in all tables and arrays together
)

// Table is a field table. It keeps the order of its fields.
type Table []Field

// Field is a named value in a table.
type Field struct {
	Name  string
	Value Value
}

// Get returns the value of the first field with the name.
func (t Table) Get(name string) (Value, bool) {
	for i := range t {
		if t[i].Name == name {
			return t[i].Value, true
		}
	}
	return Value{}, false
}

// Without returns a copy of the table that has no field with the name.
func (t Table) Without(name string) Table {
	return slices.DeleteFunc(slices.Clone(t), func(f Field) bool { return f.Name == name })
}

// With returns a copy of the table in which the name has the value.
func (t Table) With(name string, v Value) Table { return append(t.Without(name), Field{name, v}) }

// Normalize gives the integers of the specification's kinds the kinds that every client reads, also within tables and
// arrays. It changes the table in place, and reports whether it did.
func (t Table) Normalize() (changed bool) {
	for i := range t {
		changed = t[i].Value.normalize() || changed
	}
	return changed
}

func (v *Value) normalize() (changed bool) {
	switch v.kind {
	case KindSpecInt16:
		v.kind, changed = KindInt16, true
	case KindSpecInt64:
		v.kind, changed = KindInt64, true
	case KindTable:
		changed = v.table.Normalize()
	default:
		for i := range v.array {
			changed = v.array[i].normalize() || changed
		}
	}
	return changed
}

// Size returns the bytes of a value's encoding.
func (v Value) Size() int {
	var c codec
	c.writeValue(&v)
	return len(c.buf)
}

// fixedSizes has the size in bytes of each kind whose values have one size.
var fixedSizes = [256]uint8{
	KindBool: 1, KindInt8: 1, KindUint8: 1, KindInt16: 2, KindSpecInt16: 2, KindUint16: 2, KindInt32: 4, KindUint32: 4,
	KindInt64: 8, KindSpecInt64: 8, KindFloat32: 4, KindFloat64: 8, KindDecimal: 5, KindTimestamp: 8,
}

// readEach calls read until the content of a table or an array is consumed.
func (c *codec) readEach(depth int, read func()) {
	if depth > MaxNesting {
		c.fail("tables and arrays are nested more than %d deep", MaxNesting)
		return
	}
	content := c.take(c.readNumber(4))
	rest := c.buf
	c.buf = content
	for len(c.buf) > 0 {
		read()
	}
	if c.err == nil {
		c.buf = rest
	}
}

func (c *codec) readTable(depth int) (t Table) {
	c.readEach(depth, func() {
		var name string
		c.shortString(&name)
		t = append(t, Field{name, c.readValue(depth)})
	})
	return t
}

// ParseFields decodes the fields of a table that has no length before it, as in the response of the mechanism AMQPLAIN.
func ParseFields(fields string) (Table, error) {
	c := codec{buf: append(binary.BigEndian.AppendUint32(nil, uint32(len(fields))), fields...), decoding: true}
	t := c.readTable(1)
	if err := c.end("the table"); err != nil {
		return nil, err
	}
	return t, nil
}

func (c *codec) readValue(depth int) Value {
	c.values++
	if c.values > MaxValues {
		c.fail("the tables have more than %d values", MaxValues)
	}
	v := Value{kind: Kind(c.readNumber(1))}
	switch v.kind {
	case KindVoid:
	case KindString, KindBytes:
		c.longString(&v.text)
	case KindTable:
		v.table = c.readTable(depth + 1)
	case KindArray:
		c.readEach(depth+1, func() { v.array = append(v.array, c.readValue(depth+1)) })
	default:
		if fixedSizes[v.kind] == 0 {
			c.fail("the field type %q is unknown", byte(v.kind))
		}
		v.bits = c.readNumber(int(fixedSizes[v.kind]))
	}
	return v
}

// writeSized calls write, and puts the size of its output before that.
func (c *codec) writeSized(write func()) {
	c.writeNumber(0, 4)
	start := len(c.buf)
	write()
	binary.BigEndian.PutUint32(c.buf[start-4:], uint32(len(c.buf)-start))
}

func (c *codec) writeTable(t Table) {
	c.writeSized(func() {
		for i := range t {
			c.shortString(&t[i].Name)
			c.writeValue(&t[i].Value)
		}
	})
}

func (c *codec) writeValue(v *Value) {
	c.buf = append(c.buf, byte(v.Kind()))
	switch v.kind {
	case KindString, KindBytes:
		c.longString(&v.text)
	case KindTable:
		c.writeTable(v.table)
	case KindArray:
		c.writeSized(func() {
			for i := range v.array {
				c.writeValue(&v.array[i])
			}
		})
	default:
		c.writeNumber(v.bits, int(fixedSizes[v.kind]))
	}
}
