package amqp

import (
	"slices"

	"weida/broker/internal/amqp/frame"
)

// partialMessage is a message whose frames are arriving.
type partialMessage struct {
	method     *frame.BasicPublish // nil if there is none
	properties []byte              // nil before the content header
	body       []byte
	size       int   // of the whole body
	counted    int64 // its part of connection.unfinished
}

// bodyStart is how many bytes of a body are counted with its header. The rest is counted when more than those arrive,
// all at once, so that a large message that has got its memory can finish.
const bodyStart = 16 << 10

// receiveContent adds a header or body frame to the channel's message, and publishes that when it is complete.
func (ch *channel) receiveContent(f frame.Frame) error {
	p := &ch.partial
	var err error
	switch {
	case p.method == nil || (f.Type == frame.TypeHeader) != (p.properties == nil):
		return frame.ConnectionError(frame.UnexpectedFrame,
			"a message is basic.publish, one content header and then its body")
	case f.Type == frame.TypeHeader:
		err = ch.receiveHeader(f.Payload)
	default:
		err = ch.addBody(f.Payload)
	}
	if err != nil || len(p.body) < p.size {
		return err
	}
	defer ch.dropPartial() // the message stays counted while it waits for memory
	return ch.publish(p.method, p.properties, p.body)
}

func (ch *channel) receiveHeader(payload []byte) error {
	h, err := frame.ParseHeader(payload)
	if err != nil {
		return err
	}
	if h.BodySize > BodyMax {
		return frame.ChannelError(frame.PreconditionFailed, "the body has %d bytes, and the limit over AMQP is %d",
			h.BodySize, BodyMax)
	}
	// The properties are later in memory as headers too; see publication.cost.
	if err := ch.countPartial(publicationOverhead + 2*len(h.Properties) + min(int(h.BodySize), bodyStart)); err != nil {
		return err
	}
	ch.partial.properties = slices.Clone(h.Properties)
	ch.partial.size = int(h.BodySize)
	ch.conn.partialBytes += ch.partial.size + len(h.Properties)
	if ch.conn.partialBytes > PartialBytesMax {
		return frame.ConnectionError(frame.ResourceError,
			"the unfinished messages of the connection have more than %d bytes", PartialBytesMax)
	}
	return nil
}

// addBody allocates only what is counted, so a header alone takes little.
func (ch *channel) addBody(part []byte) error {
	p := &ch.partial
	have := len(p.body) + len(part)
	if have > p.size {
		return frame.ConnectionError(frame.FrameError, "the body is longer than the %d bytes that its header states", p.size)
	}
	if len(p.body) <= bodyStart && have > bodyStart {
		if err := ch.countPartial(p.size - bodyStart); err != nil {
			return err
		}
	}
	if have > cap(p.body) {
		capacity := p.size
		if have <= bodyStart {
			capacity = min(p.size, bodyStart)
		}
		p.body = append(make([]byte, 0, capacity), p.body...)
	}
	p.body = append(p.body, part...)
	return nil
}

// countPartial waits until the channel's message may have n more bytes.
func (ch *channel) countPartial(n int) error {
	err := ch.conn.awaitUnfinished(ch.ctx, int64(n))
	if err == nil {
		ch.partial.counted += int64(n)
	}
	return err
}

// dropPartial removes the channel's message.
func (ch *channel) dropPartial() {
	ch.conn.partialBytes -= ch.partial.size + len(ch.partial.properties)
	ch.conn.releaseUnfinished(ch.partial.counted)
	ch.partial = partialMessage{}
}
