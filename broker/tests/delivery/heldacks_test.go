//go:build full

package delivery_test

import (
	"slices"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

// On a busy disk, an ack waits only if a second node has it, and if its consumer expects redeliveries.
func TestWhichAcksWaitOnABusyDisk(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := inprocess.Start(t, 3, func(c *broker.Config) {
			c.AMQP = broker.AMQPListener{Listen: "127.0.0.1:0", Guest: true}
		})
		c.MakeQueue("load", control.QueueSpec{Replicas: 3})
		c.MakeQueue("q", control.QueueSpec{Replicas: 3})
		time.Sleep(10 * time.Second) // the cluster raises its version, and the queue gets its planned leader
		leader := slices.IndexFunc(c.Nodes, func(n *broker.Node) bool {
			return slices.ContainsFunc(n.Local().Groups, func(g status.Group) bool { return g.Queue == "q" && g.Live != nil })
		})
		publisher := rig.DialGuest(c, 0)
		defer publisher.Close()
		out, err := publisher.Channel()
		c.Check(err)
		busyFor := func(d time.Duration) {
			for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(2 * time.Millisecond) {
				c.Check(out.Publish("", "load", false, false, amqp091.Publishing{}))
			}
		}
		busyFor(3 * time.Second)
		for _, k := range []struct {
			node         int
			noAck, waits bool
		}{{leader, false, false}, {(leader + 1) % 3, true, false}, {(leader + 1) % 3, false, true}} {
			conn := rig.DialGuest(c, k.node)
			ch, err := conn.Channel()
			c.Check(err)
			deliveries, err := ch.Consume("q", "", k.noAck, false, false, false, nil)
			c.Check(err)
			busyFor(100 * time.Millisecond)
			c.Check(out.Publish("", "q", false, false, amqp091.Publishing{}))
			if d := <-deliveries; !k.noAck {
				c.Check(d.Ack(false))
			}
			busyFor(200 * time.Millisecond)
			if waits := c.Live("q").Unsettled > 0; waits != k.waits {
				t.Errorf("%+v: the ack waits: %t", k, waits)
			}
			busyFor(time.Second)
			if live := c.Live("q"); live.Unsettled > 0 {
				t.Errorf("%+v: after a second, the counts are %+v", k, live)
			}
			c.Check(conn.Close())
		}
	})
}
