//go:build full

package amqptest

import (
	"maps"
	"math"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/broker/wire/amqp/frame"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

func TestRedeclareKeepsHistory(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		conn := r.connectTo(r.addClient(0, "app", application()))
		stream := amqp091.Table{"x-queue-type": "stream", "x-max-age": "1D", "x-max-length-bytes": 1 << 30}
		quorum := amqp091.Table{"x-queue-type": "quorum", "x-dead-letter-exchange": "dead"}
		limits := control.HistoryLimits{Age: control.Duration(24 * time.Hour), Bytes: 1 << 30}
		r.Check(errorOf(declareDurable(r, conn, "events", stream)))
		r.Check(errorOf(declareDurable(r, conn, "jobs", quorum)))
		spec := r.Queue("jobs").Spec
		spec.History = limits
		r.MakeQueue("jobs", spec)

		// The declare of another client applies the spec again, to record who has set the dead-letter route.
		other := r.connectTo(r.addClient(0, "other", application()))
		for name, arguments := range map[string]amqp091.Table{"events": stream, "jobs": quorum} {
			r.publisher(conn).storeNumbers(name, 0, 2)
			for _, same := range []amqp091.Table{arguments, {"x-queue-type": arguments["x-queue-type"]}} {
				if q, err := declareDurable(r, other, name, same); err != nil || q.Messages != 2 {
					t.Errorf("%v: %+v, %v", same, q, err)
				}
			}
			for argument, less := range (amqp091.Table{"x-max-age": "1s", "x-max-length-bytes": 1}) {
				differs := maps.Clone(arguments)
				differs[argument] = less
				r.wantException(errorOf(declareDurable(r, other, name, differs)), amqp091.PreconditionFailed, argument)
			}
			if got := r.Queue(name).Spec; got.History != limits || got.Durability != control.Flushed {
				t.Errorf("%s has %+v", name, got)
			}
			_, deliveries := r.consumeWith(conn, name, 2, startingAt("first"))
			r.read(deliveries, 0, 1)
		}
		r.wantException(errorOf(declareDurable(r, conn, "jobs", stream)), amqp091.PreconditionFailed, "x-queue-type")
		r.wantException(errorOf(declareDurable(r, conn, "events", nil)), amqp091.PreconditionFailed, "x-queue-type")
		r.wantException(errorOf(declareDurable(r, conn, "", stream)), amqp091.PreconditionFailed, "needs a name")
	})
}

func TestCheckingNodeNamesTheCommandForAStream(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1, func(c *broker.Config) { c.AMQP.Declare = "check" })
		_, err := declareDurable(r, r.connect(0), "s",
			amqp091.Table{"x-queue-type": "stream", "x-max-age": "2h", "x-max-length-bytes": 5000})
		r.wantException(err, amqp091.AccessRefused, "create queue s --stream --history-age 2h0m0s --history-bytes 5000")
	})
}

func TestReaderStarts(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		q, conn := r.stream(2), r.connect(0)
		time.Sleep(20 * time.Second)
		between, p := time.Now().Add(-10*time.Second), r.publisher(conn)
		p.storeNumbers(q, 2, 4)
		starts := make(map[<-chan amqp091.Delivery]int)
		for want, list := range map[int][]amqp091.Table{
			0: {startingAt("first"), startingAt(-1), startingAt("1h"), startingAt("999999Y"), startingAt(time.Unix(0, 0))},
			1: {
				startingAt(int8(1)), startingAt(uint8(1)), startingAt(int16(1)), startingAt(uint16(1)), startingAt(int32(1)),
				startingAt(uint32(1)), startingAt(int64(1)),
			},
			2: {startingAt(between), startingAt("10s")},
			3: {startingAt("last"), startingAt([]byte("last"))},
			4: {nil, startingAt("next"), startingAt(4), startingAt(time.Unix(1<<60, 0))},
		} {
			for _, arguments := range list {
				_, deliveries := r.consumeWith(conn, q, 1, arguments)
				starts[deliveries] = want
			}
		}
		p.storeNumbers(q, 4, 5)
		for deliveries, want := range starts {
			r.read(deliveries, want)
		}
	})
}

func TestReaderStartsBeyondTheEnd(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		q, conn := r.stream(3), r.connect(0)
		_, unnamed := r.consumeWith(conn, q, 9, startingAt(5))
		_, never := r.consumeWith(conn, q, 9, startingAt(int64(math.MaxInt64)))
		ch, named := r.consumeWith(conn, q, 9, amqp091.Table{"x-stream-offset": 5, "x-weida-reader": "audit"})
		r.publisher(conn).storeNumbers(q, 3, 7)
		r.wantMissed(r.read(unnamed, 5), 0)
		r.wantSilence(never)
		r.Check(r.read(named, 5, 6).Ack(true))
		r.Check(ch.Close())

		_, named = r.consumeWith(conn, q, 9, amqp091.Table{"x-stream-offset": 99, "x-weida-reader": "audit"})
		r.publisher(conn).storeNumbers(q, 7, 8)
		r.read(named, 7)
	})
}

func TestNamedReaderReconnectsBeforeItsStart(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		q, conn := r.stream(3), r.connect(0)
		if r.tryReading(conn, q, amqp091.Table{"x-stream-offset": 5, "x-weida-reader": ".."}) == nil {
			t.Error("an invalid name is accepted")
		}
		ahead, p := amqp091.Table{"x-stream-offset": 5, "x-weida-reader": "audit"}, r.publisher(conn)
		ch, deliveries := r.consumeWith(conn, q, 9, ahead)
		p.storeNumbers(q, 3, 4)
		r.wantSilence(deliveries)
		r.Check(ch.Close())
		p.storeNumbers(q, 4, 7)
		for offset := 5; offset < 7; offset++ {
			ch, deliveries = r.consumeWith(conn, q, 1, ahead)
			r.Check(r.wantMissed(r.read(deliveries, offset), 0).Ack(false))
			r.Check(ch.Close())
		}
	})
}

func TestStreamRefusals(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		q, conn := r.stream(1), r.connect(0)
		for part, list := range map[string][]amqp091.Table{
			"x-stream-offset": {startingAt("12"), startingAt("7d"), startingAt(""), startingAt(1.5), startingAt(true)},
			"x-stream-filter": {{"x-stream-filter": 1}, {"x-stream-filter": []any{"a", 1}}},
			"a boolean":       {{"x-stream-filter": "a", "x-stream-match-unfiltered": "yes"}},
			"x-priority":      {{"x-priority": 1}},
			"x-weida-reader":  {{"x-weida-reader": ""}, {"x-weida-reader": 1}},
			"reader's name":   {{"x-weida-reader": strings.Repeat("n", 65)}, {"x-weida-reader": "a\nb"}},
		} {
			for _, arguments := range list {
				r.wantException(r.tryReading(conn, q, arguments), amqp091.PreconditionFailed, part)
			}
		}
		plain := r.backlog(control.QueueSpec{}, 0)
		r.wantException(r.tryReading(conn, plain, startingAt(0)), amqp091.PreconditionFailed, "keeps none")
		_, err := r.channel(conn).Consume(q, "", false, false, false, false, nil)
		r.wantException(err, amqp091.PreconditionFailed, "prefetch count")

		qos, consume := &frame.BasicQos{PrefetchCount: 1}, &frame.BasicConsume{Queue: q, ConsumerTag: "tag"}
		send := func(methods ...frame.Method) *rawClient {
			c := r.openRaw(0, frame.ConnectionTuneOk{})
			c.write(methodFrames(1, methods...))
			return c
		}
		send(qos, &frame.BasicConsume{Queue: q, NoAck: true}).wantClose(frame.NotImplemented, "no-ack")
		send(qos, &frame.BasicQos{PrefetchCount: 1, Global: true}, consume).wantClose(frame.NotImplemented, "global")
		send(&frame.BasicGet{Queue: q}).wantClose(frame.NotImplemented, "basic.get")
		send(&frame.QueuePurge{Queue: q}).wantClose(frame.NotImplemented, "--history")
		send(qos, consume, consume).wantClose(frame.NotAllowed, "reuse")
	})
}

func TestSettlesOfAReaderOnlyGiveCredit(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		q, conn := r.stream(12), r.connect(0)
		ch, deliveries := r.consumeWith(conn, q, 2, startingAt(0))
		r.Check(r.read(deliveries, 0, 1).Ack(false))
		r.Check(r.read(deliveries, 2).Nack(false, true))
		r.Check(r.read(deliveries, 3).Reject(false))
		r.read(deliveries, 4)
		r.wantSilence(deliveries)
		r.Check(ch.Recover(true)) //nolint:staticcheck // old clients use it
		r.Check(ch.Tx())
		last := r.read(deliveries, 5, 6)
		r.Check(last.Ack(true))
		r.Check(ch.TxRollback())
		r.wantSilence(deliveries)
		r.Check(last.Ack(true))
		r.Check(ch.Publish("", q, false, false, numbered(12)))
		r.Check(ch.TxCommit())
		last = r.read(deliveries, 7, 8)
		r.Check(ch.Cancel(q, false))
		r.Check(last.Ack(true))
		r.Check(ch.TxCommit())
		if counts, err := declarePassive(r, conn, q); err != nil || counts.Messages != 13 {
			t.Errorf("%+v, %v", counts, err)
		}
	})
}

func TestReaderBesideAWorker(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		q := r.backlog(control.QueueSpec{History: control.HistoryLimits{Bytes: 1 << 20}}, 4)
		ch, jobs := r.consumeWith(r.connect(0), q, 2, nil)
		r.expect(jobs, false, 0, 1)
		history, err := ch.Consume(q, "reader", false, false, false, false, startingAt("first"))
		r.Check(err)
		r.Check(r.read(history, 0, 1).Ack(true))
		r.read(history, 2, 3)
		r.expect(jobs, false, 2, 3)
		r.Check(ch.Close())
		r.awaitCounts(q, 2, 0)

		ch = r.channel(r.connect(0))
		r.Check(errorOf(ch.QueuePurge(q, false)))
		r.wantException(errorOf(ch.QueueDelete(q, false, true, false)), amqp091.PreconditionFailed, "history has 4")
	})
}

func TestStreamFilters(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		q, conn := r.stream(1), r.connect(0)
		for i, value := range []string{"eu", "us", "asia", "eu", "EU"} {
			m := numbered(i + 1)
			m.Headers = amqp091.Table{"x-stream-filter-value": value}
			r.publisher(conn).store("", q, m)
		}
		for _, c := range []struct {
			arguments amqp091.Table
			want      []int
		}{
			{amqp091.Table{"x-stream-filter": "eu", "x-weida-reader": "eu"}, []int{1, 4}},
			{amqp091.Table{"x-stream-filter": []any{"us", "asia"}}, []int{2, 3}},
			{amqp091.Table{"x-stream-filter": "us", "x-stream-match-unfiltered": true}, []int{0, 2}},
		} {
			c.arguments["x-stream-offset"] = "first"
			_, deliveries := r.consumeWith(conn, q, 1, c.arguments)
			for _, offset := range c.want {
				r.Check(r.read(deliveries, offset).Ack(false))
			}
			r.wantSilence(deliveries)
		}
		r.wantPosition(q, 6)
	})
}

func TestStreamAsATarget(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		q, conn := r.stream(0), r.connect(0)
		p := r.publisher(conn)
		r.Check(p.QueueBind(q, "#", "amq.topic", false, nil))
		p.store("amq.topic", "a.b", amqp091.Publishing{
			Body: []byte("0"), ContentType: "text/plain", ContentEncoding: "identity", Expiration: "0", Priority: 9,
			Headers: amqp091.Table{"x-stream-offset": 77, "x-weida-missed": 5, "x-weida-group": "g"},
		})
		_, deliveries := r.consumeWith(conn, q, 9, startingAt("first"))
		if d := r.read(deliveries, 0); d.Exchange != "amq.topic" || d.RoutingKey != "a.b" || len(d.Headers) != 2 ||
			d.Expiration != "0" || d.ContentEncoding != "identity" {
			t.Errorf("got %+v", d)
		}
		for i, exchange := range []string{"", "amq.topic"} {
			jobs := unique("jobs")
			route := amqp091.Table{"x-dead-letter-exchange": exchange, "x-dead-letter-routing-key": q}
			r.Check(errorOf(declareDurable(r, conn, jobs, route)))
			p.store("", jobs, numbered(i+1))
			r.Check(r.take(p.Channel, jobs, false, i+1).Reject(false))
			if d := r.read(deliveries, i+1); d.Exchange != exchange || d.Headers["x-first-death-queue"] != jobs {
				t.Errorf("got %+v", d)
			}
		}
	})
}

func TestShortenedHeadersKeepTheOffset(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		q, m := r.stream(0), numbered(0)
		m.Headers = amqp091.Table{"trace": strings.Repeat("t", 50_000)}
		r.publisher(r.connect(0)).store("", q, m)
		conn, err := dial(r.url(0), amqp091.Config{FrameSize: frame.MinSize})
		r.Check(err)
		defer conn.Close()
		_, deliveries := r.consumeWith(conn, q, 1, startingAt(0))
		if r.read(deliveries, 0).Headers["x-weida-shortened"] == nil {
			t.Error("the headers are not marked")
		}
	})
}

func TestStoredPositionPassesNoUnackedMessage(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		q, conn := r.stream(6), r.connect(0)
		ch, deliveries := r.consumeWith(conn, q, 9, audit)
		r.Check(r.read(deliveries, 0).Ack(false))
		r.Check(r.read(deliveries, 1, 2).Ack(false))
		r.Check(ch.Close())
		r.wantPosition(q, 1)

		ch, deliveries = r.consumeWith(conn, q, 9, audit)
		r.Check(r.read(deliveries, 1).Reject(false))
		requeued, last := r.read(deliveries, 2), r.read(deliveries, 3, 4, 5)
		r.Check(requeued.Reject(true))
		r.Check(last.Ack(true))
		requeued = r.readAgain(deliveries, 2)
		r.Check(ch.Cancel(q, false))
		r.Check(requeued.Reject(true))
		time.Sleep(time.Second)
		r.wantPosition(q, 2)

		ch, deliveries = r.consumeWith(conn, q, 9, audit)
		r.Check(ch.Tx())
		for offset := 2; offset < 4; offset++ {
			r.Check(r.read(deliveries, offset).Ack(false))
			r.Check(ch.TxCommit())
			r.wantPosition(q, uint64(offset+1))
		}
		r.Check(r.read(deliveries, 4).Ack(false))
		r.Check(conn.Close())
		r.wantPosition(q, 4)
	})
}

func TestSecondReaderOfANameWaits(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		q := r.stream(4)
		first, deliveries := r.consumeWith(r.connect(0), q, 2, audit)
		last := r.read(deliveries, 0, 1)
		second, standby := r.consumeWith(r.connect(0), q, 2, amqp091.Table{"x-weida-reader": "audit"})
		r.Check(first.Cancel(q, false))
		r.wantSilence(standby)
		r.Check(last.Ack(true))
		r.Check(r.read(standby, 2, 3).Ack(true))
		r.Check(second.Close())
		r.wantPosition(q, 4)
	})
}

func TestOvertakenReaderLearnsWhatItHasMissed(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		const messages, kept = 40, 38
		r := start(t, 1, inprocess.AdminRole)
		q, conn := r.stream(0), r.connect(0)
		r.store(q, sizedBodies(messages, 50_000)...)
		_, deliveries := r.consumeWith(conn, q, 1, startingAt("first"))
		ch, _ := r.consumeWith(conn, q, 1, audit)
		r.Check(ch.Close())
		r.Check(errorOf(r.Client().CutHistory(r.Ctx, q, wire.Cursor{Offset: kept})))
		gaps := 0
		for next := int64(0); next < messages; next++ {
			d := receive(r, deliveries)
			if missed, ok := d.Headers["x-weida-missed"].(int64); ok {
				next, gaps = next+missed, gaps+1
			}
			if r.Check(d.Ack(false)); d.Headers["x-stream-offset"] != next {
				t.Fatalf("got %v, want the offset %d", d.Headers, next)
			}
		}
		if gaps != 1 {
			t.Errorf("%d gaps are reported", gaps)
		}
		for _, arguments := range []amqp091.Table{startingAt(0), audit, audit} { // only an ack passes the gap
			ch, deliveries = r.consumeWith(conn, q, 1, arguments)
			if d := receive(r, deliveries); d.Headers["x-weida-missed"] != int64(kept) {
				t.Errorf("%v gives %v", arguments, d.Headers)
			}
			r.Check(ch.Close())
		}
	})
}

func TestStreamCountsAndConditionalDeletes(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 3)
		q := r.stream(2)
		conn := r.connect((r.leaderOf(q) + 1) % 3)
		ch, deliveries := r.consumeWith(conn, q, 1, startingAt(0))
		r.read(deliveries, 0)
		if counts, err := declarePassive(r, conn, q); err != nil || counts.Messages != 2 || counts.Consumers != 1 {
			t.Errorf("%+v, %v", counts, err)
		}
		r.wantException(errorOf(r.channel(conn).QueueDelete(q, true, false, false)), amqp091.PreconditionFailed, "in use")
		r.wantException(errorOf(r.channel(conn).QueueDelete(q, false, true, false)), amqp091.PreconditionFailed, "empty")
		r.Check(ch.Cancel(q, false))
		if n, err := ch.QueueDelete(q, true, false, false); err != nil || n != 2 {
			t.Errorf("%d messages, %v", n, err)
		}
		r.Check(errorOf(ch.QueueDelete(r.stream(0), true, true, false)))
	})
}
