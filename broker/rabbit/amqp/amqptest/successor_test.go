//go:build full

package amqptest

import (
	"bytes"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker/control"
	"weida/broker/wire/amqp/frame"
	"weida/fuzz/testbed/relay"
	"weida/fuzz/testbed/virtual"
)

// The first consumer has messages in its socket, on its node and at the leader when its connection is lost.
func TestSuccessorOfALostConsumerGetsTheMessagesInOrder(t *testing.T) {
	for name, exclusive := range map[string]bool{"waits for the count": false, "exclusive": true} {
		virtual.Run(t, name, func(t *testing.T) {
			r, network := startRelayed(t)
			q, bodies := r.backlog(onNode("n1"), 0), sizedBodies(1500, 3000)
			lost, conn := r.openRaw(1, frame.ConnectionTuneOk{}), r.connect(0)
			lost.write(methodFrames(1, &frame.BasicConsume{Queue: q, Exclusive: exclusive}))
			awaitMethod[*frame.BasicConsumeOk](lost)
			r.store(q, bodies...)
			r.awaitCounts(q, 0, uint64(len(bodies)))
			ch := r.channel(conn)
			network.Network.Set(relay.Faults{Delay: 10 * time.Millisecond})
			r.Check(lost.socket.Close())
			for !exclusive {
				state, err := ch.QueueDeclarePassive(q, true, false, false, false, nil)
				if r.Check(err); state.Consumers == 0 {
					if state.Messages != len(bodies) {
						t.Errorf("the queue has no consumer, and only %d messages are ready", state.Messages)
					}
					break
				}
				time.Sleep(time.Millisecond)
			}
			deliveries, err := ch.Consume(q, "", true, exclusive, false, false, nil)
			for err != nil && r.Ctx.Err() == nil {
				time.Sleep(time.Millisecond)
				deliveries, err = r.channel(conn).Consume(q, "", true, exclusive, false, false, nil)
			}
			r.Check(err)
			for i, want := range bodies {
				if d := receive(r, deliveries); !bytes.Equal(d.Body, want) {
					t.Fatalf("delivery %d is message %.4q", i, d.Body)
				}
			}
		})
	}
}

// A consumer that may resume holds its messages, so its queue is in use.
func TestConsumerCountsUntilItsMessagesReturn(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r, network := startRelayed(t)
		q := r.backlog(control.QueueSpec{Replicas: 3}, 2)
		dies := network.Leader(q)
		_, old := r.consumeWith(r.connect(dies), q, 1, nil)
		r.expect(old, false, 0)
		conn, term := r.connect((dies+1)%3), r.Live(q).Term
		r.Check(network.Network.Kill(dies))
		r.Until("another node leads", func() bool { return r.Live(q).Term > term })
		_, err := r.channel(conn).QueueDelete(q, true, false, false)
		r.wantException(err, amqp091.PreconditionFailed, "in use")
		ch := r.channel(conn)
		r.Until("the queue has no consumer", func() bool {
			time.Sleep(time.Second)
			state, err := ch.QueueDeclarePassive(q, true, false, false, false, nil)
			return err == nil && state.Consumers == 0
		})
		deliveries := r.subscribe(ch, q)
		r.expect(deliveries, true, 0)
		r.expect(deliveries, false, 1)
	})
}

func TestSuccessorOfACancelledSingleActiveConsumerBeginsAtOnce(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r, network := startRelayed(t)
		q := r.backlog(control.QueueSpec{Replicas: 3, Delivery: control.DeliveryPolicy{SingleActiveConsumer: true}}, 5)
		leader := network.Leader(q)
		conn := r.connect((leader + 1) % 3)
		cancelled, first := r.consumeWith(conn, q, 2, nil)
		held := r.expect(first, false, 0, 1)
		closed, second := r.consumeWith(conn, q, 1, nil)
		_, third := r.consumeWith(conn, q, 10, nil)
		r.Check(cancelled.Cancel(q, false))
		d := r.expect(second, false, 2)

		r.Check(network.Network.Kill(leader))
		r.Check(d.Ack(false))
		r.expect(second, false, 3)

		r.Check(closed.Close()) // its message returns before the successor begins
		r.expect(third, true, 3)
		r.expect(third, false, 4)
		r.Check(held.Nack(false, true))
		r.expect(third, true, 1)
	})
}
