//go:build system

package pagetest

import (
	"fmt"
	"testing"

	"github.com/rabbitmq/amqp091-go"

	"weida/broker"
	"weida/broker/control"
	"weida/fuzz/testbed/tier"
)

func TestBrowserFullQueueWithAnAMQPMessage(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := configureCluster(t, 1, true)
	c.Configs[0].AMQP = broker.AMQPListener{Listen: "127.0.0.1:0", Guest: true}
	c.start()
	c.MakeQueue("jobs", control.QueueSpec{Limits: control.QueueLimits{Messages: 1}})
	conn, err := amqp091.Dial(fmt.Sprint("amqp://", c.Nodes[0].AMQPAddr()))
	check(t, err)
	defer conn.Close()
	ch, err := conn.Channel()
	check(t, err)
	for range 2 {
		check(t, ch.Publish("", "jobs", false, false, amqp091.Publishing{ContentType: "a/b", CorrelationId: "order-7"}))
	}
	p := openTab(t, c.url)
	p.shows("body", "full refusing messages", "limits.messages of 1")
	p.visit("#/queues/jobs")
	p.shows("#queue-health", "full")
	p.shows("#queue-notices", "limits.messages of 1", "1 recently")
	p.shows("#peek-card", "correlation-id order-7")
	p.assert(`!document.body.innerText.includes("amqp.properties")`)
}
