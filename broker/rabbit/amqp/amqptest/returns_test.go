//go:build full

package amqptest

import (
	"testing"

	"weida/broker/wire/amqp/frame"
	"weida/fuzz/testbed/virtual"
)

// A return that its client does not read keeps its memory, so the next large message waits for it.
func TestUnreadReturnsCountAgainstTheBudget(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		const size = 8 << 20
		r := startWithPools(t, 1<<20)
		unroutable := &frame.BasicPublish{RoutingKey: "none", Mandatory: true}
		slow, next := r.openRaw(0, frame.ConnectionTuneOk{}), r.openRaw(0, frame.ConnectionTuneOk{})
		r.Check(slow.socket.SetReadBuffer(256 << 10)) // the kernel must not take the whole return
		slow.beginMessage(unroutable, size, size)
		awaitMethod[*frame.BasicReturn](slow)
		rest := next.beginMessage(unroutable, size, 32<<10)
		r.Until("the next message waits", func() bool { return r.memory().Incoming.Waiting == 1 })

		slow.write(methodFrames(2, &frame.ChannelOpen{}))
		awaitMethod[*frame.ChannelOpenOk](slow)
		next.write(rest)
		awaitMethod[*frame.BasicReturn](next)
	})
}
