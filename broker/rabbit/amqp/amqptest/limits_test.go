//go:build full

package amqptest

import (
	"testing"

	"weida/broker/rabbit/amqp"
	"weida/broker/wire/amqp/frame"
	"weida/fuzz/testbed/tier"
	"weida/fuzz/testbed/virtual"
)

func TestClientLimitsItsChannels(t *testing.T) {
	tier.Long(t)
	virtual.Test(t, func(t *testing.T) {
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
	})
}
