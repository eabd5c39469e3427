package cluster_test

import (
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/internal/testbed/inprocess"
	"weida/internal/testbed/virtual"
)

// While one node is older, what needs version 8 is refused with the reason, and the rest works as before.
func TestAMQPInAMixedCluster(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := inprocess.Start(t, 3, rig.AtVersion(control.MaintenanceVersion), func(c *broker.Config) {
			c.AMQP = broker.AMQPListener{Listen: "127.0.0.1:0", Declare: "admin", Guest: true}
		})
		c.MakeQueue("jobs", control.QueueSpec{Replicas: 3})
		c.Until("version 7", func() bool { return rig.ClusterVersionOf(c.Nodes[2]) == control.MaintenanceVersion })
		for i := range 2 {
			rig.SupportVersion(&c.Configs[i], control.MaxClusterVersion)
			c.Restart(i)
		}
		var conn *amqp091.Connection
		c.Until("the listener serves", func() bool {
			url := "amqp://guest:guest@" + c.Nodes[0].AMQPAddr().String()
			conn, _ = amqp091.DialConfig(url, amqp091.Config{Dial: virtual.Dial})
			return conn != nil && !conn.IsClosed()
		})
		defer conn.Close()
		channel := func() *amqp091.Channel {
			ch, err := conn.Channel()
			c.Check(err)
			return ch
		}
		needVersion8 := func() []error {
			_, length := channel().QueueDeclare("latest", true, false, false, false, amqp091.Table{"x-max-length": 1})
			ch := channel()
			_, exclusive := ch.Consume("jobs", "", false, true, false, false, nil)
			_ = ch.Close() // a refusal has closed it
			ch = channel()
			c.Check(ch.Tx())
			closed := ch.NotifyClose(make(chan *amqp091.Error, 1))
			c.Check(ch.Publish("", "none", false, false, amqp091.Publishing{Headers: amqp091.Table{"CC": []any{"other"}}}))
			further := ch.TxCommit()
			if further != nil {
				further = <-closed
			}
			return []error{
				length, exclusive, further, channel().ExchangeDeclare("by-header", "headers", true, false, false, false, nil),
				channel().ExchangeDeclare("inner", "direct", true, false, true, false, nil),
			}
		}
		withPriority := func() error {
			_, err := channel().Consume("jobs", "", false, false, false, false, amqp091.Table{"x-priority": 5})
			return err
		}
		if err := withPriority(); err == nil || !strings.Contains(err.Error(), "version 9") {
			t.Errorf("a consumer with a priority: %v", err)
		}
		declareStream := func() error {
			_, err := channel().QueueDeclare("events", true, false, false, false, amqp091.Table{"x-queue-type": "stream"})
			return err
		}
		if err := declareStream(); err == nil || !strings.Contains(err.Error(), "version 9") {
			t.Errorf("a stream: %v", err)
		}
		for i, err := range needVersion8() {
			if err == nil || !strings.Contains(err.Error(), "version 8") {
				t.Errorf("request %d: %v", i, err)
			}
		}
		ch := channel()
		_, err := ch.QueueDeclare("own", true, false, false, false, amqp091.Table{"team": "billing"})
		c.Check(err)
		replies, err := ch.Consume("amq.rabbitmq.reply-to", "", true, false, false, false, nil)
		c.Check(err)
		c.Check(ch.Publish("", "own", false, false, amqp091.Publishing{ReplyTo: "amq.rabbitmq.reply-to", Priority: 200}))
		request, _, err := ch.Get("own", true)
		c.Check(err)

		rig.SupportVersion(&c.Configs[2], control.MaxClusterVersion)
		c.Restart(2)
		c.Until("the version has risen", func() bool { return rig.ClusterVersionOf(c.Nodes[0]) == rig.Newest })
		c.Check(ch.Publish("", request.ReplyTo, false, false, amqp091.Publishing{Body: []byte("late")}))
		if reply := <-replies; string(reply.Body) != "late" || request.Priority != 200 {
			t.Errorf("the reply is %q, and the request has the priority %d", reply.Body, request.Priority)
		}
		for _, err := range needVersion8() {
			c.Check(err)
		}
		c.Check(withPriority())
		c.Check(declareStream())

		// An upgraded cluster keeps a global prefetch count beside a later one for each consumer.
		ch = channel()
		c.Check(ch.Qos(1, 0, true))
		c.Check(ch.Qos(5, 0, false))
		for range 2 {
			c.Check(ch.Publish("", "own", false, false, amqp091.Publishing{}))
		}
		_, err = ch.Consume("own", "", false, false, false, false, nil)
		c.Check(err)
		if time.Sleep(5 * time.Second); c.Live("own").Unsettled != 1 {
			t.Errorf("the counts are %+v", c.Live("own"))
		}
	})
}
