//go:build full

package amqptest

import (
	"strconv"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker/control"
)

// The test runs in real time, where the client's next method can overtake the node's writer.
func TestGetWithoutAckEmptiesAMessageGroup(t *testing.T) {
	t.Parallel()
	const messages = 1000
	r := start(t, 1)
	r.stream(0) // waits for the cluster version
	spec := control.QueueSpec{Durability: control.Written}
	spec.Delivery.GroupConcurrency = 1
	r.MakeQueue("turns", spec)
	conn := r.connect(0)
	p, ch := r.publisher(conn), r.channel(conn)
	for n := range messages {
		p.store("", "turns", amqp091.Publishing{Body: []byte(strconv.Itoa(n)), Headers: amqp091.Table{"x-weida-group": "a"}})
	}
	for n := range messages {
		if d, ok, err := ch.Get("turns", true); err != nil || !ok || string(d.Body) != strconv.Itoa(n) {
			t.Fatalf("get %d gives %q, %v, %v", n, d.Body, ok, err)
		}
	}
}
