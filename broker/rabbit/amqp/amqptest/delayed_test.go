//go:build full

package amqptest

import (
	"strconv"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker"
	"weida/broker/client"
	"weida/broker/testhook"
	"weida/broker/wire"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

func (h hostRig) declareDelayed(name string) error {
	return h.ch.ExchangeDeclare(name, "x-delayed-message", true, false, false, false,
		amqp091.Table{"x-delayed-type": "direct", "alternate-exchange": name + ".rest"})
}

// delayed declares a delayed exchange, and binds each queue to it by its name.
func (h hostRig) delayed(name string, queues ...string) {
	h.T.Helper()
	h.Check(h.declareDelayed(name))
	for _, queue := range queues {
		h.Check(h.ch.QueueBind(queue, queue, name, false, nil))
	}
}

func delayedBy[T any](number int, delay T) amqp091.Publishing {
	return amqp091.Publishing{Body: []byte(strconv.Itoa(number)), Headers: amqp091.Table{"x-delay": delay}}
}

// expectAt receives and acks a message, which must arrive within 100 ms after a time.
func (h hostRig) expectAt(deliveries <-chan amqp091.Delivery, number int, due time.Time) amqp091.Delivery {
	h.T.Helper()
	d := h.expect(deliveries, false, number)
	if late := time.Since(due); late < 0 || late > 100*time.Millisecond {
		h.T.Errorf("message %d arrives %v after its time", number, late)
	}
	h.Check(d.Ack(false))
	return d
}

func TestDelayedExchange(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1, inprocess.AdminRole)
		for name, check := range map[string]func(hostRig){
			"types": delayTypes, "order": delayedOrder, "limits": delayedLimits, "chains": delayedChains,
			"dead letters": delayedDeadLetters, "transaction": delayedTransaction, "lifetimes": delayedLifetimes,
			"native": delayedNatively, "delivery time": deliveryTime, "groups": delayedGroups, "burst": delayedBurst,
			"times as text": timesAsText,
		} {
			t.Log(name)
			check(newHost(r))
		}
	})
}

func delayTypes(h hostRig) {
	h.declare("q", true, nil)
	h.declare("events", true, amqp091.Table{"x-queue-type": "stream"})
	h.delayed("later", "q", "events")
	p, deliveries := h.publisher(h.conn), h.subscribe(h.ch, "q")
	for i, v := range []any{int8(120), uint8(120), int16(120), int32(120), int64(120), float32(120.5), 120.9, "120"} {
		due := time.Now().Add(120 * time.Millisecond)
		p.store("later", "q", delayedBy(i, v))
		if d := h.expectAt(deliveries, i, due); d.Headers["x-delay"] != int64(-120) || len(d.Headers) != 1 {
			h.T.Errorf("%T becomes %v", v, d.Headers)
		}
	}
	for i, v := range []any{int32(0), int32(-5000), "-5000", true, nil} {
		due := time.Now()
		p.store("later", "q", delayedBy(i, v))
		if d := h.expectAt(deliveries, i, due); d.Headers["x-delay"] != v {
			h.T.Errorf("%v becomes %v", v, d.Headers)
		}
	}
	p.store("later", "unbound", delayedBy(0, 50))
	p.store("later", "events", delayedBy(0, 50))
	if n := h.Live(h.prefix + "events").In; n != 0 {
		h.T.Error("the stream has its message early")
	}
	h.Until("the stream has its message, and the other is counted", func() bool {
		return h.Live(h.prefix+"events").In == 1 && h.delaysOf("later").Dropped == 1
	})
	p.store("", "q", delayedBy(7, "ignored"))
	h.expectAt(deliveries, 7, time.Now())
	h.publisher(h.conn).wantException("later", "q", delayedBy(0, "soon"), 406, "a number of milliseconds")
	h.publisher(h.conn).wantException("later", "q", delayedBy(0, 1e30), 406, "ten years")
	if live := h.Live(h.prefix + "q"); live.In != 14 {
		h.T.Errorf("a refused message is stored: %+v", live)
	}
}

// Messages join the queue when they are due, also while no consumer is there, and keep that order when they return.
func delayedOrder(h hostRig) {
	h.declare("q", true, amqp091.Table{"x-max-priority": 5})
	h.delayed("later", "q")
	p, urgent := h.publisher(h.conn), delayedBy(0, 4000)
	urgent.Priority = 3
	first := []amqp091.Publishing{delayedBy(4, 3000), delayedBy(5, 3000), delayedBy(2, 1000), numbered(1), urgent}
	for _, m := range first {
		p.store("later", "q", m)
	}
	if q, err := h.ch.QueueDeclarePassive("q", true, false, false, false, nil); err != nil || q.Messages != 1 {
		h.T.Errorf("declare-ok is %+v, %v", q, err)
	}
	time.Sleep(2 * time.Second)
	p.store("later", "q", numbered(3))
	time.Sleep(3 * time.Second)
	p.store("later", "q", numbered(6))
	for _, redelivered := range []bool{false, true} {
		ch := h.channel(h.conn)
		h.expect(h.subscribe(ch, "q"), redelivered, 0, 1, 2, 3, 4, 5, 6)
		h.Check(ch.Close())
	}
}

func delayedLimits(h hostRig) {
	h.declare("dead", true, nil)
	h.declare("ttl", true, amqp091.Table{argTTL: 1000, argExchange: "", argKey: "dead"})
	h.declare("drops", true, amqp091.Table{"x-max-length": 1})
	h.declare("refuses", true, amqp091.Table{"x-max-length": 1, "x-overflow": "reject-publish"})
	h.declare("zero", true, amqp091.Table{argTTL: 0})
	h.delayed("later", "ttl", "drops", "refuses", "zero")
	p, dead, began := h.publisher(h.conn), h.subscribe(h.ch, "dead"), time.Now()
	short := delayedBy(1, 3000)
	short.Expiration = "500"
	p.store("later", "ttl", delayedBy(2, 5000))
	p.store("later", "ttl", short)
	p.store("later", "ttl", numbered(0))
	for i, after := range []time.Duration{1000, 3500, 6000} {
		h.expectAt(dead, i, began.Add(after*time.Millisecond))
	}

	p.store("later", "drops", delayedBy(2, 1000))
	p.store("later", "drops", numbered(0))
	p.store("later", "drops", numbered(1))
	p.store("later", "refuses", numbered(0))
	p.store("later", "refuses", delayedBy(1, 1000))
	p.await(p.begin("later", "refuses", numbered(2)), false)
	due := time.Now().Add(time.Second)
	p.store("later", "zero", delayedBy(0, 1000))
	h.expectAt(h.subscribe(h.ch, "zero"), 0, due)
	h.take(h.ch, "drops", false, 2)
	h.wantNoneReady(h.ch, "drops")
	h.expect(h.subscribe(h.ch, "refuses"), false, 0, 1)
}

func delayedChains(h hostRig) {
	for _, queue := range []string{"now", "both", "behind", "rest"} {
		h.declare(queue, true, nil)
	}
	h.exchange("front", "fanout", "", "now", "both")
	h.exchange("back", "fanout", "", "both", "behind")
	h.exchange("later.rest", "fanout", "", "rest")
	h.delayed("later")
	h.Check(h.ch.ExchangeBind("later", "", "front", false, nil))
	h.Check(h.ch.ExchangeBind("back", "key", "later", false, nil))
	p, began := h.publisher(h.conn), time.Now()
	p.store("front", "key", delayedBy(0, 1000))
	p.store("later", "other", delayedBy(1, 2000))
	for _, queue := range []string{"now", "both"} {
		if d := h.take(h.ch, queue, false, 0); d.Headers["x-delay"] != int32(1000) {
			h.T.Errorf("%s has %v", queue, d.Headers)
		}
	}
	h.expectAt(h.subscribe(h.ch, "behind"), 0, began.Add(time.Second))
	h.expectAt(h.subscribe(h.ch, "both"), 0, began.Add(time.Second)) // the second publish, as it were
	h.expectAt(h.subscribe(h.ch, "rest"), 1, began.Add(2*time.Second))
}

// A dead letter is delayed once. Those with and without a delay share a target, whose time to live is shorter.
func delayedDeadLetters(h hostRig) {
	h.declare("q", true, amqp091.Table{argExchange: "later", argKey: "q", argTTL: 500})
	h.delayed("later", "q")
	p, deliveries := h.publisher(h.conn), h.subscribe(h.ch, "q")
	p.store("", "q", delayedBy(0, 2000))
	p.store("", "q", numbered(1))
	p.store("", "q", delayedBy(2, "invalid"))
	began := time.Now()
	h.Check(h.expect(deliveries, false, 0, 1, 2).Nack(true, false))
	h.expectAt(deliveries, 1, began)
	h.expectAt(deliveries, 2, began)
	d := h.expect(deliveries, false, 0)
	if waited := time.Since(began); waited < 2*time.Second || d.Headers["x-delay"] != int64(-2000) {
		h.T.Errorf("after %v, the dead letter has %v", waited, d.Headers)
	}
	began = time.Now()
	h.Check(d.Reject(false))
	h.expectAt(deliveries, 0, began)
}

func delayedTransaction(h hostRig) {
	h.declare("q", true, nil)
	h.delayed("later", "q")
	tx := h.transacted(h.conn)
	h.Check(tx.Publish("later", "q", false, false, delayedBy(0, 1000)))
	time.Sleep(5 * time.Second)
	due := time.Now().Add(time.Second)
	h.Check(tx.TxCommit())
	h.expectAt(h.subscribe(h.ch, "q"), 0, due)
}

// A waiting message does not keep its queue, which would go on taking messages from its exchanges.
func delayedLifetimes(h hostRig) {
	h.declare("expires", true, amqp091.Table{"x-expires": 1000})
	h.Check(errorOf(h.ch.QueueDeclare("auto", true, true, false, false, nil)))
	h.delayed("later", "expires", "auto")
	h.subscribe(h.ch, "auto")
	p := h.publisher(h.conn)
	p.store("later", "expires", delayedBy(0, 60_000))
	p.store("later", "auto", delayedBy(1, 60_000))
	h.Check(h.ch.Cancel("auto", false))
	time.Sleep(4 * time.Second)
	for _, queue := range []string{"expires", "auto"} {
		h.wantException(errorOf(h.channel(h.conn).QueueDeclarePassive(queue, true, false, false, false, nil)), 404, queue)
	}
}

func delayedNatively(h hostRig) {
	h.declare("q", true, amqp091.Table{argTTL: 1000})
	h.delayed("later", "q")
	c := h.Client()
	defer c.Close()
	p, err := c.ExchangeProducer(h.Ctx, h.prefix+"later", client.ProducerOptions{Want: wire.Stored(wire.Written)})
	h.Check(err)
	due := time.Now().Add(3 * time.Second)
	headers := wire.Headers{{Key: "x-delay", Value: "3000"}}
	h.Publish(p, client.Message{Bytes: []byte("0"), RoutingKey: "q", Headers: headers})
	if live := h.delaysOf("later"); live.Delayed != 1 || h.Live(h.prefix+"q").In != 0 {
		h.T.Errorf("the exchange shows %+v", live)
	}
	if d := h.expectAt(h.subscribe(h.ch, "q"), 0, due); d.Headers["x-delay"] != "-3000" {
		h.T.Errorf("the headers are %v", d.Headers)
	}
	own := make(chan client.Result, 1)
	h.Check(p.Send(h.Ctx, client.Message{RoutingKey: "q", Delay: time.Hour}, func(r client.Result) { own <- r }))
	if r := receive(h.rig, own); r.Outcome == client.OK {
		h.T.Errorf("weida's own delay passes the time to live: %+v", r)
	}
}

func deliveryTime(h hostRig) {
	h.declare("q", true, amqp091.Table{"x-queue-type": "quorum", argTTL: 500})
	h.delayed("later", "q")
	p, deliveries := h.publisher(h.conn), h.subscribe(h.ch, "q")
	at := func(number int, v any) amqp091.Publishing {
		m := delayedBy(number, 1000)
		m.Headers["x-opt-delivery-time"] = v
		return m
	}
	began := time.Now()
	due := began.Truncate(time.Second).Add(3 * time.Second)
	p.store("later", "q", at(4, due.Add(time.Second)))
	p.store("", "q", at(3, due.UnixMilli()))
	p.store("later", "q", at(2, began.UnixMilli()+10))
	p.store("", "q", at(0, began.UnixMilli()-5000))
	p.store("", "q", at(1, "tomorrow"))
	for i, when := range []time.Time{began, began, began.Add(time.Second), due, due.Add(time.Second)} {
		h.expectAt(deliveries, i, when)
	}
	p.wantException("", "q", at(0, began.UnixMicro()), 406, "ten years")
}

func delayedBurst(h hostRig) {
	const n = 3000
	h.declare("q", true, amqp091.Table{argTTL: 0})
	h.delayed("later", "q")
	deliveries, tx := h.subscribe(h.ch, "q"), h.transacted(h.conn)
	for i := range n {
		h.Check(tx.Publish("later", "q", false, false, delayedBy(i, 1000)))
	}
	h.Check(tx.TxCommit())
	for i := range n {
		h.expect(deliveries, false, i)
	}
}

func (h hostRig) publishWithHeader(c *client.Client, key, value string) error {
	m := client.Message{Bytes: []byte("0"), Headers: wire.Headers{{Key: key, Value: value}}}
	return errorOf(c.PublishMessage(h.Ctx, h.prefix+"q", m))
}

func timesAsText(h hostRig) {
	h.declare("q", true, nil)
	c, deliveries := h.Client(), h.subscribe(h.ch, "q")
	defer c.Close()
	for _, key := range []string{"weida-due", "x-opt-delivery-time"} {
		due := time.Now().Truncate(time.Second).Add(3 * time.Second)
		h.Check(h.publishWithHeader(c, key, due.Format(time.RFC3339)))
		h.Check(h.publishWithHeader(c, key, strconv.FormatInt(due.UnixMilli()+1000, 10)))
		h.expectAt(deliveries, 0, due)
		h.expectAt(deliveries, 0, due.Add(time.Second))
	}
	if h.publishWithHeader(c, "weida-due", "tomorrow") == nil {
		h.T.Error("a due time that is no time is ignored")
	}
}

// A waiting message does not hold up its group, and joins it behind the others.
func delayedGroups(h hostRig) {
	h.declare("q", true, amqp091.Table{"x-weida-group-concurrency": 1})
	h.delayed("later", "q")
	p, deliveries := h.publisher(h.conn), h.subscribe(h.ch, "q")
	for _, m := range []amqp091.Publishing{delayedBy(2, 1000), delayedBy(0, 0), delayedBy(1, 0)} {
		m.Headers["x-weida-group"] = "g"
		p.store("later", "q", m)
	}
	first := h.expect(deliveries, false, 0)
	time.Sleep(2 * time.Second)
	h.wantNoneReady(h.ch, "q")
	h.Check(first.Ack(false))
	h.expectAt(deliveries, 1, time.Now())
	h.expectAt(deliveries, 2, time.Now())
}

// The system's clock is an hour ahead of the cluster's.
func TestLaterOfBothDelaysIsChosenByTheClustersClock(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		clock := func() time.Time { return time.Now().Add(-time.Hour) }
		h := newHost(start(t, 1, func(c *broker.Config) { testhook.Of(c).WallClock = clock }))
		h.declare("q", true, nil)
		h.delayed("later", "q")
		deliveries, m := h.subscribe(h.ch, "q"), delayedBy(0, 1000)
		due := time.Now().Add(5 * time.Second)
		m.Headers["x-opt-delivery-time"] = due.Add(-time.Hour).UnixMilli() + 1
		h.publisher(h.conn).store("later", "q", m)
		h.expectAt(deliveries, 0, due)
	})
}
