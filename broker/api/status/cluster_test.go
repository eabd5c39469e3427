package status_test

import (
	"slices"
	"testing"

	"weida/broker/api/status"
	"weida/broker/api/status/statustest"
	"weida/broker/control"
)

// A drain is over only when the replica has left the placement and is closed.
func TestReplicaCountsWhilePlacedOrOpen(t *testing.T) {
	for _, x := range []struct {
		placed, open bool
		want         int
	}{{true, true, 1}, {true, false, 1}, {false, true, 1}, {false, false, 0}} {
		c := statustest.New(3)
		c.Registry.Queues[0].Status.Placement = []control.Replica{{Number: 2, Node: "f2"}}
		if x.placed {
			c.Registry.Queues[0].Status.Placement = []control.Replica{{Number: 1, Node: "f1", Next: control.Leaves}}
		}
		if !x.open {
			c.Facts[0].Groups = slices.DeleteFunc(c.Facts[0].Groups, func(g status.Group) bool { return g.Queue != "" })
		}
		if got := c.Status().Nodes[0].Live.Replicas; got != x.want {
			t.Errorf("%+v: the node has %d replicas", x, got)
		}
	}
}
