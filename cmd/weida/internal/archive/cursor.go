package archive

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"
)

// readAhead is the least that a cursor reads at a time, in bytes.
const readAhead = 2*PieceSize + 1<<10

// cursor reads records in order and verifies them.
type cursor struct {
	file   io.ReaderAt
	at     position // of the next record
	buffer []byte   // the bytes of the file from start on
	start  int64
}

// record is a verified record. Its payload is valid until the cursor is used again.
type record struct {
	kind    byte
	payload []byte
	at      position
}

func (r record) damaged(format string, args ...any) error {
	return &DamagedError{At: r.at.pos, Cause: fmt.Sprintf(format, args...)}
}

// bytes returns n bytes of the file.
func (c *cursor) bytes(pos int64, n int) ([]byte, error) {
	if pos < c.start || pos+int64(n) > c.start+int64(len(c.buffer)) {
		if size := max(n, readAhead); cap(c.buffer) < size {
			c.buffer = make([]byte, size)
		}
		got, err := c.file.ReadAt(c.buffer[:cap(c.buffer)], pos)
		c.buffer, c.start = c.buffer[:got], pos
		if got < n && errors.Is(err, io.EOF) {
			return nil, &DamagedError{At: pos + int64(got), Cause: "the file ends before the backup does"}
		}
		if got < n {
			return nil, err
		}
	}
	return c.buffer[pos-c.start:][:n], nil
}

func (c *cursor) next() (record, error) {
	r := record{at: c.at}
	head, err := c.bytes(c.at.pos, headSize)
	if err != nil {
		return r, err
	}
	length := binary.BigEndian.Uint32(head[1:])
	if length > payloadMax {
		return r, r.damaged("a record has a length of %d bytes", length)
	}
	end := headSize + int(length)
	b, err := c.bytes(c.at.pos, end+sumSize)
	if err != nil {
		return r, err
	}
	sum := crc32.Update(c.at.sum, castagnoli, b[:end])
	if sum != binary.BigEndian.Uint32(b[end:]) {
		return r, r.damaged("a record does not match its checksum")
	}
	r.kind, r.payload = b[0], b[headSize:end]
	c.at = position{c.at.pos + int64(len(b)), sum}
	return r, nil
}

// isMessage reports whether a kind of record starts a message in a version of the format.
func isMessage(kind byte, version uint32) bool {
	return kind == kindMessage || kind == kindExtended && version >= 2 || kind == kindAged && version >= 3 ||
		kind == kindLarge && version >= 4
}

// message decodes the record that starts a message. Bytes is the first piece of the body.
func (r record) message() (m Message, err error) {
	if r.kind == kindTimed {
		return r.timedMessage()
	}
	if !isMessage(r.kind, Version) || len(r.payload) < messageHead {
		return m, r.damaged("a message was expected")
	}
	m.Offset, m.Length = binary.BigEndian.Uint64(r.payload), int64(binary.BigEndian.Uint64(r.payload[8:]))
	m.Bytes = r.payload[messageHead:]
	if r.kind != kindMessage {
		if m.Properties, m.Bytes, err = parseProperties(r.kind, m.Bytes); err != nil {
			return Message{}, r.damaged("a message has invalid properties: %v", err)
		}
	}
	if m.Offset == math.MaxUint64 || int64(len(m.Bytes)) != min(m.Length, PieceSize) {
		return Message{}, r.damaged("a message has an invalid offset or length")
	}
	return m, nil
}

// piece reads the next piece of a body of which left bytes remain.
func (c *cursor) piece(left int64) ([]byte, error) {
	r, err := c.next()
	if err != nil {
		return nil, err
	}
	if r.kind != kindPiece || int64(len(r.payload)) != min(left, PieceSize) {
		return nil, r.damaged("a body ends %d bytes early", left)
	}
	return r.payload, nil
}

// skipPieces moves past the remaining left bytes of a body without verifying them.
func (c *cursor) skipPieces(left int64) error {
	pos := c.at.pos + left + (left+PieceSize-1)/PieceSize*(headSize+sumSize)
	sum, err := c.bytes(pos-sumSize, sumSize)
	if err != nil {
		return err
	}
	c.at = position{pos, binary.BigEndian.Uint32(sum)}
	return nil
}
