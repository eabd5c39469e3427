//go:build full

package cluster_test

import (
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

func TestUpgradedClusterKeepsTheGlobalPrefetchCount(t *testing.T) {
	t.Parallel()
	set := func(a *broker.AMQPListener, value string) { a.GlobalPrefetch = value }
	checkUpgradeSetting(t, set, "replaced", "kept", func(c *inprocess.Cluster, ch *amqp091.Channel, queue string) bool {
		c.Check(ch.Qos(1, 0, true))
		c.Check(ch.Qos(5, 0, false))
		_, err := ch.Consume(queue, "", false, false, false, false, nil)
		c.Check(err)
		time.Sleep(time.Second)
		return c.Live(queue).Unsettled == 2
	})
}

func TestUpgradedClusterKeepsOneHolderAfterACancel(t *testing.T) {
	t.Parallel()
	set := func(a *broker.AMQPListener, value string) { a.Handover = value }
	checkUpgradeSetting(t, set, "immediate", "settled", func(c *inprocess.Cluster, ch *amqp091.Channel, q string) bool {
		c.Check(ch.Qos(1, 0, false))
		for _, tag := range []string{"first", "next"} {
			_, err := ch.Consume(q, tag, false, false, false, false, nil)
			c.Check(err)
		}
		time.Sleep(time.Second)
		c.Check(ch.Cancel("first", false))
		time.Sleep(time.Second)
		return c.Live(q).Unsettled == 2
	})
}

// checkUpgradeSetting checks that a cluster from version 8 behaves as RabbitMQ only with the value current of a
// setting. likeRabbitMQ gets a queue with a single active consumer and two messages.
func checkUpgradeSetting(t *testing.T, set func(*broker.AMQPListener, string), current, former string,
	likeRabbitMQ func(c *inprocess.Cluster, ch *amqp091.Channel, queue string) bool,
) {
	virtual.Test(t, func(t *testing.T) {
		listen := func(value string) inprocess.Option {
			return func(c *broker.Config) {
				c.AMQP = broker.AMQPListener{Listen: "127.0.0.1:0", Declare: "admin", Guest: true}
				set(&c.AMQP, value)
			}
		}
		c := inprocess.Start(t, 1, rig.FoundedAt(8), listen(""))
		c.MakeQueue("first", control.QueueSpec{})
		try := func(queue string) bool {
			conn := rig.DialGuest(c, 0)
			defer conn.Close()
			ch, err := conn.Channel()
			c.Check(err)
			_, err = ch.QueueDeclare(queue, true, false, false, false, amqp091.Table{"x-single-active-consumer": true})
			c.Check(err)
			for range 2 {
				c.Check(ch.Publish("", queue, false, false, amqp091.Publishing{}))
			}
			return likeRabbitMQ(c, ch, queue)
		}
		for _, value := range []string{"", current, former} {
			listen(value)(&c.Configs[0])
			c.Restart(0)
			if like := try("new" + value); like != (value == current) {
				t.Errorf("with the setting %q, the node behaves as RabbitMQ: %t", value, like)
			}
		}
	})
}
