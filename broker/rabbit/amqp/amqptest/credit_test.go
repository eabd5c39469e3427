//go:build full

package amqptest

import (
	"slices"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker/control"
	"weida/broker/wire/amqp/frame"
	"weida/fuzz/testbed/relay"
	"weida/fuzz/testbed/virtual"
)

// consumeWith starts a consumer with acks on a new channel.
func (r rig) consumeWith(conn *amqp091.Connection, queue string, prefetch int, arguments amqp091.Table) (
	*amqp091.Channel, <-chan amqp091.Delivery,
) {
	r.T.Helper()
	ch := r.channel(conn)
	r.Check(ch.Qos(prefetch, 0, false))
	deliveries, err := ch.Consume(queue, queue, false, false, false, false, arguments)
	r.Check(err)
	return ch, deliveries
}

// wantHeld fails the test unless a queue has so many unsettled messages once all has come to rest.
func (r rig) wantHeld(queue string, n uint64) {
	r.T.Helper()
	time.Sleep(5 * time.Second)
	if got := r.Live(queue).Unsettled; got != n {
		r.T.Fatalf("the consumers of %s hold %d messages, want %d", queue, got, n)
	}
}

// The bodies of the last case are four times the node's pool.
func TestWaitingConsumerGetsAWholeCommit(t *testing.T) {
	const burst = 1000
	short, brief := amqp091.Table{"x-max-length": 100}, amqp091.Table{"x-message-ttl": 0}
	for _, c := range []struct {
		name, expiration string
		arguments        amqp091.Table
		prefetch, size   int
		noAck            bool
	}{
		{name: "length", arguments: short, prefetch: burst},
		{name: "length without a count", arguments: short},
		{name: "length without acks", arguments: short, prefetch: 1, noAck: true},
		{name: "ttl", arguments: brief, prefetch: burst},
		{name: "expiration", expiration: "0"},
		{name: "large", arguments: short, prefetch: burst, size: 16 << 10},
	} {
		virtual.Run(t, c.name, func(t *testing.T) {
			const pool = 4 << 20
			r := startWithPools(t, pool)
			q, ch, p := unique("burst"), r.channel(r.connect(0)), r.channel(r.connect(0))
			r.Check(errorOf(ch.QueueDeclare(q, false, false, false, false, c.arguments)))
			r.Check(ch.Qos(c.prefetch, 0, false))
			deliveries, err := ch.Consume(q, "", c.noAck, false, false, false, nil)
			r.Check(err)
			bodies := sizedBodies(burst, max(c.size, 4))
			if c.size > 0 { // a transaction would not fit into the pool
				r.store(q, bodies...)
			} else {
				r.Check(p.Tx())
				for _, body := range bodies {
					r.Check(p.Publish("", q, false, false, amqp091.Publishing{Body: body, Expiration: c.expiration}))
				}
				r.Check(p.TxCommit())
			}
			for i, want := range bodies {
				if d := receive(r, deliveries); !slices.Equal(d.Body, want) {
					t.Fatalf("message %d is %.4q", i, d.Body)
				}
			}
			if m := r.memory().Outgoing; m.Full {
				t.Errorf("the pool is %+v", m)
			}
		})
	}
}

// The queue assigns all messages to a consumer that does not read, and the node fetches only some. They return as
// first deliveries, unless a prefetch count and a maximum length both ask to keep them.
func TestStalledConsumerAndABurst(t *testing.T) {
	const messages, size, pool = 700, 16 << 10, 8 << 20
	for _, c := range []struct {
		name      string
		maxLength uint64
		prefetch  uint16
		keeps     bool
	}{{"plain", 0, 0, false}, {"limited", messages, 0, false}, {"limited with a count", 10, messages, true}} {
		virtual.Run(t, c.name, func(t *testing.T) {
			r := startWithPools(t, pool)
			spec := control.QueueSpec{Durability: control.Written, Delivery: control.DeliveryPolicy{MaxLength: c.maxLength}}
			q, stalled := r.backlog(spec, 0), r.openRaw(0, frame.ConnectionTuneOk{})
			r.Check(stalled.socket.SetReadBuffer(64 << 10))
			stalled.write(methodFrames(1, &frame.BasicQos{PrefetchCount: c.prefetch}, &frame.BasicConsume{Queue: q}))
			awaitMethod[*frame.BasicConsumeOk](stalled)
			r.store(q, sizedBodies(messages, size)...)
			time.Sleep(5 * time.Second)
			held := r.Live(q).Unsettled
			if m := r.memory().Outgoing; m.Used > pool/2 || c.keeps != (held > messages/2) {
				t.Fatalf("the consumer holds %d messages, and the pool is %+v", held, m)
			}
			for tag := range uint64(messages) {
				if d := awaitMethod[*frame.BasicDeliver](stalled); d.Redelivered || d.DeliveryTag != tag+1 {
					t.Fatalf("delivery %d is %+v", tag+1, d)
				}
			}
			stalled.write(methodFrames(1, &frame.BasicAck{Multiple: true}))
			r.awaitCounts(q, 0, 0)
		})
	}
}

func TestQosBeforeAConsumeLeavesRunningConsumers(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		ch := r.channel(r.connect(0))
		var queues []string
		counts := []int{1, 20, 3, 0}
		for _, count := range counts {
			queues = append(queues, r.backlog(control.QueueSpec{}, 30))
			r.Check(ch.Qos(count, 0, false))
			r.Check(errorOf(ch.QueueDeclare(unique("other"), false, false, false, false, nil)))
			r.subscribe(ch, queues[len(queues)-1])
		}
		for i, want := range []uint64{1, 20, 3, 30} {
			r.wantHeld(queues[i], want)
		}
		r.Check(ch.Ack(2, false)) // the second consumer still has its own count
		r.wantHeld(queues[1], 20)

		r.Check(ch.Qos(4, 0, false))
		r.Check(ch.Qos(5, 0, false))
		r.wantHeld(queues[0], 5)
		r.Check(ch.Qos(6, 0, false))
		r.wantHeld(queues[0], 6)
		r.Check(ch.Qos(25, 0, false))
		r.subscribe(ch, r.backlog(control.QueueSpec{}, 0))
		r.wantHeld(queues[0], 6)
	})
}

func TestLateConsumeGivesRunningConsumersTheirCountsBack(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		first, second, ch := r.backlog(control.QueueSpec{}, 30), r.backlog(control.QueueSpec{}, 30), r.channel(r.connect(0))
		r.Check(ch.Qos(10, 0, false))
		r.subscribe(ch, first)
		r.wantHeld(first, 10)
		r.Check(ch.Qos(2, 0, false))
		time.Sleep(time.Second)
		r.subscribe(ch, second)
		r.Check(ch.Ack(10, true))
		r.wantHeld(first, 10)
		r.wantHeld(second, 2)
	})
}

func TestRestoredQosLeavesRunningConsumers(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const usual = 20
		r := start(t, 1)
		ch := r.channel(r.connect(0))
		r.Check(ch.Qos(usual, 0, false))
		queues := make(map[int]string)
		for _, count := range []int{1, 10, 2} {
			queues[count] = r.backlog(control.QueueSpec{}, 30)
			r.Check(ch.Qos(count, 0, false))
			r.subscribe(ch, queues[count])
			r.Check(ch.Qos(usual, 0, false))
		}
		for count, queue := range queues {
			r.wantHeld(queue, uint64(count))
		}
	})
}

func TestCountForEachConsumerEndsTheGlobalOne(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		first, second, ch := r.backlog(control.QueueSpec{}, 9), r.backlog(control.QueueSpec{}, 9), r.channel(r.connect(0))
		r.Check(ch.Qos(1, 0, true))
		r.Check(ch.Qos(3, 0, false))
		r.subscribe(ch, first)
		r.wantHeld(first, 3)
		r.Check(ch.Qos(20, 0, true)) // the reverse does not hold
		r.subscribe(ch, second)
		r.wantHeld(second, 3)
	})
}

func TestFullChannelLeavesMessagesToOthers(t *testing.T) {
	for name, fillsFirst := range map[string]bool{"full before": true, "full after": false} {
		virtual.Run(t, name, func(t *testing.T) {
			r := start(t, 1)
			first, second := r.backlog(control.QueueSpec{}, 0), r.backlog(control.QueueSpec{}, 0)
			ch := r.channel(r.connect(0))
			r.Check(ch.Qos(4, 0, true))
			busy := r.subscribe(ch, first)
			fill := func() {
				r.store(first, sizedBodies(4, 1)...)
				r.expect(busy, false, 0, 1, 2, 3)
			}
			if fillsFirst {
				fill()
			}
			idle := r.subscribe(ch, second)
			if !fillsFirst {
				fill()
			}
			other, deliveries := r.consumeWith(r.connect(0), second, 0, nil)
			r.store(second, sizedBodies(10, 1)...)
			for range 10 {
				if d := receive(r, deliveries); d.Redelivered {
					t.Errorf("message %s is marked as redelivered", d.Body)
				}
			}
			r.Check(other.Close())
			r.Check(ch.Ack(1, false))
			r.expect(idle, true, 0)
		})
	}
}

// One queue is on the connection's node, so it answers first.
func TestSlowWorkerWithAGlobalCountServesAllQueues(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 3)
		near, far := r.backlog(onNode("n1"), 20), r.backlog(onNode("n2"), 20)
		ch := r.channel(r.connect(0))
		r.Check(ch.Qos(1, 0, true))
		nearOnes, farOnes, got := r.subscribe(ch, near), r.subscribe(ch, far), make(map[string]int)
		for range 20 {
			var d amqp091.Delivery
			select {
			case d = <-nearOnes:
			case d = <-farOnes:
			case <-r.Ctx.Done():
				t.Fatalf("the worker has got only %v", got)
			}
			got[d.ConsumerTag]++
			time.Sleep(time.Second)
			r.Check(d.Ack(false))
		}
		if got[near] < 8 || got[far] < 8 {
			t.Errorf("the worker has got %v", got)
		}
	})
}

func TestConsumerPriorities(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 3)
		spec := control.QueueSpec{Replicas: 3}
		q, conn := r.backlog(spec, 0), r.connect(0)
		_, low := r.consumeWith(conn, q, 0, amqp091.Table{"x-priority": -1})
		_, first := r.consumeWith(conn, q, 2, nil)
		_, second := r.consumeWith(conn, q, 2, nil)
		_, high := r.consumeWith(conn, q, 2, amqp091.Table{"x-priority": 10})
		term := r.Live(q).Term
		spec.Placement.PreferredLeader = r.Configs[(r.leaderOf(q)+1)%3].Name
		r.ApplyQueue(q, spec)
		r.Until("the leader changes", func() bool { return r.Live(q).Term > term })
		time.Sleep(5 * time.Second)
		r.store(q, sizedBodies(8, 1)...)
		r.expect(high, false, 0, 1)
		r.expect(first, false, 2, 4)
		r.expect(second, false, 3, 5)
		r.expect(low, false, 6, 7)
	})
}

// The consumer of the higher priority becomes active once the other has settled its deliveries.
func TestPriorityChoosesTheSingleActiveConsumer(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		q := r.backlog(control.QueueSpec{Delivery: control.DeliveryPolicy{SingleActiveConsumer: true}}, 3)
		conn := r.connect(0)
		_, low := r.consumeWith(conn, q, 1, nil)
		d := r.expect(low, false, 0)
		ch, high := r.consumeWith(conn, q, 1, amqp091.Table{"x-priority": 5})
		r.wantHeld(q, 1)
		r.Check(d.Ack(false))
		r.expect(high, false, 1)
		r.Check(ch.Close())
		r.expect(low, true, 1)
	})
}

func TestPriorityOnlyChoosesTheSuccessorInAClassicQueue(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		conn := r.connect(0)
		r.Check(errorOf(r.channel(conn).QueueDeclare("q", true, false, false, false,
			amqp091.Table{"x-single-active-consumer": true})))
		consume := func(priority int) (*amqp091.Channel, <-chan amqp091.Delivery) {
			return r.consumeWith(conn, "q", 1, amqp091.Table{"x-priority": priority})
		}
		gets := func(deliveries <-chan amqp091.Delivery) {
			t.Helper()
			r.store("q", []byte("0"))
			r.Check(r.expect(deliveries, false, 0).Ack(false))
		}
		firstChannel, first := consume(-1)
		consume(0)
		highChannel, high := consume(5)
		gets(first)
		r.Check(firstChannel.Close())
		_, highest := consume(9)
		gets(high)
		r.Check(highChannel.Close())
		gets(highest)
	})
}

// A subscription has at least 10 s to resume, and the successor does not wait for that.
func TestConsumerOfADeadNodeKeepsNobodyOut(t *testing.T) {
	for _, c := range []struct {
		name           string
		single, leader bool
	}{
		{"exclusive", false, false},
		{"exclusive on the leader", false, true},
		{"single", true, false},
		{"single on the leader", true, true},
	} {
		virtual.Run(t, c.name, func(t *testing.T) {
			r, network := startRelayed(t)
			q := r.backlog(control.QueueSpec{Replicas: 3, Delivery: control.DeliveryPolicy{SingleActiveConsumer: c.single}}, 1)
			stays := network.Leader(q)
			dies := (stays + 1) % 3
			if c.leader {
				stays, dies = dies, stays
			}
			conn := r.connect(stays)
			consume := func(conn *amqp091.Connection) (<-chan amqp091.Delivery, error) {
				return r.channel(conn).Consume(q, "", false, !c.single, false, false, nil)
			}
			old, err := consume(r.connect(dies))
			r.Check(err)
			r.expect(old, false, 0)
			next, err := consume(conn)
			if !c.single {
				r.wantException(err, amqp091.AccessRefused, "exclusive use")
			}
			r.Check(network.Network.Kill(dies))
			if !c.leader { // the relay takes a node's forwarding connections for those of clients
				network.Network.Set(relay.Faults{Cut: relay.Isolate(relay.Client, false)})
			}
			for tries := 0; err != nil; tries++ {
				if time.Sleep(time.Second); tries == 7 {
					t.Fatal(err)
				}
				next, err = consume(conn)
			}
			select {
			case d := <-next:
				if !d.Redelivered {
					t.Errorf("the delivery is %+v", d)
				}
			case <-time.After(8 * time.Second):
				t.Error("the successor waits for the dead consumer")
			}
		})
	}
}

func TestQosBeforeAConsumeWithoutAcksLeavesRunningConsumers(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		jobs, events := r.backlog(control.QueueSpec{}, 5), r.backlog(control.QueueSpec{}, 0)
		ch, _ := r.consumeWith(r.connect(0), jobs, 1, nil)
		r.Check(ch.Qos(0, 0, false))
		r.Check(errorOf(ch.Consume(events, "", true, false, false, false, nil)))
		r.wantHeld(jobs, 1)
	})
}

func TestConsumerOfRepliesTakesTheCountBeforeIt(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		queue, ch := r.backlog(control.QueueSpec{}, 30), r.channel(r.connect(0))
		r.Check(ch.Qos(2, 0, false))
		r.subscribe(ch, queue)
		r.Check(ch.Qos(10, 0, false))
		r.Check(errorOf(ch.Consume("amq.rabbitmq.reply-to", "", true, false, false, false, nil)))
		r.wantHeld(queue, 2)
	})
}
