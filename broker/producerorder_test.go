package broker_test

import (
	"testing"

	"weida/broker/wire"
)

// A node that forwards a stream may pause, and pass on its messages after the producer has opened another stream.
func TestReplacedStreamStoresNothing(t *testing.T) {
	tr := newTrio(t)
	leader := tr.leader()
	open := func(node int, instance, earlier uint64) *line {
		return tr.line(tr.dialNode(node), &wire.Single{}, &wire.OpenProducer{
			Queue: "far", Want: wire.Stored(wire.Flushed), Instance: instance, Resume: earlier, Compresses: true,
		}).admitted()
	}
	first := open((leader+1)%3, 7, 0)
	other := open(leader, 8, 0)
	first.say(1, 0, "x")
	first.storedAt(1, 0)

	second := open(leader, 7, 1)
	first.end(wire.LeaderChanged)
	other.say(1, 0, "x")
	other.storedAt(1, 1)

	// Attempts to open that the client has abandoned may arrive late.
	open(leader, 7, 0)
	open(leader, 7, 1)
	second.say(2, 0, "x")
	second.storedAt(2, 2)

	open(leader, 7, 2)
	second.end(wire.LeaderChanged)
}
