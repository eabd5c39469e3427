//go:build full

package delivery_test

import (
	"testing"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

// After a recovery the specs ask for three replicas, and the queues have one.
func TestMovesOnTheOnlySurvivor(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := inprocess.Start(t, 3, inprocess.AdminPort, inprocess.AdminRole)
		spec := control.QueueSpec{Replicas: 3, Delivery: control.DeliveryPolicy{DeadLetterQueue: "failed"}}
		c.MakeQueue("failed", control.QueueSpec{Replicas: 3})
		c.MakeQueue("jobs", spec)
		c.Until("the first node knows the queues", func() bool { return len(c.Nodes[0].Registry().Queues) == 2 })
		c.StopAll()
		_, err := rig.RecoverAlone(c.Configs[0])
		c.Check(err)
		c.Start(0)
		c.Until("both queues serve", func() bool {
			_, jobs := c.Nodes[0].Live(c.Queue("jobs").Metadata.UID)
			_, failed := c.Nodes[0].Live(c.Queue("failed").Metadata.UID)
			return jobs && failed
		})
		_, err = c.Client(0).PublishMessage(c.Ctx, "jobs", client.Message{
			Bytes: []byte("job"), TTL: time.Millisecond, Want: wire.Stored(wire.Flushed),
		})
		c.Check(err)
		c.Until("the dead letter has moved", func() bool { return c.Live("jobs").DeadLettered == 1 })
		res, err := c.Admin(0).Redrive(c.Ctx, "failed", adminclient.RedriveOptions{})
		if c.Check(err); res.Moved != 1 || c.Live("jobs").Ready != 1 {
			t.Errorf("%+v", res)
		}
	})
}

// expireIn publishes messages that die at once.
func expireIn(c *inprocess.Cluster, conn *client.Client, queue string, n int) {
	for range n {
		_, err := conn.PublishMessage(c.Ctx, queue, client.Message{Bytes: []byte("job"), TTL: time.Millisecond})
		c.Check(err)
	}
}

// The originals leave although the node of the exclusive queue does not answer.
func TestExclusiveQueueOfAStoppedNodeHoldsNoDeadLetter(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := inprocess.Start(t, 3)
		pinned := control.PlacementSpec{Nodes: []string{"n1"}}
		c.MakeQueue("failed", control.QueueSpec{Placement: pinned})
		c.MakeQueue("listener", control.QueueSpec{Durability: control.Written, Lifetime: control.Lifetime{
			Exclusive: control.Exclusive{Node: "n3", Incarnation: 1, Connection: 1},
		}})
		c.MakeExchange("dead", control.ExchangeFanout, control.Binding{Queue: "listener"}, control.Binding{Queue: "failed"})
		c.MakeQueue("jobs",
			control.QueueSpec{Placement: pinned, Delivery: control.DeliveryPolicy{DeadLetterExchange: "dead"}})
		conn := c.Client(0)
		expireIn(c, conn, "jobs", 1)
		c.Until("the first has moved", func() bool { return c.Live("jobs").DeadLettered == 1 })
		c.Stop(2)
		expireIn(c, conn, "jobs", 5)
		c.Until("all have moved", func() bool { return c.Live("jobs").DeadLettered == 6 })
		if in := c.Live("failed").In; in != 6 {
			t.Errorf("the lasting queue has got %d copies", in)
		}
	})
}
