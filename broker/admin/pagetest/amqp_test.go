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

func TestBrowserAMQP(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := configureCluster(t, 1, false)
	c.Configs[0].AMQP = broker.AMQPListener{Listen: "127.0.0.1:0", Guest: true}
	c.start()
	c.MakeQueue("jobs", control.QueueSpec{})
	p := openTab(t, c.url+"#/connections")
	p.shows("#connections", "There are no AMQP connections.", "There are no AMQP consumers.")

	connect := func(name string) *amqp091.Connection {
		conn, err := amqp091.DialConfig(fmt.Sprint("amqp://", c.Nodes[0].AMQPAddr()),
			amqp091.Config{Heartbeat: inprocess.Timeout, Properties: amqp091.Table{"connection_name": name}})
		check(t, err)
		t.Cleanup(func() { conn.Close() })
		return conn
	}
	ch, err := connect(markup).Channel()
	check(t, err)
	check(t, ch.Qos(7, 0, false))
	_, err = ch.Consume("jobs", "tag"+markup, false, false, false, false, nil)
	check(t, err)
	p.shows("#connections", "n1 #1 guest "+markup, "jobs tag"+markup+" guest n1 #1, channel 1 7 0")
	p.assert(`document.querySelector("img") === null && window.ran === undefined`)
	p.inspect("amqp")

	for i := range 50 {
		connect(fmt.Sprint("worker-", i))
	}
	p.shows("#amqp-connections", "worker-48", "Next")
	p.press("#amqp-connections .pager button:last-child")
	p.shows("#amqp-connections", "worker-49")
}
