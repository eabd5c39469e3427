//go:build full

package protocol_test

import (
	"testing"

	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/virtual"
)

// A node that forwards a stream may pause, and pass on its messages after the producer has opened another stream.
func TestReplacedStreamStoresNothing(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		tr := newTrio(t)
		leader := tr.leader()
		open := func(node int, instance, earlier uint64) *rig.Line {
			return tr.OpenLine(tr.ConnTo(node), &wire.Single{}, &wire.OpenProducer{
				Queue: "far", Want: wire.Stored(wire.Flushed), Instance: instance, Resume: earlier, Compresses: true,
			}).Admitted()
		}
		first := open((leader+1)%3, 7, 0)
		other := open(leader, 8, 0)
		first.Say(1, 0, "x")
		first.StoredAt(1, 0)

		second := open(leader, 7, 1)
		first.End(wire.LeaderChanged)
		other.Say(1, 0, "x")
		other.StoredAt(1, 1)

		// Attempts to open that the client has abandoned may arrive late.
		open(leader, 7, 0)
		open(leader, 7, 1)
		second.Say(2, 0, "x")
		second.StoredAt(2, 2)

		open(leader, 7, 2)
		second.End(wire.LeaderChanged)
	})
}
