// Package extension encodes the extension block: the tagged fields that follow the fixed layout of a log command or a
// snapshot. A new field needs a new tag and a check of the cluster version, but no new layout.
//
// A block is a list of fields, and then a zero byte. A field is its tag as one byte, the length of its value as a
// uvarint, and the value. Tags never fall; a list repeats its tag. A field that has its default value is left out, and
// a block without fields is left out altogether, so data that uses no extension keeps its released encoding.
//
// The reader must refuse a tag that it does not know, because replicas that skip a field would diverge.
package extension

import (
	"encoding/binary"
	"errors"
	"fmt"

	"weida/internal/varint"
)

// Tag identifies a field among those of one kind of block. Tags start at 1 and are never reused.
type Tag uint8

// End is the tag that ends a block.
const End Tag = 0

// ValueMax is the longest value, in bytes. A snapshot is read field by field, so a long list must be many fields.
const ValueMax = 1 << 20

// Writer appends one block. The caller adds the fields in the order of their tags.
type Writer struct {
	b    []byte
	last Tag
}

// NewWriter returns a writer that appends to dst.
func NewWriter(dst []byte) Writer { return Writer{b: dst} }

// Bytes adds a field, unless the value is empty.
func (w *Writer) Bytes(tag Tag, value []byte) {
	if len(value) == 0 {
		return
	}
	if tag < w.last {
		panic("bug: extension: the tags of a block fall")
	}
	w.b = Append(w.b, tag, value)
	w.last = tag
}

// Uint adds a field whose value is one uvarint, unless v is 0.
func (w *Writer) Uint(tag Tag, v uint64) {
	if v != 0 {
		var buf [binary.MaxVarintLen64]byte
		w.Bytes(tag, binary.AppendUvarint(buf[:0], v))
	}
}

// Finish ends the block and returns the extended slice. Without fields, it returns dst unchanged.
func (w *Writer) Finish() []byte {
	if w.last == End {
		return w.b
	}
	return append(w.b, byte(End))
}

// Append appends one field to dst. It serves a caller that writes a block in pieces, and ends it with End.
func Append(dst []byte, tag Tag, value []byte) []byte {
	if tag == End || len(value) == 0 || len(value) > ValueMax {
		panic(fmt.Sprintf("bug: extension: field %d with a value of %d bytes", tag, len(value)))
	}
	return append(binary.AppendUvarint(append(dst, byte(tag)), uint64(len(value))), value...)
}

// ErrShort means that the input ends within the block.
var ErrShort = errors.New("the extension block is cut short")

// Field is one field of a block.
type Field struct {
	Tag      Tag
	Value    []byte // aliases the input
	Repeated bool   // the previous field has the same tag
}

// Unknown returns the error for a field whose tag the caller does not know.
func (f Field) Unknown() error {
	return fmt.Errorf("extension field %d is unknown to this build; start the build that wrote it", f.Tag)
}

// Reader reads one block. It accepts only what a Writer writes. The zero value is ready.
type Reader struct{ last Tag }

// Next reads the field at the start of b, and returns it with the rest of b. The last field has the tag End. After
// ErrShort the reader is unchanged, so the call can be repeated with more input.
func (r *Reader) Next(b []byte) (f Field, rest []byte, err error) {
	if len(b) == 0 {
		return Field{}, nil, ErrShort
	}
	tag, b := Tag(b[0]), b[1:]
	if tag == End {
		if r.last == End {
			return Field{}, nil, errors.New("the extension block has no field")
		}
		return Field{}, b, nil
	}
	d := varint.Reader{Rest: b}
	length := d.Uint()
	value := d.Take(length)
	switch {
	case tag < r.last:
		return Field{}, nil, fmt.Errorf("extension field %d follows field %d", tag, r.last)
	case errors.Is(d.Err, varint.ErrShort) && length <= ValueMax:
		return Field{}, nil, ErrShort
	case length == 0 || length > ValueMax:
		return Field{}, nil, fmt.Errorf("extension field %d has an invalid length", tag)
	}
	f = Field{Tag: tag, Value: value, Repeated: tag == r.last}
	r.last = tag
	return f, d.Rest, nil
}

// Decode calls field for each field of the block that fills b. An empty b has no fields.
func Decode(b []byte, field func(Field) error) error {
	if len(b) == 0 {
		return nil
	}
	var r Reader
	for {
		f, rest, err := r.Next(b)
		switch {
		case err != nil:
			return err
		case f.Tag == End && len(rest) > 0:
			return errors.New("bytes left over")
		case f.Tag == End:
			return nil
		}
		if err := field(f); err != nil {
			return err
		}
		b = rest
	}
}
