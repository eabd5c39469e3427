//go:build full

package amqptest

import (
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker"
	"weida/broker/control"
	"weida/broker/wire/amqp/frame"
	"weida/fuzz/testbed/virtual"
)

const replyTo = "amq.rabbitmq.reply-to"

func consumeReplies(ch *amqp091.Channel, noAck bool) (<-chan amqp091.Delivery, error) {
	return ch.Consume(replyTo, unique("replies"), noAck, false, false, false, nil)
}

// The requester may create nothing. The responder uses another node, and may publish nowhere.
func TestDirectReplyTo(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 3, func(c *broker.Config) { c.AMQP.Declare = "check" })
		service := r.queueForPublishing(control.QueueSpec{})
		requester := r.connectTo(r.addClient(0, unique("requester"), control.ClientSpec{Publish: []string{service}}))
		responder := r.connectTo(r.addClient(1, unique("responder"), control.ClientSpec{Consume: []string{service}}))
		requests, answers := r.subscribe(r.channel(responder), service), r.publisher(responder)

		channels := []*amqp091.Channel{r.channel(requester), r.channel(requester)}
		var replies []<-chan amqp091.Delivery
		var addresses []string
		for _, ch := range channels {
			deliveries, err := consumeReplies(ch, true)
			r.Check(err)
			r.Check(ch.Publish("", service, false, false, amqp091.Publishing{ReplyTo: replyTo}))
			replies, addresses = append(replies, deliveries), append(addresses, receive(r, requests).ReplyTo)
		}
		for _, i := range []int{1, 0} {
			r.Check(errorOf(declarePassive(r, responder, addresses[i])))
			answers.store("", addresses[i], amqp091.Publishing{CorrelationId: addresses[i]})
		}
		for i, address := range addresses {
			if got := receive(r, replies[i]).CorrelationId; got != address {
				t.Errorf("channel %d got the reply for %s, want that for %s", i, got, address)
			}
		}

		// The name of the queue allows no reply.
		queues := r.Any().Registry().Queues
		if name := queues[0].Metadata.Name; len(queues) != 2 || !strings.HasPrefix(name, "amq.replies-") {
			t.Fatalf("the queues are %+v", queues)
		}
		r.publisher(responder).wantException("", queues[0].Metadata.Name, amqp091.Publishing{}, 403, "publish")

		// A node that cannot ask the requester's node assumes that the requester waits.
		r.Until("the responder's node reaches the others", func() bool {
			c, err := r.Admin(1).Cluster(r.Ctx)
			return err == nil && c.Healthy
		})
		version := r.Any().Registry().Version
		r.Check(channels[0].Close())
		r.wantException(errorOf(declarePassive(r, responder, addresses[0])), 404, "no consumer")
		returns := answers.NotifyReturn(make(chan amqp091.Return, 1))
		r.Check(answers.Publish("", addresses[0], true, false, amqp091.Publishing{}))
		receive(r, returns)
		r.Check(errorOf(consumeReplies(r.channel(responder), true)))
		r.Until("the second node has its queue", func() bool { return r.Any().Registry().Version > version })
		time.Sleep(10 * time.Second)
		version = r.Any().Registry().Version
		for range 20 {
			ch := r.channel(requester)
			r.Check(errorOf(consumeReplies(ch, true)))
			r.Check(ch.Close())
		}
		if time.Sleep(10 * time.Second); r.Any().Registry().Version != version {
			t.Error("the consumers have changed the registry")
		}
	})
}

// One requester reads nothing until all its replies are stored. It then gets every one of them.
func TestRequesterThatDoesNotReadDelaysNoOther(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const replies = 150
		r := start(t, 1)
		service, conn := r.queueForPublishing(control.QueueSpec{}), r.connect(0)
		requests, answers := r.subscribe(r.channel(conn), service), r.publisher(conn)
		slow := r.openRaw(0, frame.ConnectionTuneOk{})
		slow.write(methodFrames(1, &frame.BasicConsume{Queue: replyTo, NoAck: true}),
			methodFrames(1, &frame.BasicPublish{RoutingKey: service}),
			frame.AppendHeader(nil, 1, 0, (&frame.Properties{ReplyTo: replyTo}).Append(nil)))
		address := receive(r, requests).ReplyTo
		for i := range replies {
			answers.store("", address, amqp091.Publishing{Body: make([]byte, 40_000+i*1000)})
		}
		ch := r.channel(conn)
		own, err := consumeReplies(ch, true)
		r.Check(err)
		r.Check(ch.Publish("", service, false, false, amqp091.Publishing{ReplyTo: replyTo}))
		answers.store("", receive(r, requests).ReplyTo, amqp091.Publishing{})
		receive(r, own)
		queue := r.Any().Registry().Queues[0].Metadata.Name
		if r.Live(queue).Present() < 2 {
			t.Error("no replies wait in the queue")
		}
		for range replies {
			awaitMethod[*frame.BasicDeliver](slow)
		}
	})
}

func TestDirectReplyToMistakes(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		conn, service := r.connect(0), r.queueForPublishing(control.QueueSpec{})
		r.wantException(errorOf(consumeReplies(r.channel(conn), false)), 406, "no-ack")
		r.publisher(conn).wantException("", service, amqp091.Publishing{ReplyTo: replyTo}, 406, "needs a consumer")
		ch := r.channel(conn)
		r.Check(errorOf(ch.QueueDeclare(replyTo, false, false, false, false, nil)))
		r.Check(errorOf(ch.Consume(replyTo, "first", true, false, false, false, nil)))
		r.Check(ch.Cancel("first", false))
		r.Check(errorOf(consumeReplies(ch, true)))
		r.wantException(errorOf(consumeReplies(ch, true)), 406, "already")
	})
}
