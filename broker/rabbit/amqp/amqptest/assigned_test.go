//go:build full

package amqptest

import (
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker/control"
	"weida/broker/wire/amqp/frame"
	"weida/fuzz/testbed/relay"
	"weida/fuzz/testbed/virtual"
)

// dropping has the ways in which a queue drops a message that returns to it.
var dropping = map[string]struct {
	policy     control.DeliveryPolicy
	expiration string
}{
	"ttl":        {policy: control.DeliveryPolicy{TTLZero: true}},
	"length":     {policy: control.DeliveryPolicy{MaxLength: 2}},
	"expiration": {expiration: "0"},
}

// publishSteadily publishes the numbers below n, one each millisecond. It calls halfway in the middle.
func (r rig) publishSteadily(node int, queue, expiration string, n int, halfway func()) {
	ch := r.channel(r.connect(node))
	for i := range n {
		if i == n/2 {
			halfway()
		}
		r.Check(ch.Publish("", queue, false, false, amqp091.Publishing{Body: fmt.Append(nil, i), Expiration: expiration}))
		time.Sleep(time.Millisecond)
	}
}

func TestCancelDropsNothingWhileAnotherConsumerHasRoom(t *testing.T) {
	const n = 100
	for name, c := range dropping {
		virtual.Run(t, name, func(t *testing.T) {
			r, network := startRelayed(t)
			for _, c.policy.SingleActiveConsumer = range []bool{false, true} {
				q := r.backlog(control.QueueSpec{Replicas: 3, Delivery: c.policy}, 0)
				leader := network.Leader(q)
				leaves := r.openRaw((leader+1)%3, frame.ConnectionTuneOk{})
				leaves.write(methodFrames(1, &frame.BasicConsume{Queue: q, ConsumerTag: "leaves"}))
				awaitMethod[*frame.BasicConsumeOk](leaves)
				_, stays := r.consumeWith(r.connect(leader), q, n, nil)
				network.Network.Set(relay.Faults{Delay: 3 * time.Millisecond})
				r.publishSteadily(leader, q, c.expiration, n, func() {
					leaves.write(methodFrames(1, &frame.BasicCancel{ConsumerTag: "leaves"}))
				})
				r.wantHeld(q, n)
				var got []int
				for !slices.Contains(got, n-1) {
					number, err := strconv.Atoi(string(receive(r, stays).Body))
					r.Check(err)
					got = append(got, number)
				}
				if !slices.IsSorted(got) {
					t.Errorf("the remaining consumer got %v", got)
				}
			}
		})
	}
}

func TestChangeOfLeaderDropsNothingWhileTheConsumerHasRoom(t *testing.T) {
	const n = 100
	for name, c := range dropping {
		virtual.Run(t, name, func(t *testing.T) {
			r, network := startRelayed(t)
			q := r.backlog(control.QueueSpec{Replicas: 3, Delivery: c.policy}, 0)
			leader := network.Leader(q)
			_, deliveries := r.consumeWith(r.connect((leader+1)%3), q, n, nil)
			network.Network.Set(relay.Faults{Delay: 3 * time.Millisecond})
			r.publishSteadily((leader+2)%3, q, c.expiration, n, func() { r.Check(network.Network.Kill(leader)) })
			var last amqp091.Delivery
			for i := range n {
				last = r.expect(deliveries, false, i)
			}
			// The deliveries that were sent again have left the credit exact.
			r.Check(last.Ack(true))
			r.wantHeld(q, 0)
			r.publishSteadily((leader+2)%3, q, c.expiration, n+1, func() {})
			r.wantHeld(q, n)
		})
	}
}

// Either the lower count or a second consumer has room for all messages.
func TestLowerCountDropsNothing(t *testing.T) {
	const n = 60
	for name, c := range dropping {
		virtual.Run(t, name, func(t *testing.T) {
			r, network := startRelayed(t)
			for _, lower := range []frame.BasicQos{
				{PrefetchCount: n}, {PrefetchCount: n, Global: true}, {PrefetchCount: 1}, {PrefetchCount: 1, Global: true},
			} {
				q := r.backlog(control.QueueSpec{Replicas: 3, Delivery: c.policy}, 0)
				leader := network.Leader(q)
				first := r.openRaw((leader+1)%3, frame.ConnectionTuneOk{})
				first.write(methodFrames(1,
					&frame.BasicQos{PrefetchCount: 2 * n, Global: lower.Global}, &frame.BasicConsume{Queue: q}))
				awaitMethod[*frame.BasicConsumeOk](first)
				if lower.PrefetchCount < n {
					r.consumeWith(r.connect(leader), q, n, nil)
				}
				network.Network.Set(relay.Faults{Delay: 3 * time.Millisecond})
				halfway := func() { first.write(methodFrames(1, &lower)) }
				if !lower.Global { // the count applies 200 ms later, unless a basic.consume follows
					r.publishSteadily(leader, q, c.expiration, 1, func() {})
					first.write(methodFrames(1, &frame.BasicAck{DeliveryTag: awaitMethod[*frame.BasicDeliver](first).DeliveryTag}))
					halfway()
					halfway = func() {}
					time.Sleep(150 * time.Millisecond)
				}
				r.publishSteadily(leader, q, c.expiration, n, halfway)
				r.wantHeld(q, n)
				if lower.PrefetchCount == n { // the lower count holds
					r.publishSteadily(leader, q, c.expiration, 4, func() {})
					r.wantHeld(q, n)
				}
			}
		})
	}
}

func TestConsumerWithoutACountKeepsItsMessagesWhileItDoesNotRead(t *testing.T) {
	for _, c := range []struct{ messages, size int }{{12, 400 << 10}, {150, 16 << 10}} {
		virtual.Run(t, strconv.Itoa(c.size), func(t *testing.T) {
			r := start(t, 1)
			q := r.backlog(control.QueueSpec{Delivery: control.DeliveryPolicy{TTLZero: true}}, 0)
			stalled := r.openRaw(0, frame.ConnectionTuneOk{})
			r.Check(stalled.socket.SetReadBuffer(64 << 10))
			stalled.write(methodFrames(1, &frame.BasicConsume{Queue: q}))
			awaitMethod[*frame.BasicConsumeOk](stalled)
			for range 2 {
				r.store(q, sizedBodies(c.messages/2, c.size)...)
				time.Sleep(5 * time.Second)
			}
			r.wantHeld(q, uint64(c.messages))
			for range c.messages {
				awaitMethod[*frame.BasicDeliver](stalled)
			}
		})
	}
}

// stalledConsumer consumes a queue with a prefetch count of 100, and reads only when the test does.
func (r rig) stalledConsumer(node int, queue string, global bool) *rawClient {
	c := r.openRaw(node, frame.ConnectionTuneOk{})
	r.Check(c.socket.SetReadBuffer(64 << 10))
	c.write(methodFrames(1,
		&frame.BasicQos{PrefetchCount: 100, Global: global}, &frame.BasicConsume{Queue: queue}))
	awaitMethod[*frame.BasicConsumeOk](c)
	return c
}

func TestSlowReaderGetsItsAssignedMessagesThroughAChangeOfLeader(t *testing.T) {
	const n = 30
	for name, method := range map[string]frame.Method{
		"count":  &frame.BasicQos{PrefetchCount: 1},
		"global": &frame.BasicQos{PrefetchCount: 1, Global: true},
	} {
		virtual.Run(t, name, func(t *testing.T) {
			r, network := startRelayed(t)
			q := r.backlog(control.QueueSpec{Replicas: 3, Delivery: control.DeliveryPolicy{TTLZero: true}}, 0)
			other := (network.Leader(q) + 1) % 3
			slow := r.stalledConsumer(other, q, name == "global")
			r.store(q, sizedBodies(n, 60<<10)...)
			slow.write(methodFrames(1, method, &frame.BasicAck{DeliveryTag: 1}))
			time.Sleep(time.Second)
			if held := r.Live(q).Unsettled; held != n-1 {
				t.Fatalf("the consumer holds %d messages after an ack, want %d", held, n-1)
			}
			r.Check(errorOf(r.Admin(0).TransferLeader(r.Ctx, "queue/"+q, fmt.Sprint("n", other+1), false)))
			for range n {
				time.Sleep(400 * time.Millisecond)
				awaitMethod[*frame.BasicDeliver](slow)
			}
			r.wantHeld(q, n-1)
		})
	}
}

func TestRunningConsumerFollowsANewMaximumLength(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		q := r.backlog(control.QueueSpec{}, 0)
		r.stalledConsumer(0, q, false)
		spec := control.QueueSpec{Delivery: control.DeliveryPolicy{MaxLength: 2}}
		r.Change(control.Mutation{Verb: control.Apply, Kind: control.KindQueue, Name: q, Queue: &spec})
		r.store(q, sizedBodies(30, 400<<10)...)
		time.Sleep(5 * time.Second)
		r.wantHeld(q, 30)
	})
}

func TestRequeueDuringAChangeOfLeaderFindsTheCredit(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r, network := startRelayed(t)
		q := r.backlog(control.QueueSpec{Replicas: 3, Delivery: control.DeliveryPolicy{MaxLength: 2}}, 0)
		leader := network.Leader(q)
		_, deliveries := r.consumeWith(r.connect((leader+1)%3), q, 20, nil)
		r.publishSteadily((leader+1)%3, q, "", 5, func() {})
		last := r.expect(deliveries, false, 0, 1, 2, 3, 4)
		r.Check(network.Network.Kill(leader))
		r.Check(last.Nack(true, true))
		r.expect(deliveries, true, 0, 1, 2, 3, 4)
	})
}

// In one of the two runs, the consumer that requeues is on the next leader's node, and returns first.
func TestRequeueDuringAChangeOfLeaderWaitsForOtherConsumers(t *testing.T) {
	for _, next := range []int{1, 2} {
		virtual.Run(t, strconv.Itoa(next), func(t *testing.T) {
			r, network := startRelayed(t)
			q := r.backlog(control.QueueSpec{Replicas: 3, Delivery: control.DeliveryPolicy{MaxLength: 2}}, 0)
			leader := network.Leader(q)
			first, deliveries := r.consumeWith(r.connect((leader+next)%3), q, 5, nil)
			r.publishSteadily((leader+next)%3, q, "", 5, func() {})
			last := r.expect(deliveries, false, 0, 1, 2, 3, 4)
			r.Check(first.Cancel(q, false))
			_, others := r.consumeWith(r.connect((leader+3-next)%3), q, 20, nil)
			network.Network.Set(relay.Faults{Delay: 10 * time.Millisecond})
			r.Check(network.Network.Kill(leader))
			r.Check(last.Nack(true, true))
			r.expect(others, true, 0, 1, 2, 3, 4)
		})
	}
}
