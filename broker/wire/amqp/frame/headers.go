package frame

import (
	"bytes"
	"encoding/binary"
	"slices"
)

// This file edits the header table of valid encoded properties. The results reuse their memory.

// AddIntHeader adds an integer of 64 bits to the end of the table, without decoding that.
func AddIntHeader(raw []byte, name string, n int64) []byte {
	flags, table := Flags(binary.BigEndian.Uint16(raw)), 2
	for _, text := range [...]Flags{HasContentType, HasContentEncoding} {
		if flags&text != 0 {
			table += 1 + int(raw[table])
		}
	}
	if flags&HasHeaders == 0 {
		binary.BigEndian.PutUint16(raw, uint16(flags|HasHeaders))
		raw = slices.Insert(raw, table, 0, 0, 0, 0)
	}
	entry := append(append(make([]byte, 0, 32), byte(len(name))), name...)
	entry = binary.BigEndian.AppendUint64(append(entry, byte(KindInt64)), uint64(n))
	size := binary.BigEndian.Uint32(raw[table:])
	binary.BigEndian.PutUint32(raw[table:], size+uint32(len(entry)))
	return slices.Insert(raw, table+4+int(size), entry...)
}

// RemoveHeader removes the entries with a name, unless the table has more than MaxValues.
func RemoveHeader(raw []byte, name string) []byte {
	if !bytes.Contains(raw, []byte(name)) {
		return raw
	}
	p, err := ParseProperties(raw)
	if err != nil {
		return raw
	}
	p.Headers = p.Headers.Without(name)
	return p.Append(raw[:0])
}
