package amqptest

import (
	"testing"

	"weida/broker/internal/amqp"
	"weida/broker/internal/amqp/frame"
)

func TestClientLimitsItsChannels(t *testing.T) {
	onlyLong(t, "it opens 100,000 channels")
	r := start(t, 1)
	var c *rawClient
	for left := amqp.ClientChannelsMax; left > 0; left -= amqp.ChannelsMax {
		c = r.openRaw(0, frame.ConnectionTuneOk{})
		more := uint16(min(left, amqp.ChannelsMax) - 1)
		for i := range more {
			c.write(methodFrames(2+i, &frame.ChannelOpen{}))
		}
		for range more {
			awaitMethod[*frame.ChannelOpenOk](c)
		}
	}
	c.write(methodFrames(1, &frame.ChannelClose{}))
	awaitMethod[*frame.ChannelCloseOk](c)
	c.write(methodFrames(1, &frame.ChannelOpen{}))
	awaitMethod[*frame.ChannelOpenOk](c)

	c.write(methodFrames(amqp.ChannelsMax, &frame.ChannelOpen{}))
	c.wantClose(frame.NotAllowed, "channels on this node")
}

func TestNodeLimitsUnreadReturns(t *testing.T) {
	onlyLong(t, "it sends 160 MiB")
	r := start(t, 1)
	unroutable := methodFrames(1, &frame.BasicPublish{RoutingKey: "none", Mandatory: true})
	unroutable = frame.AppendHeader(unroutable, 1, amqp.BodyMax, nil)
	unroutable = frame.AppendBody(unroutable, 1, make([]byte, amqp.BodyMax), frame.MaxSize)
	publish := func() *rawClient {
		c := r.openRaw(0, frame.ConnectionTuneOk{})
		r.Check(c.socket.SetReadBuffer(256 << 10)) // the kernel must not take a whole return
		c.write(unroutable)
		return c
	}
	var slow *rawClient
	for range amqp.ReturnBytesMax / amqp.BodyMax {
		slow = publish()
		awaitMethod[*frame.BasicReturn](slow)
	}
	refused := publish()
	refused.wantClose(frame.ResourceError, "too many returns")
	refused.awaitEnd()

	// A client that reads its return makes room for another.
	slow.write(methodFrames(2, &frame.ChannelOpen{}))
	awaitMethod[*frame.ChannelOpenOk](slow)
	awaitMethod[*frame.BasicReturn](publish())
}
