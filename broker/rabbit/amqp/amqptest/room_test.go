//go:build full

package amqptest

import (
	"strconv"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker/control"
	"weida/fuzz/testbed/relay"
	"weida/fuzz/testbed/virtual"
)

// The consumer is far from the leader, and the publisher is on the leader's node.
func TestQosOkFollowsTheCredit(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r, network := startRelayed(t)
		for _, c := range []struct{ before, after int }{{1, 10}, {20, 22}} {
			q := r.backlog(control.QueueSpec{Replicas: 3, Delivery: control.DeliveryPolicy{TTLZero: true}}, 0)
			leader := network.Leader(q)
			ch, p := r.channel(r.connect((leader+1)%3)), r.channel(r.connect(leader))
			publish := func(n int) {
				for range n {
					r.Check(p.Publish("", q, false, false, amqp091.Publishing{}))
				}
			}
			r.Check(ch.Qos(c.before, 0, true))
			r.subscribe(ch, q)
			publish(1)
			r.wantHeld(q, 1)
			network.Network.Set(relay.Faults{Delay: 10 * time.Millisecond})
			r.Check(ch.Qos(c.after, 0, true))
			publish(c.after - 1)
			r.wantHeld(q, uint64(c.after))
			network.Network.Set(relay.Faults{})
		}
	})
}

func TestQosOkComesWithoutALeader(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r, network := startRelayed(t)
		q, ch := r.backlog(onNode("n3"), 1), r.channel(r.connect(0))
		r.Check(ch.Qos(1, 0, true))
		r.expect(r.subscribe(ch, q), false, 0)
		r.Check(network.Network.Kill(2))
		for count := 2; count < 100; count++ { // the test's context ends if each of them waits
			r.Check(ch.Qos(count, 0, true))
			r.Check(r.Ctx.Err())
		}
	})
}

// The queue is full, and the consumer's ack makes the room for each publish.
func TestPublishDoesNotOvertakeAnAck(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r, network := startRelayed(t)
		for _, refuses := range []bool{false, true} {
			policy := control.DeliveryPolicy{MaxLength: 1, RejectPublish: refuses}
			q := r.backlog(control.QueueSpec{Replicas: 3, Delivery: policy}, 1)
			ch, deliveries := r.consumeWith(r.connect((network.Leader(q)+1)%3), q, 1, nil)
			held := r.expect(deliveries, false, 0)
			r.Check(ch.Confirm(false))
			confirms := ch.NotifyPublish(make(chan amqp091.Confirmation, 1))
			publish := func(n int) {
				r.Check(ch.Publish("", q, false, false, amqp091.Publishing{Body: []byte(strconv.Itoa(n))}))
				if !receive(r, confirms).Ack {
					t.Fatalf("message %d is refused", n)
				}
			}
			publish(1)
			network.Network.Set(relay.Faults{Delay: time.Millisecond})
			for n := 1; n <= 20; n++ {
				r.Check(held.Ack(false))
				publish(n + 1)
				held = r.expect(deliveries, false, n)
			}
		}
	})
}

// One ack is a small step beside the unused credit.
func TestBurstFindsTheRoomOfAnEarlierAck(t *testing.T) {
	for name, c := range dropping {
		virtual.Run(t, name, func(t *testing.T) {
			const prefetch = 20
			r := start(t, 1)
			q := r.backlog(control.QueueSpec{Delivery: c.policy}, 0)
			_, deliveries := r.consumeWith(r.connect(0), q, prefetch, nil)
			p := r.channel(r.connect(0))
			r.Check(p.Tx())
			publish := func(n int) {
				for range n {
					r.Check(p.Publish("", q, false, false, amqp091.Publishing{Expiration: c.expiration}))
				}
				r.Check(p.TxCommit())
			}
			publish(1)
			r.Check(receive(r, deliveries).Ack(false))
			r.wantHeld(q, 0)
			publish(prefetch)
			r.wantHeld(q, prefetch)
		})
	}
}

// A worker with a prefetch count of 1 acknowledges each message, and publishes another one to its full queue.
func TestAckMakesRoomInATransactionAndForAnotherChannel(t *testing.T) {
	for name, transacted := range map[string]bool{"transaction": true, "another channel": false} {
		virtual.Run(t, name, func(t *testing.T) {
			r, network := startRelayed(t)
			network.Network.Set(relay.Faults{Delay: time.Millisecond})
			for _, policy := range []control.DeliveryPolicy{
				{MaxLength: 1}, {MaxLength: 1, RejectPublish: true}, {TTLZero: true}, {MaxLengthZero: true},
			} {
				q, ready := r.backlog(control.QueueSpec{Replicas: 3, Delivery: policy}, 0), int(policy.MaxLength)
				conn := r.connect((network.Leader(q) + 1) % 3)
				ch, deliveries := r.consumeWith(conn, q, 1, nil)
				if !transacted {
					ch = r.channel(conn)
				}
				r.Check(ch.Tx())
				publish := func(n int) {
					r.Check(ch.Publish("", q, false, false, amqp091.Publishing{Body: []byte(strconv.Itoa(n))}))
					r.Check(ch.TxCommit())
				}
				for n := range ready + 1 {
					publish(n)
				}
				for n := range 10 {
					r.Check(r.expect(deliveries, false, n).Ack(false))
					publish(n + ready + 1)
				}
				r.wantHeld(q, 1)
			}
		})
	}
}
