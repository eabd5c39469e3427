//go:build full

package amqptest

import (
	"bytes"
	"slices"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker/control"
	"weida/broker/rabbit/amqp"
	"weida/broker/wire/amqp/frame"
	"weida/fuzz/testbed/relay"
	"weida/fuzz/testbed/virtual"
	"weida/internal/host/memory"
)

// With a prefetch count of 1, the reader waits for credit. With 9, it waits for messages.
func TestReaderLosesItsQueueOrPermission(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		for _, prefetch := range []int{1, 9} {
			q, app := r.stream(3), unique("app")
			conn := r.connectTo(r.addClient(0, app, control.ClientSpec{Consume: []string{q}}))
			ch, _ := r.consumeWith(conn, q, prefetch, startingAt(0))
			closed := closure(ch)
			r.addClient(0, app, control.ClientSpec{Publish: []string{q}})
			r.wantException(receive(r, closed), amqp091.AccessRefused, "consume")
			r.wantException(r.tryReading(conn, q, nil), amqp091.AccessRefused, "consume")

			ch, deliveries := r.consumeWith(r.connect(0), q, prefetch, audit)
			open, cancelled := r.read(deliveries, 0), ch.NotifyCancel(make(chan string, 1))
			r.Check(errorOf(ch.QueueDelete(q, false, false, false)))
			receive(r, cancelled)
			r.Check(open.Ack(false))
			r.Check(ch.Close())

			q = r.backlog(control.QueueSpec{History: control.HistoryLimits{Bytes: 1 << 20}}, 3)
			ch, _ = r.consumeWith(r.connect(0), q, prefetch, startingAt(0))
			closed = closure(ch)
			r.Change(control.Mutation{
				Verb: control.Apply, Kind: control.KindQueue, Name: q, Queue: &control.QueueSpec{}, CutHistory: true,
			})
			r.wantException(receive(r, closed), amqp091.PreconditionFailed, "keeps none")
		}
		r.awaitEmptyPools()
	})
}

// The next leader has stored messages before the reader reaches it.
func TestNextDoesNotMoveWithTheLeader(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, network := startRelayed(t)
		q := r.stream(2)
		leader := network.Leader(q)
		_, deliveries := r.consumeWith(r.connect(leader), q, 9, nil)
		network.Network.Set(relay.Faults{Cut: relay.Isolate(leader, false)})
		r.publisher(r.connect((leader+1)%3)).storeNumbers(q, 2, 4)
		network.Network.Set(relay.Faults{})
		r.read(deliveries, 2, 3)
	})
}

func TestReaderIsNotCancelledByARestartOrAnOutage(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, network := startRelayed(t)
		q := r.stream(1)
		leader := network.Leader(q)
		conn, third := r.connect((leader+1)%3), (leader+2)%3
		_, unnamed := r.consumeWith(conn, q, 9, startingAt("first"))
		_, named := r.consumeWith(conn, q, 9, audit)
		r.Restart(leader)
		r.publisher(conn).storeNumbers(q, 1, 2)
		open := r.read(named, 0, 1)

		r.Stop(leader, third)
		r.Check(open.Ack(true))
		time.Sleep(2 * time.Minute)
		r.Start(leader, third)
		network.Leader(q)
		r.publisher(conn).storeNumbers(q, 2, 3)
		r.read(unnamed, 0, 1, 2)
		r.read(named, 2)
		r.wantSilence(unnamed)
		r.wantSilence(named)
		r.wantPosition(q, 2)
	})
}

func TestStoppingNodeStoresTheLastAcksOfAReader(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		q := r.stream(5)
		ch, deliveries := r.consumeWith(r.connect(0), q, 2, audit)
		open, closed, cancelled := r.read(deliveries, 0, 1), closure(ch), ch.NotifyCancel(make(chan string, 1))
		acked := make(chan error, 1)
		time.AfterFunc(5*time.Second, func() { acked <- open.Ack(true) })
		r.Restart(0)
		r.Check(receive(r, acked))
		r.wantException(receive(r, closed), amqp091.ConnectionForced, "stopping")
		if r.wantPosition(q, 2); len(cancelled) > 0 {
			t.Error("the reader was cancelled")
		}
	})
}

// The readers of one connection do not read, and those of another do not ack. A further one on the latter gets all
// messages, also one that is larger than the pool.
func TestReadersThatDoNotReadHoldLittle(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		const pool = 4 << 20
		r := startWithPools(t, pool)
		q, conn := r.stream(0), r.connect(0)
		bodies := slices.Concat(sizedBodies(1, 9), sizedBodies(2, 700_000), sizedBodies(1, pool+1), sizedBodies(20, 60_000))
		r.store(q, bodies...)
		stalled := r.openRaw(0, frame.ConnectionTuneOk{})
		r.Check(stalled.socket.SetReadBuffer(64 << 10))
		stalled.write(methodFrames(1, &frame.BasicQos{PrefetchCount: 1000}))
		for range 10 {
			fromLarge := frame.Table{{Name: "x-stream-offset", Value: frame.Int(1)}}
			stalled.write(methodFrames(1, &frame.BasicConsume{Queue: q, Arguments: fromLarge}))
			r.Check(r.tryReading(conn, q, startingAt(0)))
		}
		time.Sleep(2 * time.Second)
		if m := r.memory().Outgoing; m.Used > pool || m.Used < 20*memory.OwnBytes {
			t.Errorf("the pool is %+v", m)
		}
		_, deliveries := r.consumeWith(conn, q, len(bodies), startingAt(0))
		for i, want := range bodies {
			if d := receive(r, deliveries); !bytes.Equal(d.Body, want) {
				t.Fatalf("message %d has %d bytes", i, len(d.Body))
			}
		}
		r.Check(stalled.socket.Close())
		r.Check(conn.Close())
		r.awaitEmptyPools()
	})
}

func TestCancelInsideAStreamedBodyKeepsTheConnection(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := startWithPools(t, 1<<20)
		q, c := r.stream(0), r.openRaw(0, frame.ConnectionTuneOk{})
		r.Check(c.socket.SetReadBuffer(64 << 10))
		c.write(methodFrames(1, &frame.BasicQos{PrefetchCount: 1}, &frame.BasicConsume{Queue: q, ConsumerTag: "tag"}))
		awaitMethod[*frame.BasicConsumeOk](c)
		r.store(q, make([]byte, 6<<20))
		awaitMethod[*frame.BasicDeliver](c)
		c.write(methodFrames(1, &frame.BasicCancel{ConsumerTag: "tag"}))
		time.Sleep(time.Second)
		awaitMethod[*frame.BasicCancelOk](c)
		r.awaitEmptyPools()
	})
}

func TestClientAtItsLimitOfReadersKeepsNoOtherOut(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		const most = 120 // of the node
		r := startWithPools(t, most*amqp.BudgetPerReader/memory.PoolDivisor)
		q, conn := r.stream(0), r.connect(0)
		var last *amqp091.Channel
		for range most * 3 / 4 {
			last, _ = r.consumeWith(conn, q, 1, nil)
		}
		r.wantException(r.tryReading(conn, q, nil), amqp091.ResourceError, "readers")
		r.Check(r.tryReading(r.connectTo(r.addClient(0, "other", application())), q, nil))
		r.Check(last.Close())
		r.Check(r.tryReading(conn, q, nil))
	})
}

// The reader's node is cut off while the stream gets its next leader, or while its only replica restarts.
func TestDeleteIfUnusedWaitsForTheReadersOfAnEarlierLeader(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, network := startRelayed(t)
		replicated, spec := r.stream(0), onNode("n2")
		spec.Stream = true
		r.MakeQueue("single", spec)
		for _, q := range []string{replicated, "single"} {
			node := 0
			if q == replicated {
				node = network.Leader(q)
			}
			ch, _ := r.consumeWith(r.connect(node), q, 1, nil)
			network.Network.Set(relay.Faults{Cut: relay.Isolate(node, false)})
			if q != replicated {
				r.Restart(1)
			}
			conn := r.connect((node + 2) % 3)
			r.publisher(conn).storeNumbers(q, 0, 1)
			time.AfterFunc(2*time.Second, func() { network.Network.Set(relay.Faults{}) })
			r.wantException(errorOf(r.channel(conn).QueueDelete(q, true, false, false)), amqp091.PreconditionFailed, "in use")
			r.Check(ch.Close())
			r.Check(errorOf(r.channel(conn).QueueDelete(q, true, false, false)))
		}
	})
}
