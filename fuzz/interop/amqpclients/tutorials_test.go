//go:build system

package amqpclients

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

// checkTutorials checks the six patterns that RabbitMQ's tutorials teach. Each peer has a connection of its own.
func checkTutorials(t *testing.T, url string) {
	for _, pattern := range []struct {
		name  string
		check func(t *testing.T, url string)
	}{
		{"OneQueue", oneQueue},
		{"WorkQueue", workQueue},
		{"FanOut", fanOut},
		{"Routing", routing},
		{"Topics", topics},
		{"RequestWithReply", requestWithReply},
	} {
		t.Run(pattern.name, func(t *testing.T) { pattern.check(t, url) })
	}
}

// oneQueue: a sender publishes without confirms and leaves. A receiver that comes later gets the message.
func oneQueue(t *testing.T, url string) {
	sender := connect(t, url)
	sender.declareQueue("greetings")
	sender.publish("", "greetings", "good morning")
	must(t, sender.conn.Close())

	receiver := connect(t, url)
	receiver.declareQueue("greetings")
	receiver.expect(receiver.consume("greetings", true), "good morning")
}

// workQueue: a busy worker gets no second job, and the job of a worker that leaves goes to another one.
func workQueue(t *testing.T, url string) {
	worker := func() (*peer, <-chan amqp.Delivery) {
		p := connect(t, url)
		p.declareQueue("thumbnails")
		must(t, p.Qos(1, 0, false))
		return p, p.consume("thumbnails", false)
	}
	slow, slowJobs := worker()
	source := connect(t, url)
	source.publish("", "thumbnails", "large")
	slow.expect(slowJobs, "large")

	quick, quickJobs := worker()
	small := []string{"small 1", "small 2", "small 3", "small 4"}
	for _, job := range small {
		source.publish("", "thumbnails", job)
	}
	for _, job := range small {
		must(t, quick.expect(quickJobs, job).Ack(false))
	}

	must(t, slow.conn.Close())
	again := quick.expect(quickJobs, "large")
	if !again.Redelivered {
		t.Error("the job of the worker that left is not marked as redelivered")
	}
	must(t, again.Ack(false))
}

// fanOut: every subscriber gets every message that is published after it has subscribed.
func fanOut(t *testing.T, url string) {
	source := connect(t, url)
	source.declareExchange("prices", amqp.ExchangeFanout)
	first := subscribe(t, url, "prices", amqp.ExchangeFanout, "")
	source.publish("prices", "", "10")
	source.expect(first, "10")
	second := subscribe(t, url, "prices", amqp.ExchangeFanout, "")
	source.publish("prices", "", "11")
	source.expect(first, "11")
	source.expect(second, "11")
}

// routing: a subscriber gets the messages whose key equals one of its own.
func routing(t *testing.T, url string) {
	checkRoutes(t, url, "parcels", amqp.ExchangeDirect, []string{"sent", "lost", "ignored", "late"}, map[string][]string{
		"lost":           {"lost"},
		"sent late lost": {"sent", "lost", "late"},
	})
}

// topics: a subscriber gets the messages whose key matches one of its patterns, and each of them once.
func topics(t *testing.T, url string) {
	keys := []string{"eu.shop.paid", "us.shop.paid", "eu.depot.empty", "eu", "us.shop.paid.late", "us.depot.full"}
	checkRoutes(t, url, "events", amqp.ExchangeTopic, keys, map[string][]string{
		"#":              keys,
		"*.shop.*":       {"eu.shop.paid", "us.shop.paid"},
		"eu.# *.*.paid":  {"eu.shop.paid", "us.shop.paid", "eu.depot.empty", "eu"},
		"#.late *.*.few": {"us.shop.paid.late"},
	})
}

// checkRoutes publishes a message with each key. want has the keys that a subscriber must get, by its bindings. A last
// message reaches all subscribers, and shows that nothing else has.
func checkRoutes(t *testing.T, url, exchange, kind string, keys []string, want map[string][]string) {
	const last = "end"
	subscribers := make(map[string]<-chan amqp.Delivery)
	for bindings := range want {
		subscribers[bindings] = subscribe(t, url, exchange, kind, append(strings.Fields(bindings), last)...)
	}
	source := connect(t, url)
	source.declareExchange(exchange, kind)
	for _, key := range append(slices.Clone(keys), last) {
		source.publish(exchange, key, key)
	}
	for bindings, deliveries := range subscribers {
		for _, key := range append(slices.Clone(want[bindings]), last) {
			if d := source.expect(deliveries, key); d.Exchange != exchange || d.RoutingKey != key {
				t.Errorf("%s arrived from exchange %q with key %q", key, d.Exchange, d.RoutingKey)
			}
		}
	}
}

// requestWithReply: a server answers to the queue that each request names, and the callers get only their own answers.
func requestWithReply(t *testing.T, url string) {
	server := connect(t, url)
	server.declareQueue("capitals")
	must(t, server.Qos(1, 0, false))
	requests := server.consume("capitals", false)

	words := []string{"north", "south"}
	var replies []<-chan amqp.Delivery
	for i, word := range words {
		caller := connect(t, url)
		queue := caller.temporaryQueue()
		replies = append(replies, caller.consume(queue, true))
		request := amqp.Publishing{ReplyTo: queue, CorrelationId: fmt.Sprint(i), Body: []byte(word)}
		must(t, caller.Publish("", "capitals", false, false, request))
	}
	for range words {
		d := server.next(requests)
		reply := amqp.Publishing{CorrelationId: d.CorrelationId, Body: []byte(strings.ToUpper(string(d.Body)))}
		must(t, server.Publish("", d.ReplyTo, false, false, reply))
		must(t, d.Ack(false))
	}
	for i, word := range words {
		if d := server.expect(replies[i], strings.ToUpper(word)); d.CorrelationId != fmt.Sprint(i) {
			t.Errorf("the reply to request %d has the correlation id %q", i, d.CorrelationId)
		}
	}
}

// peer is a connection with one channel. It ends with its test.
type peer struct {
	*amqp.Channel
	t    *testing.T
	conn *amqp.Connection
}

func connect(t *testing.T, url string) *peer {
	t.Helper()
	conn, err := amqp.Dial(url)
	must(t, err)
	t.Cleanup(func() { _ = conn.Close() }) // the test may have closed it
	ch, err := conn.Channel()
	must(t, err)
	return &peer{ch, t, conn}
}

// subscribe connects a peer that binds a temporary queue to an exchange, and consumes it.
func subscribe(t *testing.T, url, exchange, kind string, keys ...string) <-chan amqp.Delivery {
	t.Helper()
	p := connect(t, url)
	p.declareExchange(exchange, kind)
	queue := p.temporaryQueue()
	for _, key := range keys {
		must(t, p.QueueBind(queue, key, exchange, false, nil))
	}
	return p.consume(queue, true)
}

func (p *peer) declareQueue(name string) {
	p.t.Helper()
	_, err := p.QueueDeclare(name, true, false, false, false, amqp.Table{amqp.QueueTypeArg: amqp.QueueTypeQuorum})
	must(p.t, err)
}

func (p *peer) declareExchange(name, kind string) {
	p.t.Helper()
	must(p.t, p.ExchangeDeclare(name, kind, false, false, false, false, nil))
}

// temporaryQueue declares an exclusive queue, and returns the name that the broker has chosen.
func (p *peer) temporaryQueue() string {
	p.t.Helper()
	q, err := p.QueueDeclare("", false, false, true, false, nil)
	must(p.t, err)
	return q.Name
}

func (p *peer) publish(exchange, key, body string) {
	p.t.Helper()
	must(p.t, p.Publish(exchange, key, false, false, amqp.Publishing{DeliveryMode: amqp.Persistent, Body: []byte(body)}))
}

func (p *peer) consume(queue string, autoAck bool) <-chan amqp.Delivery {
	p.t.Helper()
	deliveries, err := p.Consume(queue, "", autoAck, false, false, false, nil)
	must(p.t, err)
	return deliveries
}

func (p *peer) next(deliveries <-chan amqp.Delivery) (d amqp.Delivery) {
	p.t.Helper()
	open := false
	select {
	case d, open = <-deliveries:
	case <-time.After(hang):
		p.t.Fatalf("no delivery within %v", hang)
	}
	if !open {
		p.t.Fatal("the consumer has ended")
	}
	return d
}

// expect returns the next delivery, which must have the body.
func (p *peer) expect(deliveries <-chan amqp.Delivery, body string) amqp.Delivery {
	p.t.Helper()
	d := p.next(deliveries)
	if string(d.Body) != body {
		p.t.Fatalf("got %q, want %q", d.Body, body)
	}
	return d
}
