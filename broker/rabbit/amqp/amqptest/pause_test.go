//go:build full

package amqptest

import (
	"bytes"
	"math/rand/v2"
	"testing"
	"time"

	"weida/broker"
	"weida/broker/wire/amqp/frame"
	"weida/fuzz/testbed/virtual"
	"weida/internal/host/memory"
)

// bodyUntil returns the bytes of a body that arrive on channel 1 before the next method, which must be want on a
// channel. It also counts the heartbeats.
func (c *rawClient) bodyUntil(channel uint16, want frame.Method) (body []byte, heartbeats int) {
	c.rig.T.Helper()
	for {
		f, err := c.in.Next()
		switch c.rig.Check(err); {
		case f.Type == frame.TypeHeartbeat:
			heartbeats++
		case f.Type == frame.TypeBody && f.Channel == 1:
			body = append(body, f.Payload...)
		case f.Type == frame.TypeMethod:
			m, err := frame.ParseMethod(f.Payload)
			if c.rig.Check(err); f.Channel != channel || m.ID() != want.ID() {
				c.rig.T.Fatalf("got %s %+v on channel %d, want %s on %d", m.ID(), m, f.Channel, want.ID(), channel)
			}
			return body, heartbeats
		}
	}
}

// The node has so little memory that the body takes the connection's whole share.
func TestBodyWithoutALeaderHoldsUpOnlyItsChannel(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct{ stream, closes bool }{
		"stream": {stream: true}, "queue": {}, "close of a reader": {stream: true, closes: true}, "close": {closes: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			virtual.Test(t, func(t *testing.T) {
				r := start(t, 3, func(c *broker.Config) { c.Memory = 512 << 10 * memory.PoolDivisor })
				spec, large := onNode("n3"), make([]byte, 8<<20)
				_, _ = rand.NewChaCha8([32]byte{}).Read(large)
				spec.Stream = test.stream
				r.MakeQueue("far", spec)
				r.MakeQueue("near", onNode("n1"))
				r.store("near", make([]byte, 100_000))
				c := r.openRaw(0, frame.ConnectionTuneOk{Heartbeat: 60})
				r.Check(c.socket.SetReadBuffer(64 << 10))
				c.write(methodFrames(2, &frame.ChannelOpen{}))
				c.write(methodFrames(1, &frame.BasicQos{PrefetchCount: 1}, &frame.BasicConsume{Queue: "far"}))
				awaitMethod[*frame.BasicConsumeOk](c)
				r.store("far", large)
				awaitMethod[*frame.BasicDeliver](c)
				r.Stop(2)

				c.write(methodFrames(1, &frame.BasicQos{PrefetchCount: 1}))
				c.write(methodFrames(2, &frame.BasicConsume{Queue: "near", NoWait: true}))
				first, _ := c.bodyUntil(2, &frame.BasicDeliver{})
				time.AfterFunc(40*time.Second, func() { c.write(methodFrames(2, &frame.BasicQos{})) })
				if _, heartbeats := c.bodyUntil(2, &frame.BasicQosOk{}); heartbeats == 0 {
					t.Error("no heartbeat has come")
				}
				if test.closes {
					c.write(methodFrames(0, &frame.ConnectionClose{}))
					c.bodyUntil(0, &frame.ConnectionCloseOk{})
				} else {
					r.Start(2)
					if rest, _ := c.bodyUntil(1, &frame.BasicQosOk{}); !bytes.Equal(append(first, rest...), large) {
						t.Errorf("the body differs; its parts have %d and %d bytes", len(first), len(rest))
					}
				}
				r.Check(c.socket.Close())
				r.awaitEmptyPools()
			})
		})
	}
}
