//go:build full

package amqptest

import (
	"strconv"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker/control"
	"weida/broker/rabbit/amqp"
	"weida/fuzz/testbed/tier"
	"weida/fuzz/testbed/virtual"
)

// delayQueue declares the fanout exchange "delay", and a queue of that name whose messages expire to their own keys.
func (h hostRig) delayQueue() {
	h.T.Helper()
	h.declare("delay", true, amqp091.Table{argTTL: int32(200), argExchange: ""})
	h.exchange("delay", "fanout", "", "delay")
}

func (r rig) readingRequester(node int) requester {
	r.T.Helper()
	k := r.pausedRequester(node)
	k.resume()
	return k
}

func (r rig) wantReply(k requester, id string) amqp091.Delivery {
	r.T.Helper()
	d := receive(r, k.replies)
	if d.MessageId != id {
		r.T.Fatalf("got the reply %q, want %q", d.MessageId, id)
	}
	return d
}

// The responder may publish only within its virtual host, and its queues have three replicas.
func TestDeadLettersReachReplyAddresses(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 3)
		own := []string{"shop/*"}
		spec := control.ClientSpec{Admin: own, Consume: own, Publish: own}
		spec.Exchanges.Admin, spec.Exchanges.Consume, spec.Exchanges.Publish = own, own, own
		conn := r.connectTo(r.addClient(1, "responder", spec) + "shop")
		h, answers := hostRig{r, conn, r.channel(conn), "shop/"}, r.publisher(conn)
		a, b, c := r.readingRequester(0), r.readingRequester(0), r.readingRequester(2)
		h.delayQueue()
		for i := range 9 {
			answers.store("delay", []requester{a, b, c}[i%3].address, amqp091.Publishing{MessageId: strconv.Itoa(i)})
		}
		for i := range 9 {
			d := r.wantReply([]requester{a, b, c}[i%3], strconv.Itoa(i))
			if d.Headers["x-first-death-queue"] != "shop/delay" { // the requester is in another virtual host
				t.Errorf("the headers are %v", d.Headers)
			}
		}

		h.declare("audit", true, nil)
		copied := amqp091.Publishing{MessageId: "copied", Headers: amqp091.Table{"CC": []any{b.address}}}
		answers.store("delay", "audit", copied)
		r.wantReply(b, "copied")
		r.awaitCounts("shop/audit", 1, 0)
		h.awaitMoved("delay", 10)

		h.declare("fixed", true, amqp091.Table{argTTL: int32(200), argExchange: "", argKey: a.address})
		answers.store("", "fixed", amqp091.Publishing{MessageId: "fixed"})
		r.wantReply(a, "fixed")
		h.awaitMoved("fixed", 1)

		// Two of these requesters share a node. Each gets one copy, so the next reply follows it directly.
		toAll := amqp091.Publishing{MessageId: "all", Headers: amqp091.Table{"CC": []any{b.address, c.address}}}
		answers.store("delay", a.address, toAll)
		for _, k := range []requester{a, b, c} {
			answers.store("delay", k.address, amqp091.Publishing{MessageId: "next"})
			r.wantReply(k, "all")
			r.wantReply(k, "next")
		}
		h.awaitMoved("delay", 14)
	})
}

func TestNameOfAReplyQueueTakesNoDeadLetter(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		r.readingRequester(0)
		conn := r.connect(0)
		h := hostRig{r, conn, r.channel(conn), ""}
		h.delayQueue()
		r.publisher(conn).store("delay", r.Any().Registry().Queues[0].Metadata.Name, amqp091.Publishing{})
		h.awaitTrouble("delay", "takes only replies")
	})
}

// One requester has closed its channel, and the node of another one has stopped.
func TestDeadLettersToGoneRequestersAreDropped(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		h := newHost(start(t, 3))
		waits, stopped, answers := h.readingRequester(0), h.readingRequester(2), h.publisher(h.conn)
		ch, service := h.channel(h.connect(0)), h.queueForPublishing(control.QueueSpec{})
		h.Check(errorOf(consumeReplies(ch, true)))
		h.Check(ch.Publish("", service, false, false, amqp091.Publishing{ReplyTo: replyTo}))
		closed := receive(h.rig, h.subscribe(ch, service)).ReplyTo
		h.Check(ch.Close())
		h.delayQueue()
		h.declare("fixed", true, amqp091.Table{argTTL: int32(200), argExchange: "", argKey: stopped.address})
		h.Stop(2)
		for _, address := range []string{closed, stopped.address, waits.address} {
			answers.store("delay", address, amqp091.Publishing{MessageId: address})
		}
		answers.store("", "fixed", amqp091.Publishing{})
		h.wantReply(waits, waits.address)
		h.awaitMoved("delay", 3)
		h.awaitMoved("fixed", 1)
	})
}

func TestDeadLettersWaitForAFullRequester(t *testing.T) {
	tier.Volume(t)
	virtual.Test(t, func(t *testing.T) {
		const size, replies = 1 << 20, amqp.WaitingRepliesMax>>20 + 24
		h := newHost(start(t, 1))
		stalled, other, answers := h.pausedRequester(0), h.readingRequester(0), h.publisher(h.conn)
		h.delayQueue()
		body := make([]byte, size)
		for i := range replies {
			answers.store("delay", stalled.address, amqp091.Publishing{MessageId: strconv.Itoa(i), Body: body})
		}
		answers.store("delay", other.address, amqp091.Publishing{MessageId: "other"})
		h.wantReply(other, "other")
		h.awaitTrouble("delay", "too many replies wait")
		stalled.resume()
		for i := range replies {
			h.wantReply(stalled, strconv.Itoa(i))
		}
		h.awaitMoved("delay", replies+1)
	})
}

// Two of the requesters share a node, and one of those does not read at first.
func TestReplyReachesSeveralAddresses(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 3)
		a, paused, c := r.readingRequester(0), r.pausedRequester(0), r.readingRequester(2)
		q, answers := r.backlog(control.QueueSpec{}, 0), r.publisher(r.connect(1))
		const n = 30
		for i := range n {
			answers.store("", a.address, amqp091.Publishing{
				MessageId: strconv.Itoa(i), Body: make([]byte, 60<<10),
				Headers: amqp091.Table{"CC": []any{paused.address, q, c.address, a.address}},
			})
			r.wantReply(a, strconv.Itoa(i))
			r.wantReply(c, strconv.Itoa(i))
		}
		paused.resume()
		for i := range n {
			r.wantReply(paused, strconv.Itoa(i))
		}
		r.awaitCounts(q, n, 0)
	})
}

// A dead letter has no expiration, so it cannot circle. RabbitMQ drops the copy that returns to its queue.
func TestExpiredMessageReturnsToItsOwnQueueOnce(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		conn := r.connect(0)
		h := hostRig{r, conn, r.channel(conn), ""}
		h.declare("own", true, amqp091.Table{argExchange: ""})
		r.publisher(conn).store("", "own", amqp091.Publishing{Body: []byte("0"), Expiration: "100"})
		r.wantHeld("own", 0)
		if d := r.take(r.channel(conn), "own", false, 0); d.Headers["x-first-death-reason"] != "expired" {
			t.Errorf("the headers are %v", d.Headers)
		}
	})
}
