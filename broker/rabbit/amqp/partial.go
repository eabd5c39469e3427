package amqp

import (
	"slices"

	"weida/broker/wire/amqp/frame"
)

// partialMessage is a message whose frames are arriving.
type partialMessage struct {
	method     *frame.BasicPublish // nil if there is none
	properties []byte              // nil before the content header
	body       []byte
	size       int   // of the whole body
	counted    int64 // its part of connection.unfinished
	onDebt     bool  // it has passed the client's rates on debt
	early      int64 // its part of account.early, if it waits for the client's rates only when its body has arrived
}

// bodyStart is how many bytes of a body are counted with its header. The rest is counted when more than those arrive,
// all at once, so that a large message that has got its memory can finish.
const bodyStart = 16 << 10

// receiveContent adds a header or body frame to the channel's message, and returns that when it is complete. The
// caller must then call dropPartial.
func (pub *publishing) receiveContent(f frame.Frame) (_ *publication, err error) {
	p := &pub.partial
	switch {
	case p.method == nil || (f.Type == frame.TypeHeader) != (p.properties == nil):
		return nil, frame.ConnectionError(frame.UnexpectedFrame,
			"a message is basic.publish, one content header and then its body")
	case f.Type == frame.TypeHeader:
		err = pub.receiveHeader(f.Payload)
	default:
		err = pub.addBody(f.Payload)
	}
	if err != nil || len(p.body) < p.size {
		return nil, err
	}
	if p.early > 0 {
		if p.onDebt, err = pub.awaitRates(p.size + len(p.properties)); err != nil {
			return nil, err
		}
	}
	return &publication{ch: pub, method: p.method, properties: p.properties, body: p.body, onDebt: p.onDebt}, nil
}

func (pub *publishing) receiveHeader(payload []byte) error {
	h, err := frame.ParseHeader(payload)
	if err != nil {
		return err
	}
	if h.BodySize > BodyMax {
		return frame.ChannelError(frame.PreconditionFailed, "the body has %d bytes, and the limit over AMQP is %d",
			h.BodySize, BodyMax)
	}
	if pub.readsBeforeRates(int64(h.BodySize)) {
		pub.partial.early = int64(h.BodySize)
	} else if pub.partial.onDebt, err = pub.awaitRates(int(h.BodySize) + len(h.Properties)); err != nil {
		return err
	}
	// The properties are later in memory as headers too; see publication.cost.
	if err := pub.countPartial(publicationOverhead + 2*len(h.Properties) + min(int(h.BodySize), bodyStart)); err != nil {
		return err
	}
	pub.partial.properties = slices.Clone(h.Properties)
	pub.partial.size = int(h.BodySize)
	pub.conn.partialBytes += pub.partial.size + len(h.Properties)
	if pub.conn.partialBytes > PartialBytesMax {
		return frame.ConnectionError(frame.ResourceError,
			"the unfinished messages of the connection have more than %d bytes", PartialBytesMax).Blaming(frame.BlameClient)
	}
	return nil
}

// addBody allocates only what is counted, so a header alone takes little.
func (pub *publishing) addBody(part []byte) error {
	p := &pub.partial
	have := len(p.body) + len(part)
	if have > p.size {
		return frame.ConnectionError(frame.FrameError, "the body is longer than the %d bytes that its header states", p.size)
	}
	if len(p.body) <= bodyStart && have > bodyStart {
		if err := pub.countPartial(p.size - bodyStart); err != nil {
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
func (pub *publishing) countPartial(n int) error {
	err := pub.conn.awaitUnfinished(pub.ctx, int64(n))
	if err == nil {
		pub.partial.counted += int64(n)
	}
	return err
}

// dropPartial removes the channel's message.
func (pub *publishing) dropPartial() {
	pub.conn.partialBytes -= pub.partial.size + len(pub.partial.properties)
	pub.conn.releaseUnfinished(pub.partial.counted)
	pub.conn.account.early.Add(-pub.partial.early)
	pub.partial = partialMessage{}
}
