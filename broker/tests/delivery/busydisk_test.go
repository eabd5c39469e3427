//go:build full

package delivery_test

import (
	"slices"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

// An election takes many seconds on slow disks, and the planned leader would be no faster.
func TestLeaderDoesNotReturnToASlowNode(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := inprocess.Relay(inprocess.New(t, 3))
		c.StartAll()
		c.MakeQueue("q", control.QueueSpec{Replicas: 3})
		planned := c.Nodes[c.Leader("q")]
		leads := func(n *broker.Node) bool { return rig.ReplicaOf(n, "q").Leadership().Local != nil }
		rig.PartsOf(planned).Host.SetSlow(true)
		c.Until("another node leads", func() bool { return !leads(planned) && slices.ContainsFunc(c.Nodes, leads) })
		leader := c.Nodes[slices.IndexFunc(c.Nodes, leads)]
		for _, n := range c.Nodes {
			rig.PartsOf(n).Host.SetSlow(n != leader)
		}
		time.Sleep(time.Second)
		rig.PartsOf(leader).Host.SetSlow(true)
		time.Sleep(time.Minute)
		if !leads(leader) {
			t.Error("the leadership has moved between equally slow nodes")
		}

		for _, n := range c.Nodes {
			rig.PartsOf(n).Host.SetSlow(false)
		}
		c.Until("the planned node leads again", func() bool { return leads(planned) })
	})
}

// If all nodes stop together, no next leader gets the acks that this one holds.
func TestStoppingNodeHoldsNoAck(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := inprocess.Relay(inprocess.New(t, 3, func(c *broker.Config) {
			c.AMQP = broker.AMQPListener{Listen: "127.0.0.1:0", Declare: "admin", Guest: true}
		}))
		c.StartAll()
		c.MakeQueue("q", control.QueueSpec{Replicas: 3})
		c.MakeQueue("load", control.QueueSpec{Replicas: 3})
		leader := c.Leader("q")
		front, third := (leader+1)%3, (leader+2)%3
		c.Until("the version rises", func() bool { return c.Nodes[front].Registry().ClusterVersion == rig.Newest })
		conn := rig.DialGuest(c.Cluster, front)
		defer conn.Close()
		ch, err := conn.Channel()
		c.Check(err)
		deliveries, err := ch.Consume("q", "", false, false, false, false, nil)
		c.Check(err)
		for range 2 {
			c.Check(ch.Publish("", "q", false, false, amqp091.Publishing{}))
		}
		first, second := <-deliveries, <-deliveries
		for !rig.PartsOf(c.Nodes[leader]).Host.DiskBusy() {
			c.Check(c.Ctx.Err())
			c.Check(ch.Publish("", "load", false, false, amqp091.Publishing{}))
			time.Sleep(2 * time.Millisecond)
		}
		wantStored := func(when string, acks uint64) {
			if got := c.Live("q").Accepted; got != acks {
				t.Fatalf("%s, %d acks are stored, want %d", when, got, acks)
			}
		}

		c.Check(first.Ack(false))
		rig.PartsOf(c.Nodes[front]).HandOver()
		rig.PartsOf(c.Nodes[third]).HandOver()
		time.Sleep(100 * time.Millisecond)
		wantStored("while the leader runs", 0)
		rig.PartsOf(c.Nodes[leader]).HandOver()
		wantStored("before it hands over", 1)
		c.Check(second.Ack(false))
		time.Sleep(100 * time.Millisecond)
		wantStored("after a further ack", 2)
	})
}
