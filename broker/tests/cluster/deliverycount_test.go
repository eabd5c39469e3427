//go:build full

package cluster_test

import (
	"strconv"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker"
	"weida/broker/tests/internal/rig"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

// Watermill refuses a message with an integer header, so it never ends if its redelivery has x-delivery-count.
func TestDeliveryCountFollowsTheDeclareAndTheSetting(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		setting := ""
		listen := func(c *broker.Config) {
			c.AMQP = broker.AMQPListener{Listen: "127.0.0.1:0", Declare: "admin", Guest: true, DeliveryCount: setting}
		}
		restart := func(c *inprocess.Cluster) {
			listen(&c.Configs[0])
			c.Restart(0)
		}
		queues := 0
		want := func(c *inprocess.Cluster, counted bool, arguments amqp091.Table) {
			t.Helper()
			queues++
			if got := redeliveryIsCounted(c, strconv.Itoa(queues), arguments); got != counted {
				t.Errorf("with the setting %q and %v: counted=%t", setting, arguments, got)
			}
		}
		upgraded := inprocess.Start(t, 1, listen, rig.FoundedAt(7))
		want(upgraded, true, nil)
		restart(upgraded)
		want(upgraded, true, nil)

		fresh := inprocess.Start(t, 1, listen)
		want(fresh, false, nil)
		want(fresh, false, amqp091.Table{"x-queue-type": "classic"})
		want(fresh, true, amqp091.Table{"x-queue-type": "quorum"})
		want(fresh, true, amqp091.Table{"x-delivery-limit": 5})

		setting = "quorum"
		restart(upgraded)
		want(upgraded, false, nil)
		setting = "always"
		restart(fresh)
		want(fresh, true, nil)
	})
}

func redeliveryIsCounted(c *inprocess.Cluster, queue string, arguments amqp091.Table) bool {
	var conn *amqp091.Connection
	c.Until("the listener serves", func() bool {
		var err error
		conn, err = amqp091.DialConfig("amqp://guest:guest@"+c.Nodes[0].AMQPAddr().String(),
			amqp091.Config{Dial: virtual.Dial})
		return err == nil
	})
	defer conn.Close()
	ch, err := conn.Channel()
	c.Check(err)
	_, err = ch.QueueDeclare(queue, true, false, false, false, arguments)
	c.Check(err)
	c.Check(ch.Publish("", queue, false, false, amqp091.Publishing{}))
	deliveries, err := ch.Consume(queue, "", false, false, false, false, nil)
	c.Check(err)
	c.Check((<-deliveries).Nack(false, true))
	again := <-deliveries
	c.Check(again.Ack(false))
	return again.Headers["x-delivery-count"] == int64(1)
}
