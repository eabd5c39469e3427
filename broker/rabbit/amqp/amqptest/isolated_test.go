//go:build full

package amqptest

import (
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker/control"
	"weida/fuzz/testbed/relay"
	"weida/fuzz/testbed/virtual"
)

// The third node has no link, and stores a message in its own queue. Each subscriber has a connection of its own.
func TestSubscriberThatAnIsolatedNodeDidNotKnowIsClosed(t *testing.T) {
	t.Parallel()
	for _, crashes := range []bool{false, true} {
		virtual.Test(t, func(t *testing.T) {
			r, network := startRelayed(t)
			r.MakeQueue("local", onNode("n3"))
			r.MakeQueue("lasting", onNode("n1"))
			r.MakeExchange("inner", control.ExchangeFanout)
			r.MakeExchange("events", control.ExchangeFanout, control.Binding{Queue: "local"},
				control.Binding{Exchange: "inner"})
			r.MakeExchange("unused", control.ExchangeFanout)
			subscribe := func(queue, exchange string) <-chan *amqp091.Error {
				ch := r.channel(r.connect(1))
				r.Check(claim(ch, queue))
				r.Check(ch.QueueBind(queue, "", exchange, false, nil))
				return closure(ch)
			}
			p := r.publisher(r.connect(2))
			r.leadControl(0)
			time.Sleep(time.Second)
			network.Network.Set(relay.Faults{Cut: func(from, to int) bool { return from == 2 || to == 2 }})
			time.Sleep(4 * time.Second)
			direct, chained, other := subscribe("direct", "events"), subscribe("chained", "inner"), subscribe("other", "unused")
			r.Check(r.channel(r.connect(1)).QueueBind("lasting", "", "events", false, nil))
			p.store("events", "", numbered(0))
			if crashes {
				r.crash(network, 2)
			}
			time.Sleep(8 * time.Second)
			later := subscribe("later", "events")
			network.Network.Set(relay.Faults{})
			r.wantException(receive(r, direct), amqp091.ConnectionForced, "missed")
			r.wantException(receive(r, chained), amqp091.ConnectionForced, "missed")
			r.awaitOverrun("queue/lasting", "incomplete", "node n3 was cut off")
			time.Sleep(20 * time.Second)
			select {
			case err := <-other:
				t.Errorf("the subscriber of another exchange is closed: %v", err)
			case err := <-later:
				t.Errorf("the subscriber that came after the last message is closed: %v", err)
			default:
			}
		})
	}
}
