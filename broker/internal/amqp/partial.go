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
	size       int // of the whole body
}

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
		err = p.addBody(f.Payload)
	}
	if err != nil || len(p.body) < p.size {
		return err
	}
	m := ch.takePartial()
	return ch.publish(m.method, m.properties, m.body)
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
	ch.partial.properties = slices.Clone(h.Properties)
	ch.partial.size = int(h.BodySize)
	ch.conn.partialBytes += ch.partial.size + len(h.Properties)
	if ch.conn.partialBytes > PartialBytesMax {
		return frame.ConnectionError(frame.ResourceError,
			"the unfinished messages of the connection have more than %d bytes", PartialBytesMax)
	}
	return nil
}

// addBody allocates in proportion to what has arrived, and not what the header claims.
func (p *partialMessage) addBody(part []byte) error {
	have := len(p.body) + len(part)
	if have > p.size {
		return frame.ConnectionError(frame.FrameError, "the body is longer than the %d bytes that its header states", p.size)
	}
	if have > cap(p.body) {
		p.body = append(make([]byte, 0, min(4*have, p.size)), p.body...)
	}
	p.body = append(p.body, part...)
	return nil
}

// takePartial removes the channel's message, and returns it.
func (ch *channel) takePartial() partialMessage {
	p := ch.partial
	ch.partial = partialMessage{}
	ch.conn.partialBytes -= p.size + len(p.properties)
	return p
}
