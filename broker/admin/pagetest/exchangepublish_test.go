//go:build system

package pagetest

import (
	"fmt"
	"testing"

	"github.com/rabbitmq/amqp091-go"

	"weida/broker"
	"weida/broker/control"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/tier"
)

// A message goes from the view of an exchange to an AMQP consumer, whose connection has a view, and then dies.
func TestBrowserMessageThroughAnExchange(t *testing.T) {
	tier.System(t)
	t.Parallel()
	cluster := configureCluster(t, 1, true)
	cluster.Configs[0].AMQP = broker.AMQPListener{Listen: "127.0.0.1:0", Guest: true}
	cluster.start()
	cluster.MakeExchange("events", control.ExchangeDirect)
	cluster.MakeQueue("dead", control.QueueSpec{})
	cluster.MakeExchange("failed", control.ExchangeFanout)
	cluster.Bind("failed", control.Binding{Queue: "dead"})
	cluster.MakeQueue("jobs", control.QueueSpec{Delivery: control.DeliveryPolicy{DeadLetterExchange: "failed"}})
	const key = "a;b," + markup
	cluster.Bind("events", control.Binding{Queue: "jobs", Key: key})
	conn, err := amqp091.DialConfig(fmt.Sprint("amqp://", cluster.Nodes[0].AMQPAddr()),
		amqp091.Config{Heartbeat: inprocess.Timeout, Properties: amqp091.Table{"connection_name": markup}})
	check(t, err)
	defer conn.Close()
	ch, err := conn.Channel()
	check(t, err)
	deliveries, err := ch.Consume("jobs", "tag"+markup, false, false, false, false, nil)
	check(t, err)

	c := &console{cluster: cluster, tab: openTab(t, cluster.url+"#/exchanges/events")}
	c.allowFailingRequests()
	c.poll(visible("#publish-routing-key"))
	c.press("#publish-send")
	c.shows("#publish-result", "Refused.", "E1024")
	c.fill("#publish-routing-key", key)
	c.fill("#publish-headers", "__TypeId__: order")
	c.press("#publish-send")
	c.shows("#publish-result", "Confirmed: stored:flushed", "jobs: stored")
	c.inspect("exchange-publish")
	d := <-deliveries
	if d.Headers["__TypeId__"] != "order" || d.RoutingKey != key {
		t.Errorf("the consumer got the key %q and the headers %v", d.RoutingKey, d.Headers)
	}
	c.open(action("delete"), "This removes 1 binding: exchange/events -> queue/jobs")
	c.press("#dialog-cancel")

	c.visit("#/connections")
	c.poll(visible("#amqp-connections tbody a"))
	c.press("#amqp-connections tbody a")
	c.shows("#connection", "n1 #1", "Client guest", "Name "+markup, "Unacked 1", "jobs tag"+markup)
	c.inspect("connection")

	check(t, d.Reject(false))
	cluster.Until("the message is dead", func() bool {
		q, err := cluster.Admin(0).Queue(cluster.Ctx, "dead")
		return err == nil && q.Live != nil && q.Live.Present() == 1
	})
	c.open("#connection-actions button", "Close the connection")
	c.submit()
	c.shows("#connection", "This connection has ended")

	c.visit("#/queues/dead")
	c.shows("#peek", "__TypeId__ order", "died in jobs: rejected, 1 time", "sent to events with the key "+key)
	c.assert(`!/weida-(names|deaths)/.test(document.body.innerText) && window.ran === undefined`)
	c.assert(visible("#publish-body") + " && !" + visible("#publish-routing-key"))
}
