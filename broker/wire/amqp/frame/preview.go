package frame

import "encoding/binary"

// Preview looks at the frames that follow the last one of a Reader. It is valid until the Reader's next call.
type Preview struct {
	unread []byte
	next   int // the offset of the first frame that has not been looked at
}

// Preview returns a Preview that begins at the next frame.
func (r *Reader) Preview() Preview { return Preview{unread: r.unread} }

// HasOther reports whether a method follows that is no publish with the exchange and the key of m. more continues the
// Reader's buffer, and may only grow between two calls.
func (p *Preview) HasOther(m *BasicPublish, more []byte) bool {
	for {
		header := p.peek(more, headerSize)
		if header == nil {
			return false
		}
		size := int(min(binary.BigEndian.Uint32(header[3:]), MaxSize))
		if Type(header[0]) == TypeMethod {
			whole := p.peek(more, headerSize+size)
			if whole == nil {
				return false
			}
			next, _ := ParseMethod(whole[headerSize:]) // the reader reports the error
			if same, ok := next.(*BasicPublish); !ok || same.Exchange != m.Exchange || same.RoutingKey != m.RoutingKey {
				return true
			}
		}
		p.next += size + Overhead
	}
}

// peek returns a copy of the first n bytes of the next frame, or nil if they have not arrived.
func (p *Preview) peek(more []byte, n int) []byte {
	if p.next+n > len(p.unread)+len(more) {
		return nil
	}
	start := make([]byte, n)
	copied := copy(start, p.unread[min(p.next, len(p.unread)):])
	copy(start[copied:], more[max(p.next-len(p.unread), 0):])
	return start
}
