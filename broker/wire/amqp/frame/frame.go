// Package frame encodes and decodes the frames of AMQP 0-9-1, with the extensions and the field types that RabbitMQ's
// clients use. No length in the input causes an allocation before its bytes have arrived.
package frame

import "encoding/binary"

// ProtocolHeader is what a client sends first. A server answers any other header with this one.
const ProtocolHeader = "AMQP\x00\x00\x09\x01"

// Sizes of a frame in bytes, including its Overhead.
const (
	MinSize  = 4096      // every peer accepts frames of this size
	MaxSize  = 128 << 10 // the largest frame that a Reader accepts
	Overhead = headerSize + 1

	headerSize = 7
	frameEnd   = 0xCE
)

// Type is the type of a frame.
type Type uint8

// The types of frames.
const (
	TypeMethod    Type = 1
	TypeHeader    Type = 2
	TypeBody      Type = 3
	TypeHeartbeat Type = 8
)

// Frame is one frame whose payload is not decoded yet.
type Frame struct {
	Type    Type
	Channel uint16
	Payload []byte
}

// AppendMethod appends a method frame. A short string beyond 255 bytes is cut.
func AppendMethod(b []byte, channel uint16, m Method) []byte {
	start := len(b)
	c := codec{buf: binary.BigEndian.AppendUint32(begin(b, TypeMethod, channel), uint32(m.ID()))}
	m.fields(&c)
	return finish(c.buf, start)
}

// AppendHeader appends the content header of a message. The properties are encoded, beginning with their flags. Empty
// properties stand for none.
func AppendHeader(b []byte, channel uint16, bodySize uint64, properties []byte) []byte {
	start := len(b)
	b = append(begin(b, TypeHeader, channel), 0, classBasic, 0, 0)
	b = binary.BigEndian.AppendUint64(b, bodySize)
	if len(properties) == 0 {
		b = append(b, 0, 0)
	}
	return finish(append(b, properties...), start)
}

// AppendBody appends a body, or a part of one, in frames of at most frameMax bytes. An empty body has no frame.
func AppendBody(b []byte, channel uint16, body []byte, frameMax int) []byte {
	for len(body) > 0 {
		n := min(len(body), frameMax-Overhead)
		b = finish(append(begin(b, TypeBody, channel), body[:n]...), len(b))
		body = body[n:]
	}
	return b
}

// AppendHeartbeat appends a heartbeat frame.
func AppendHeartbeat(b []byte) []byte { return finish(begin(b, TypeHeartbeat, 0), len(b)) }

func begin(b []byte, t Type, channel uint16) []byte {
	return append(b, byte(t), byte(channel>>8), byte(channel), 0, 0, 0, 0)
}

// finish sets the size of the frame that begins at start, and ends the frame.
func finish(b []byte, start int) []byte {
	binary.BigEndian.PutUint32(b[start+3:], uint32(len(b)-start-headerSize))
	return append(b, frameEnd)
}

// HeaderOverhead is the size of a content header's frame without its properties.
const HeaderOverhead = Overhead + 12

// Header is the content header of a message.
type Header struct {
	BodySize   uint64
	Properties []byte // encoded and not checked; see ParseProperties
}

// ParseHeader decodes the payload of a header frame. The result refers to the payload.
func ParseHeader(payload []byte) (Header, error) {
	if len(payload) < 14 {
		return Header{}, ConnectionError(FrameError, "the content header has only %d bytes", len(payload))
	}
	if class := binary.BigEndian.Uint16(payload); class != classBasic {
		return Header{}, ConnectionError(UnexpectedFrame, "the content header is of class %d, not of class basic", class)
	}
	return Header{BodySize: binary.BigEndian.Uint64(payload[4:]), Properties: payload[12:]}, nil
}
