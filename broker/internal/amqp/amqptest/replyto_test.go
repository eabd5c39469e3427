package amqptest

import (
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker/control"
	"weida/internal/testbed/virtual"
)

const replyTo = "amq.rabbitmq.reply-to"

func consumeReplies(ch *amqp091.Channel, noAck bool) (<-chan amqp091.Delivery, error) {
	return ch.Consume(replyTo, unique("replies"), noAck, false, false, false, nil)
}

// The requester's permissions are a prefix. The responder uses another node, and may publish nowhere.
func TestDirectReplyTo(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 3)
		service, prefix := r.queueForPublishing(control.QueueSpec{}), unique("app")+"."
		own := []string{prefix + "*"}
		requester := r.connectTo(r.addClient(0, unique("requester"), control.ClientSpec{
			Publish: []string{service}, Consume: own, Admin: own,
		}))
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

		// The names of the queues allow no reply.
		secret, _, _ := strings.Cut(strings.TrimPrefix(addresses[0], replyTo+"."), ".")
		found := 0
		for _, q := range r.Any().Registry().Queues {
			if name := q.Metadata.Name; strings.HasPrefix(name, prefix+"amq.reply-") && !strings.Contains(name, secret) {
				found++
				r.publisher(responder).wantException("", name, amqp091.Publishing{}, 403, "publish")
			}
		}
		if found != len(channels) {
			t.Errorf("found %d reply queues", found)
		}

		r.Check(channels[0].Close())
		check := func() error { return errorOf(declarePassive(r, responder, addresses[0])) }
		r.Until("the address has no consumer", func() bool { return check() != nil })
		r.wantException(check(), 404, "no consumer")
		r.wantException(errorOf(consumeReplies(r.channel(responder), true)), 403, "permission admin")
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
