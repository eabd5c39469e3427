package broker_test

import (
	"testing"

	"weida/broker/wire"
	"weida/internal/testbed/virtual"
)

// A node that forwards a stream may pause, and pass on its messages after the producer has opened another stream.
func TestReplacedStreamStoresNothing(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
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
	})
}

// During an upgrade, a node forwards an older first frame, which cannot have an instance without a producer id.
func TestInstanceWithoutIDIsForwardedDuringUpgrade(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := &rig{Cluster: newCluster(t, 3, only("n1", atVersion(wire.MaintenanceVersion-1))).Cluster}
		r.MakeQueue("far", on("n1"))
		p := r.line(r.dialNode(1), &wire.Single{}, &wire.OpenProducer{
			Queue: "far", Want: wire.Stored(wire.Flushed), Instance: 7, Resume: 1, Compresses: true,
		}).admitted()
		p.say(1, 0, "x")
		p.storedAt(1, 0)
	})
}
