//go:build full

package amqptest

import (
	"fmt"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

// routes reports whether a message reaches a queue.
func (p publisher) routes(exchange, key string, headers amqp091.Table) bool {
	p.r.T.Helper()
	p.await(p.begin(exchange, key, amqp091.Publishing{Headers: headers}), true)
	select {
	case <-p.returns:
		return false
	default:
		return true
	}
}

func TestHeadersExchangeComparesTypes(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1, inprocess.AdminRole)
		queue := r.queueForPublishing(control.QueueSpec{})
		equal := [][]any{ // RabbitMQ takes the values of one row as equal
			{int8(1), uint8(1), int16(1), int32(1), int64(1)},
			{float32(1), float64(1)},
			{amqp091.Decimal{Value: 1}},
			{"1", []byte("1")},
			{true},
			{"true"},
			{""},
			{"two\nlines"},
			{"\xff\x00", []byte("\xff\x00")},
			{"/wA="},
			{[]any{"a"}},
			{nil},
		}
		ch := r.channel(r.connect(0))
		for i, row := range equal {
			r.MakeExchange(fmt.Sprint("x", i), control.ExchangeHeaders)
			r.Check(ch.QueueBind(queue, "", fmt.Sprint("x", i), false, amqp091.Table{"k": row[0]}))
		}
		r.Restart(0)
		p := r.publisher(r.connect(0))
		for i, bound := range equal {
			for j, row := range equal {
				for _, value := range row {
					if got := p.routes(fmt.Sprint("x", i), "", amqp091.Table{"k": value}); got != (i == j || bound[0] == nil) {
						t.Errorf("the binding %#v routes %#v: %t", bound[0], value, got)
					}
				}
			}
		}
		own, err := r.Client().ExchangeProducer(r.Ctx, "x0", client.ProducerOptions{Want: wire.Stored(wire.Flushed)})
		r.Check(err)
		r.Publish(own, client.Message{Headers: wire.Headers{{Key: "k", Value: "1"}}})
	})
}

func TestEmptyValueOfABindingIsNoWildcard(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		p, queue := r.publisher(r.connect(0)), r.queueForPublishing(control.QueueSpec{})
		r.Check(p.QueueBind(queue, "", "amq.headers", false, amqp091.Table{"tenant": ""}))
		r.Check(p.QueueBind(queue, "", "amq.headers", false, amqp091.Table{"n": 1}))
		for _, c := range []struct {
			name  string
			value any
			want  bool
		}{{"tenant", "", true}, {"tenant", "other", false}, {"n", 1, true}, {"n", "1", false}} {
			if got := p.routes("amq.headers", "", amqp091.Table{c.name: c.value}); got != c.want {
				t.Errorf("a message with %s %#v is routed: %t", c.name, c.value, got)
			}
		}
	})
}

func TestArgumentsTellBindingsApart(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		p, queue := r.publisher(r.connect(0)), r.queueForPublishing(control.QueueSpec{})
		all := []amqp091.Table{nil, {"a": 1}, {"a": "1"}, {"a": strings.Repeat("long", 1000)}}
		for _, exchange := range []string{"amq.direct", "amq.topic", "amq.fanout"} {
			for _, arguments := range all {
				r.Check(p.QueueBind(queue, "k", exchange, false, arguments))
			}
			for _, i := range []int{1, 1, 2, 3, 3} {
				r.Check(p.QueueUnbind(queue, "k", exchange, all[i]))
				p.store(exchange, "k", amqp091.Publishing{})
			}
			r.Check(p.QueueBind(queue, "k", exchange, false, all[1]))
			for range 2 {
				r.Check(p.QueueUnbind(queue, "k", exchange, nil))
				p.store(exchange, "k", amqp091.Publishing{})
			}
			r.Unbind(exchange, control.Binding{Queue: queue, Key: "k"}) // as a script that knows no arguments
			if p.routes(exchange, "k", nil) {
				t.Errorf("%s still routes", exchange)
			}
		}
	})
}

func TestBindingWithoutTypesStandsForItsArguments(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		p, queue := r.publisher(r.connect(0)), r.queueForPublishing(control.QueueSpec{})
		r.MakeExchange("direct", control.ExchangeDirect, control.Binding{Queue: queue})
		r.MakeExchange("headers", control.ExchangeHeaders,
			control.Binding{Queue: queue, Headers: map[string]string{"n": "1", "tenant": ""}})
		arguments, other := amqp091.Table{"n": 1, "tenant": ""}, amqp091.Table{"n": "1", "tenant": "any"}
		for _, exchange := range []string{"direct", "headers"} {
			r.Check(p.QueueBind(queue, "", exchange, false, arguments))
			p.store(exchange, "", amqp091.Publishing{Headers: other})
			if r.Check(p.QueueUnbind(queue, "", exchange, arguments)); p.routes(exchange, "", arguments) {
				t.Errorf("%s still routes", exchange)
			}
		}
	})
}

func TestLongListAmongManyBindings(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		p, queue := r.publisher(r.connect(0)), r.queueForPublishing(control.QueueSpec{})
		bindings, list := make([]control.Binding, 1000), make([]any, 8000) // the client reads no longer list
		for i := range bindings {
			bindings[i] = control.Binding{
				Queue: queue, Match: "any", Headers: map[string]string{"list": fmt.Sprint(i), "n": fmt.Sprint(i)},
			}
		}
		for i := range list {
			list[i] = "item"
		}
		r.MakeExchange("x", control.ExchangeHeaders, bindings...)
		if !p.routes("x", "", amqp091.Table{"list": list, "n": 999}) || p.routes("x", "", amqp091.Table{"list": list}) {
			t.Error("the messages are routed wrongly")
		}
	})
}

func TestConsumerMayPurgeAndBindToAStandardExchange(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 3, inprocess.AdminRole)
		queue, own := r.backlog(control.QueueSpec{Replicas: 3}, 2), r.queueForPublishing(control.QueueSpec{})
		conn := r.connectTo(r.addClient(1, "app", control.ClientSpec{
			Consume: []string{queue}, Publish: []string{"published*"}, Admin: []string{own},
			Exchanges: control.ExchangePermissions{Consume: []string{"amq.topic"}, Publish: []string{"amq.direct"}},
		}))
		if n, err := r.channel(conn).QueuePurge(queue, false); n != 2 || err != nil {
			t.Errorf("purged %d, %v", n, err)
		}
		r.wantException(errorOf(r.channel(conn).QueuePurge(r.queueForPublishing(control.QueueSpec{}), false)), 403, "admin")
		r.wantException(r.channel(conn).QueueBind(queue, "#", "amq.topic", false, nil), 403, "admin")
		r.wantException(r.channel(conn).QueueBind(own, "k", "amq.direct", false, nil), 403, "amq.direct")
		r.Check(r.channel(conn).QueueBind(own, "#", "amq.topic", false, nil))
		r.publisher(r.connect(0)).store("amq.topic", "k", amqp091.Publishing{})
	})
}
