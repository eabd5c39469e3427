package peer

import (
	"testing"

	"weida/broker/endpoint"
	"weida/fuzz/testbed/virtual"
	"weida/internal/host/socket"
	"weida/raftstore"
)

// A node that connects from an unknown address may open only a few streams. The payload of all its shards still
// arrives.
func TestMoreShardsThanStreams(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := newRig(t, 2, nil)
		a, b := r.nodes[0], r.nodes[1]
		silent, err := socket.ListenUDP(virtual.AnyPort(t))
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = silent.Close() }() // nothing was written
		elsewhere := a.as()
		elsewhere.Addresses = []string{silent.LocalAddr().String()}
		b.set(elsewhere)
		a.set(b.as())
		a.got.await(t, "up 2 in 1")
		b.got.await(t, "up 1 in 1")
		for _, shards := range []int{endpoint.BodyStreamsMax + 1, endpoint.PeerUniStreamsMax + 1} {
			for shard := range shards {
				a.links.Payload(2, shard, []raftstore.Frame{frame(1+shard, "body")})
				b.links.Payload(1, shard, []raftstore.Frame{frame(1+shard, "body")})
			}
			b.got.until(t, "the payload of every shard", func() bool { return len(b.got.payload) == shards })
			a.got.until(t, "the payload of every shard", func() bool { return len(a.got.payload) == shards })
		}
	})
}
