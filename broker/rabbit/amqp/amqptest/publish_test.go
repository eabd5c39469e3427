//go:build full

package amqptest

import (
	"encoding/json"
	"fmt"
	"net/http"
	"reflect"
	"strconv"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker"
	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/rabbit/amqp"
	"weida/broker/wire"
	"weida/fuzz/testbed/virtual"
)

func TestPublishesAreConfirmedAndStoredInOrder(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 3)
		first, second := r.queueForPublishing(control.QueueSpec{Replicas: 3}), r.queueForPublishing(control.QueueSpec{})
		exchange := unique("fanout")
		r.MakeExchange(exchange, control.ExchangeFanout, control.Binding{Queue: first}, control.Binding{Queue: second})
		const each = 100
		for node := range r.Nodes {
			p := r.publisher(r.connect(node))
			var confirms []*amqp091.DeferredConfirmation
			for i := node * each; i < (node+1)*each; i++ {
				confirms = append(confirms, p.begin([]string{"", exchange}[i%2], first, numbered(i)))
			}
			for _, confirm := range confirms {
				p.await(confirm, true)
			}
		}
		r.wantNumbers(first, 3*each, func(i int) int { return i })
		r.wantNumbers(second, 3*each/2, func(i int) int { return 2*i + 1 })
	})
}

func numbered(i int) amqp091.Publishing { return amqp091.Publishing{Body: []byte(strconv.Itoa(i))} }

// wantNumbers fails the test unless a queue has exactly count messages, and message i is numbered(number(i)).
func (r rig) wantNumbers(queue string, count int, number func(int) int) {
	r.T.Helper()
	list := r.storedIn(queue)
	for i, m := range list {
		if m.body != strconv.Itoa(number(i)) {
			r.T.Fatalf("message %d of %s is %q", i, queue, m.body)
		}
	}
	if len(list) != count {
		r.T.Fatalf("%s has %d messages, want %d", queue, len(list), count)
	}
}

func TestClosingWaitsForPublishesWithoutConfirms(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		queue := r.queueForPublishing(control.QueueSpec{})
		conn := r.connect(0)
		ch := r.channel(conn)
		for i := range 200 {
			r.Check(ch.Publish("", queue, false, false, numbered(i)))
		}
		r.Check(conn.Close())
		r.wantNumbers(queue, 200, func(i int) int { return i })
	})
}

func TestBodiesOfAnySizeUpToTheLimit(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		queue := r.queueForPublishing(control.QueueSpec{})
		p := r.publisher(r.connect(0))
		sizes := []int{0, wire.InlineMax, wire.InlineMax + 1, amqp.BodyMax}
		body := strings.Repeat("0123456", amqp.BodyMax/7+1)
		for _, size := range sizes {
			p.store("", queue, amqp091.Publishing{Body: []byte(body[:size])})
		}
		list := r.storedIn(queue)
		for i, size := range sizes {
			if list[i].body != body[:size] {
				t.Errorf("a body of %d bytes came back with %d, or changed", size, len(list[i].body))
			}
		}
	})
}

func TestUnroutableMessagesAreReturnedIfMandatory(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		exchange := unique("direct")
		r.MakeExchange(exchange, control.ExchangeDirect)
		p := r.publisher(r.connect(0))
		for _, name := range []string{"", exchange, "amq.fanout"} {
			body := strings.Repeat("x", 200_000*len(name)/10)
			confirm, err := p.PublishWithDeferredConfirm(name, "missing", false, false, numbered(0))
			r.Check(err)
			p.await(confirm, true)
			p.await(p.begin(name, "missing", amqp091.Publishing{MessageId: "m", Body: []byte(body)}), true)
			if len(p.returns) != 1 { // a return comes before its ack
				t.Fatalf("exchange %q: %d returns", name, len(p.returns))
			}
			back := <-p.returns
			if back.ReplyCode != amqp091.NoRoute || back.Exchange != name || back.RoutingKey != "missing" ||
				back.MessageId != "m" || string(back.Body) != body {
				t.Errorf("exchange %q: returned %.200v", name, back)
			}
		}
	})
}

func TestPublishFollowsAQueueThatIsCreatedAgain(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 3)
		queue := r.queueForPublishing(control.QueueSpec{Replicas: 3})
		p := r.publisher(r.connect(1))
		p.store("", queue, numbered(0))
		r.Change(control.Mutation{
			Verb: control.Delete, Kind: control.KindQueue, Name: queue, Drain: new(control.Duration(0)),
		})
		r.AwaitGone(queue)
		p.await(p.begin("", queue, numbered(1)), true)
		receive(r, p.returns)
		r.ApplyQueue(queue, control.QueueSpec{})
		p.store("", queue, numbered(2))
		r.wantNumbers(queue, 1, func(int) int { return 2 })
	})
}

func TestPublishGoesOnAfterItsProducerIDIsDeleted(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		queue := r.queueForPublishing(control.QueueSpec{})
		p := r.publisher(r.connect(0))
		p.store("", queue, numbered(7))
		ended, err := r.Admin(0).EndUsers(r.Ctx, queue, status.Producers, adminclient.EndOptions{
			ID: r.storedIn(queue)[0].producer,
		})
		if r.Check(err); len(ended) != 1 {
			t.Fatalf("ended %q", ended)
		}
		// A message that the old producer still takes is refused.
		r.Until("a message is confirmed", func() bool { return p.begin("", queue, numbered(7)).Wait() })
		r.wantNumbers(queue, 2, func(int) int { return 7 })
	})
}

func TestInvalidPublishesAreRefusedWithTheReason(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		queue := r.queueForPublishing(control.QueueSpec{})
		conn := r.connect(0)
		for part, m := range map[string]amqp091.Publishing{
			"logged in as":       {UserId: "other"},
			"milliseconds":       {Expiration: "-1"},
			"ten years":          {Expiration: "315360000001"},
			"must be a string":   {Headers: amqp091.Table{"x-weida-want": int32(3)}},
			"names no level":     {Headers: amqp091.Table{"x-weida-want": "stored"}},
			"BCC":                {Headers: amqp091.Table{"BCC": "other"}},
			"the limit over AMQ": {Body: make([]byte, amqp.BodyMax+1)},
		} {
			r.publisher(conn).wantException("", queue, m, amqp091.PreconditionFailed, part)
		}
		p := r.publisher(conn)
		earlier := p.begin("", queue, amqp091.Publishing{UserId: "guest", Body: []byte("0")})
		p.wantException("missing", queue, numbered(1), amqp091.NotFound, `"missing"`)
		if !earlier.Wait() {
			t.Error("the message before the exception was not confirmed")
		}
		p = r.publisher(conn)
		_ = p.Publish("", queue, false, true, numbered(2)) // the exception says more
		r.wantException(receive(r, p.closed), amqp091.NotImplemented, "immediate")
		r.wantNumbers(queue, 1, func(int) int { return 0 })
	})
}

func wanting(level string) amqp091.Publishing {
	return amqp091.Publishing{Headers: amqp091.Table{"x-weida-want": level}}
}

func TestRefusalsGetANackOrCloseTheConnection(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		open := r.queueForPublishing(control.QueueSpec{})
		full := r.queueForPublishing(control.QueueSpec{Limits: control.QueueLimits{Messages: 1}})
		exchange := unique("fanout")
		r.MakeExchange(exchange, control.ExchangeFanout, control.Binding{Queue: open}, control.Binding{Queue: full})
		p := r.publisher(r.connect(0))
		p.store("", full, wanting("stored:flushed"))
		var confirms []*amqp091.DeferredConfirmation
		for i := range 60 {
			confirms = append(confirms, p.begin([]string{"", "", exchange}[i%3], []string{open, full, ""}[i%3], numbered(i)))
		}
		for i, confirm := range confirms {
			p.await(confirm, i%3 == 0)
		}
		p.await(p.begin("", open, wanting("replicated:2")), false)

		ch := r.channel(r.connect(0))
		closed := ch.NotifyClose(make(chan *amqp091.Error, 1))
		r.Check(ch.Publish("", full, false, false, numbered(0)))
		r.Check(ch.Flow(true)) // it waits for the outcome
		_ = ch.Publish("", open, false, false, wanting("replicated:2"))
		r.wantException(receive(r, closed), amqp091.ResourceError, "offers at most stored:flushed")
		r.wantNumbers(open, 40, func(i int) int { return i/2*3 + i%2*2 })
	})
}

func TestPublishingNeedsThePermission(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		vhost := unique("shop")
		own, other, exchange := vhost+"/own", vhost+"/other", vhost+"/events"
		r.MakeQueue(own, control.QueueSpec{})
		r.MakeQueue(other, control.QueueSpec{})
		r.MakeExchange(exchange, control.ExchangeDirect, control.Binding{Queue: other, Key: "k"})
		name := unique("till")
		conn := r.connectTo(r.addClient(0, name, control.ClientSpec{Publish: []string{own}}) + vhost)
		r.publisher(conn).store("", "own", amqp091.Publishing{UserId: name})
		for _, to := range [][2]string{{"", "other"}, {"", "missing"}, {"events", "k"}, {"missing", "k"}} {
			r.publisher(conn).wantException(to[0], to[1], numbered(0), amqp091.AccessRefused, "no publish permission")
		}
		r.addClient(0, name, control.ClientSpec{Exchanges: control.ExchangePermissions{Publish: []string{exchange}}})
		r.publisher(conn).store("events", "k", numbered(0))
		r.publisher(conn).wantException("", "own", numbered(0), amqp091.AccessRefused, "no publish permission")
		list := r.storedIn(other)
		if len(list) != 1 || list[0].headers.Get(wire.HeaderExchange) != exchange ||
			!strings.Contains(list[0].producer, name) {
			t.Errorf("the bound queue has %+v", list)
		}
	})
}

func TestPropertiesAreReadableFromOtherClients(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1, func(c *broker.Config) { c.AdminMessages = true })
		queue := r.queueForPublishing(control.QueueSpec{})
		r.publisher(r.connect(0)).store("", queue, amqp091.Publishing{
			ContentType: "text/plain", CorrelationId: "c", Priority: 9, Expiration: "86400000",
			Headers: amqp091.Table{"Retries": int32(2), "args": []any{1.5, nil}},
		})
		want := map[string]string{"content-type": "text/plain", "correlation-id": "c", "retries": "2", "args": "[1.5,null]"}
		m := r.storedIn(queue)[0]
		if m.headers.Priority() != 9 || m.state.TTL < 23*time.Hour || m.state.TTL > 25*time.Hour {
			t.Errorf("stored %+v", m)
		}
		answer, err := r.Admin(0).Do(r.Ctx, adminclient.Request{
			Method: http.MethodGet, Path: fmt.Sprintf("/v1/queues/%s/messages", queue),
		})
		r.Check(err)
		var peek struct {
			Messages []struct{ Headers map[string]string }
		}
		r.Check(json.Unmarshal(answer.Body, &peek))
		for key, value := range want {
			if client.ExpandHeaders(m.headers).Get(key) != value || peek.Messages[0].Headers[key] != value {
				t.Errorf("%s is not %q in %q or %s", key, value, client.ExpandHeaders(m.headers), answer.Body)
			}
		}
	})
}

func TestPropertiesReachAnAMQPConsumer(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		queue := r.queueForPublishing(control.QueueSpec{})
		p := r.publisher(r.connect(0))
		typed := amqp091.Publishing{
			ContentType: "a", ContentEncoding: "b", DeliveryMode: amqp091.Transient, Priority: 200, CorrelationId: "c",
			ReplyTo: "d", Expiration: "86400000", MessageId: "e", Timestamp: time.Unix(1_700_000_000, 0), Type: "f",
			UserId: "guest", AppId: "g", Headers: amqp091.Table{
				"Retries": int16(2), "eta": nil, "raw": []byte{0xff}, "in": amqp091.Table{"list": []any{1.5, true}},
			},
		}
		p.store("", queue, typed)
		_, err := r.Client().PublishMessage(r.Ctx, queue, client.Message{
			Headers: wire.Headers{{Key: "correlation-id", Value: "c"}, {Key: "retries", Value: "2"}},
		})
		r.Check(err)
		text := amqp091.Publishing{
			DeliveryMode: amqp091.Persistent, CorrelationId: "c", Headers: amqp091.Table{"retries": "2"},
		}
		deliveries, err := p.Consume(queue, "", true, false, false, false, nil)
		r.Check(err)
		for _, want := range []amqp091.Publishing{typed, text} {
			d := receive(r, deliveries)
			got := amqp091.Publishing{
				ContentType: d.ContentType, ContentEncoding: d.ContentEncoding, DeliveryMode: d.DeliveryMode,
				Priority: d.Priority, CorrelationId: d.CorrelationId, ReplyTo: d.ReplyTo, Expiration: d.Expiration,
				MessageId: d.MessageId, Timestamp: d.Timestamp, Type: d.Type, UserId: d.UserId, AppId: d.AppId, Headers: d.Headers,
			}
			if !reflect.DeepEqual(got, want) {
				t.Errorf("got %+v, want %+v", got, want)
			}
		}
	})
}
