package compat

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rabbitmq/amqp091-go"

	"weida/broker/endpoint"
	"weida/internal/testbed/tier"
)

// A node with the listener opens no AMQP connection while a member runs a release without AMQP, and needs no
// restart afterwards.
func TestAMQPAcrossUpgrade(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	released, current := lastBefore(routingVersion).binary(t), currentBinary(t)
	c := newCluster(t, released, t.TempDir(), "127.0.0.1", 3)
	ports, err := endpoint.FreePorts(1)
	must(t, err)
	address := fmt.Sprint("127.0.0.1:", ports[0])
	c.writeNodeFile(c.nodes[0], fmt.Sprintf("amqp: {listen: %q, guest: true}\n", address))
	c.start(released, c.nodes[1:]...)
	c.start(current, c.nodes[0])
	c.awaitHealthy()

	if _, err := amqp091.Dial("amqp://" + address); err == nil {
		t.Fatal("the listener has opened a connection")
	}
	eventually(t, "the node logs the reason", func() error {
		if tail := c.nodes[0].logTail(); !strings.Contains(tail, "AMQP needs cluster version 7") {
			return fmt.Errorf("its log ends with:\n%s", tail)
		}
		return nil
	})

	for _, n := range c.nodes[1:] {
		c.stop(n)
		c.start(current, n)
		c.awaitHealthy()
	}
	eventually(t, "the listener serves", func() error {
		conn, err := amqp091.Dial("amqp://" + address)
		if err != nil {
			return err
		}
		return conn.Close()
	})
}
