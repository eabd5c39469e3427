//go:build full

package amqptest

import (
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker/wire"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/relay"
	"weida/fuzz/testbed/virtual"
)

func TestReaderThatLosesItsNameGetsNoMore(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, network := startRelayed(t)
		q := r.stream(6)
		leader := network.Leader(q)
		away := (leader + 1) % 3
		_, first := r.consumeWith(r.connect(away), q, 2, audit)
		acked, requeued := r.read(first, 0), r.read(first, 1)
		ch, second := r.consumeWith(r.connect(leader), q, 9, audit)
		network.Network.Set(relay.Faults{Cut: func(from, to int) bool { // a node forwards as a client
			return from == away || to == away || from == relay.Client || to == relay.Client
		}})
		r.Check(r.read(second, 0, 1, 2, 3).Ack(true))
		network.Network.Set(relay.Faults{})
		time.Sleep(10 * time.Second)
		r.Check(acked.Ack(false))
		r.wantSilence(first)
		r.Check(requeued.Reject(true))
		r.wantSilence(first)

		r.Check(ch.Close())
		r.Check(r.readAgain(first, 1).Ack(false))
		r.read(first, 4, 5)
	})
}

func TestClosedReaderIsCancelled(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		q := r.stream(3)
		ch, first := r.consumeWith(r.connect(0), q, 1, audit)
		open, cancelled := r.read(first, 0), ch.NotifyCancel(make(chan string, 1))
		_, second := r.consumeWith(r.connect(0), q, 9, audit)
		r.Check(errorOf(r.Admin(0).CloseReader(r.Ctx, q, "audit", false)))
		receive(r, cancelled)
		r.read(second, 0, 1, 2)
		r.Check(open.Ack(false))
		r.Check(ch.Close())
		r.wantPosition(q, 0)
	})
}

func TestCutOfARequeuedMessageBringsBackNoAckedOne(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1, inprocess.AdminRole)
		q, conn := r.stream(10), r.connect(0)
		ch, deliveries := r.consumeWith(conn, q, 10, audit)
		oldest := r.read(deliveries, 0)
		for n := 1; n < 10; n++ {
			r.Check(r.read(deliveries, n).Ack(false))
		}
		r.Check(errorOf(r.Client().CutHistory(r.Ctx, q, wire.Cursor{Offset: 1})))
		r.Check(oldest.Reject(true))
		r.wantSilence(deliveries)
		r.publisher(conn).storeNumbers(q, 10, 11)
		r.wantMissed(r.read(deliveries, 10), 1)
		r.Check(ch.Close())
		_, deliveries = r.consumeWith(conn, q, 10, audit)
		r.read(deliveries, 10)
	})
}

// The reader misses 10 messages. It then keeps up with 30 that its filter leaves out, and that are cut after it.
func TestLaterCutsDoNotAddToWhatAFilteringReaderHasMissed(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1, inprocess.AdminRole)
		q, conn, c := r.stream(0), r.connect(0), r.Client()
		rare := amqp091.Table{"x-stream-offset": "first", "x-weida-reader": "audit", "x-stream-filter": "rare"}
		p := r.publisher(conn)
		ch, _ := r.consumeWith(conn, q, 10, rare)
		r.Check(ch.Close())
		p.storeNumbers(q, 0, 10)
		r.Check(errorOf(c.CutHistory(r.Ctx, q, wire.Cursor{Offset: 10})))
		ch, deliveries := r.consumeWith(conn, q, 10, rare)
		for end := 20; end <= 40; end += 10 {
			p.storeNumbers(q, end-10, end)
			r.wantSilence(deliveries)
			r.Check(errorOf(c.CutHistory(r.Ctx, q, wire.Cursor{Offset: uint64(end - 5)})))
		}
		h, err := c.History(r.Ctx, q, "")
		r.Check(err)
		if h.Missed != 10 || h.Readers[0].Cursor.Offset != 40 {
			t.Errorf("the queue counts %d missed messages, and has the readers %+v", h.Missed, h.Readers)
		}

		// The name's next reader is told of the 10, until one has settled the delivery that reports them.
		r.Check(ch.Close())
		ch, deliveries = r.consumeWith(conn, q, 10, rare)
		wanted := numbered(40)
		wanted.Headers = amqp091.Table{"x-stream-filter-value": "rare"}
		p.store("", q, wanted)
		r.wantMissed(r.read(deliveries, 40), 10)
		r.Check(ch.Close())
		ch, deliveries = r.consumeWith(conn, q, 10, rare)
		r.Check(r.wantMissed(r.read(deliveries, 40), 10).Ack(false))
		r.Check(ch.Close())
		r.wantPosition(q, 41)
	})
}

func TestStartAtACutTimeIsReported(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1, inprocess.AdminRole)
		q, conn := r.stream(2), r.connect(0)
		time.Sleep(time.Minute)
		r.publisher(conn).storeNumbers(q, 2, 7)
		r.Check(errorOf(r.Client().CutHistory(r.Ctx, q, wire.Cursor{Offset: 5})))
		for _, arguments := range []amqp091.Table{startingAt("30s"), {"x-stream-offset": "30s", "x-weida-reader": "a"}} {
			ch, deliveries := r.consumeWith(conn, q, 9, arguments)
			r.wantMissed(r.read(deliveries, 5), 3)
			r.Check(r.wantMissed(r.read(deliveries, 6), 0).Ack(true))
			r.Check(ch.Close())
		}
		r.wantPosition(q, 7)
	})
}

func TestEmptyFilterValueCountsAsUnfiltered(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		q, conn, m := r.stream(0), r.connect(0), numbered(0)
		m.Headers = amqp091.Table{"x-stream-filter-value": ""}
		r.publisher(conn).store("", q, m)
		arguments := amqp091.Table{"x-stream-offset": "first", "x-stream-filter": "eu"}
		_, deliveries := r.consumeWith(conn, q, 9, arguments)
		r.wantSilence(deliveries)
		arguments["x-stream-match-unfiltered"] = true
		_, deliveries = r.consumeWith(conn, q, 9, arguments)
		r.read(deliveries, 0)
	})
}
