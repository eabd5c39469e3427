//go:build full

package amqptest

import (
	"bytes"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker"
	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/wire/amqp/frame"
	"weida/fuzz/testbed/virtual"
	"weida/internal/host/memory"
)

// startWithPools starts a node whose pools each have a number of bytes.
func startWithPools(t *testing.T, bytes int64) rig {
	t.Helper()
	return start(t, 1, func(c *broker.Config) { c.Memory = bytes * memory.PoolDivisor })
}

func (r rig) memory() status.Memory { return r.Nodes[0].Counters().Memory }

func (r rig) awaitEmptyPools() {
	r.T.Helper()
	r.Until("all memory is released", func() bool { m := r.memory(); return m.Incoming.Used == 0 && m.Outgoing.Used == 0 })
}

// sizedBodies returns bodies of a size that begin with their index.
func sizedBodies(count, size int) (bodies [][]byte) {
	for i := range count {
		bodies = append(bodies, append(strconv.AppendInt(nil, int64(i), 10), make([]byte, size)...)[:size])
	}
	return bodies
}

// beginMessage sends a publish of a size, and the first bytes of its body. It returns the frames of the rest.
func (c *rawClient) beginMessage(m *frame.BasicPublish, size, sent int) (rest []byte) {
	start := frame.AppendHeader(methodFrames(1, m), 1, uint64(size), nil)
	c.write(frame.AppendBody(start, 1, make([]byte, sent), frame.MaxSize))
	return frame.AppendBody(nil, 1, make([]byte, size-sent), frame.MaxSize)
}

// One connection with many consumers stops reading a backlog. The node takes back what it has fetched ahead, so another
// connection gets it, as first deliveries. A small consumer goes on meanwhile.
func TestConsumersThatDoNotReadHoldLittle(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		const consumers, messages, size, pool = 40, 300, 60_000, 4 << 20
		r := startWithPools(t, pool)
		q := r.backlog(control.QueueSpec{Durability: control.Written}, 0)
		stalled := r.openRaw(0, frame.ConnectionTuneOk{})
		r.Check(stalled.socket.SetReadBuffer(64 << 10))
		for range consumers {
			stalled.write(methodFrames(1, &frame.BasicConsume{Queue: q}))
			awaitMethod[*frame.BasicConsumeOk](stalled)
		}
		r.store(q, sizedBodies(messages, size)...)
		r.Until("the backlog is in its queue", func() bool { return r.Live(q).Unsettled*size < pool })
		if m := r.memory().Outgoing; m.Used > pool {
			t.Errorf("the pool is %+v", m)
		}
		r.expect(r.subscribe(r.channel(r.connect(0)), r.backlog(control.QueueSpec{}, 3)), false, 0, 1, 2)

		reader := r.connect(0)
		deliveries, seen := r.subscribe(r.channel(reader), q), make(map[string]bool)
		for len(seen) < messages {
			d := receive(r, deliveries)
			if r.Check(d.Ack(false)); d.Redelivered && len(seen) < messages/2 {
				t.Fatal("a message that no client has seen is marked as redelivered")
			}
			if seen[string(d.Body[:4])] = true; len(seen) == messages/2 {
				r.Check(stalled.socket.Close())
			}
		}
		r.awaitCounts(q, 0, 0)
		r.awaitEmptyPools()
	})
}

// Every fetch beyond one message is refused, and some messages are larger than the pool.
func TestConsumerThatReadsKeepsItsOrderInATinyPool(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := startWithPools(t, 256<<10)
		bodies := slices.Concat(sizedBodies(20, 100), sizedBodies(20, 60_000), sizedBodies(4, 700_000), sizedBodies(20, 100))
		for _, get := range []bool{false, true} {
			q, ch := r.backlog(control.QueueSpec{Durability: control.Written}, 0), r.channel(r.connect(0))
			r.store(q, bodies...)
			next := func() amqp091.Delivery {
				d, _, err := ch.Get(q, false)
				r.Check(err)
				return d
			}
			if !get {
				deliveries := r.subscribe(ch, q)
				next = func() amqp091.Delivery { return receive(r, deliveries) }
			}
			for i, want := range bodies {
				d := next()
				if !bytes.Equal(d.Body, want) || d.Redelivered {
					t.Fatalf("with get %t, message %d has %d bytes, and redelivered is %t", get, i, len(d.Body), d.Redelivered)
				}
				r.Check(d.Ack(false))
			}
			r.awaitCounts(q, 0, 0)
		}
		r.awaitEmptyPools()
	})
}

// Two messages that are each larger than the pool take turns. Small messages and acks pass meanwhile.
func TestLargePublishersWaitAtTheBudget(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		const size = 2 << 20
		r := startWithPools(t, 1<<20)
		large, small := r.backlog(control.QueueSpec{}, 0), r.backlog(control.QueueSpec{}, 1)
		first := r.openRaw(0, frame.ConnectionTuneOk{})
		rest := first.beginMessage(&frame.BasicPublish{RoutingKey: large}, size, size/2)
		r.Until("the first message is counted", func() bool { return r.memory().Incoming.Used >= size })

		conn := r.connect(0)
		blocked, second := conn.NotifyBlocked(make(chan amqp091.Blocking, 2)), r.publisher(conn)
		confirm := make(chan *amqp091.DeferredConfirmation, 1)
		go func() { confirm <- second.begin("", large, amqp091.Publishing{Body: make([]byte, size)}) }()
		if !receive(r, blocked).Active {
			t.Error("the second publisher is not blocked")
		}
		cluster, err := adminclient.New("http://" + r.Nodes[0].AdminAddr().String()).Cluster(r.Ctx)
		r.Check(err)
		if len(cluster.Notices) != 1 || cluster.Notices[0].Reason != status.ReasonMemory || !cluster.Healthy {
			t.Errorf("the notices are %+v, and healthy is %t", cluster.Notices, cluster.Healthy)
		}
		other := r.connect(0)
		r.Check(r.expect(r.subscribe(r.channel(other), small), false, 0).Ack(false))
		r.awaitCounts(small, 0, 0)
		r.publisher(other).store("", small, amqp091.Publishing{})

		first.write(rest)
		second.await(receive(r, confirm), true)
		if receive(r, blocked).Active {
			t.Error("the second publisher stays blocked")
		}
		r.awaitCounts(large, 2, 0)
		r.awaitEmptyPools()
	})
}

// A message with a time to live of 0 reaches only a consumer that has credit for it when it is published.
func TestWaitingConsumerGetsABurstThatExpiresAtOnce(t *testing.T) {
	const burst = 150
	for _, c := range []struct {
		name, expiration string
		ttl              time.Duration
	}{{name: "x-message-ttl", ttl: time.Millisecond}, {name: "expiration", expiration: "0"}} {
		virtual.Run(t, c.name, func(t *testing.T) {
			r := start(t, 1)
			q := r.backlog(control.QueueSpec{Delivery: control.DeliveryPolicy{TTL: control.Duration(c.ttl)}}, 0)
			conn := r.connect(0)
			deliveries, p := r.subscribe(r.channel(conn), q), r.publisher(conn)
			// Its delivery shows that the credit has reached the queue. It leaves the first window nearly as it is.
			r.Until("the consumer waits", func() bool {
				p.store("", q, amqp091.Publishing{})
				live := r.Live(q)
				return live.Unsettled > 0
			})
			before := r.Live(q).Unsettled
			var last *amqp091.DeferredConfirmation
			for range burst {
				last = p.begin("", q, amqp091.Publishing{Expiration: c.expiration, Body: make([]byte, 20_000)})
			}
			p.await(last, true)
			for range before + burst {
				receive(r, deliveries)
			}
		})
	}
}

// The messages have no bodies, so only their headers can fill the pool.
func TestHeadersCountAgainstTheBudget(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		const messages, size, pool = 40, 100_000, 1 << 20
		r := startWithPools(t, pool)
		q, p := r.backlog(control.QueueSpec{Durability: control.Written}, 0), r.publisher(r.connect(0))
		for range messages {
			p.store("", q, amqp091.Publishing{Headers: amqp091.Table{"trace": string(make([]byte, size))}})
		}
		stalled := r.openRaw(0, frame.ConnectionTuneOk{})
		r.Check(stalled.socket.SetReadBuffer(64 << 10))
		stalled.write(methodFrames(1, &frame.BasicConsume{Queue: q}))
		r.Until("a delivery finds no memory", func() bool { return r.memory().Outgoing.Full })
		r.Check(stalled.socket.Close())
		r.awaitCounts(q, messages, 0)
		r.awaitEmptyPools()
	})
}

func TestStatusWarnsOfManyConsumers(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := startWithPools(t, 1<<20)
		queue, conn := r.backlog(control.QueueSpec{}, 0), r.connect(0)
		notices := func() []status.Notice {
			cluster, err := adminclient.New("http://" + r.Nodes[0].AdminAddr().String()).Cluster(r.Ctx)
			r.Check(err)
			return cluster.Notices
		}
		const harmless = 128 // they take half of the budget of 6 MiB
		for range harmless {
			r.subscribe(r.channel(conn), queue)
		}
		if list := notices(); len(list) != 0 {
			t.Errorf("%d consumers cause the notices %+v", harmless, list)
		}
		r.subscribe(r.channel(conn), queue)
		r.Until("status warns", func() bool {
			list := notices()
			return len(list) == 1 && list[0].Reason == status.ReasonMemory && strings.Contains(list[0].Message, "129 consumers")
		})
		r.Check(conn.Close())
		r.Until("the warning ends", func() bool { return len(notices()) == 0 && r.memory().Consumers == 0 })
	})
}
