//go:build full

package amqptest

import (
	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
)

// publisher is a channel with confirms.
type publisher struct {
	*amqp091.Channel
	r       rig
	returns chan amqp091.Return
	closed  chan *amqp091.Error
}

func (r rig) publisher(conn *amqp091.Connection) publisher {
	r.T.Helper()
	ch := r.channel(conn)
	r.Check(ch.Confirm(false))
	return publisher{ch, r, ch.NotifyReturn(make(chan amqp091.Return, 16)), ch.NotifyClose(make(chan *amqp091.Error, 1))}
}

// begin publishes a mandatory message.
func (p publisher) begin(exchange, key string, m amqp091.Publishing) *amqp091.DeferredConfirmation {
	p.r.T.Helper()
	confirm, err := p.PublishWithDeferredConfirm(exchange, key, true, false, m)
	p.r.Check(err)
	return confirm
}

// await fails the test unless a message gets an ack, or a nack if ack is false.
func (p publisher) await(confirm *amqp091.DeferredConfirmation, ack bool) {
	p.r.T.Helper()
	got, err := confirm.WaitContext(p.r.Ctx)
	p.r.Check(err)
	if p.IsClosed() {
		p.r.T.Fatalf("the channel is closed: %v", <-p.closed)
	}
	if got != ack {
		p.r.T.Fatalf("message %d: ack is %t", confirm.DeliveryTag, got)
	}
}

// store publishes a message that must be confirmed and not returned.
func (p publisher) store(exchange, key string, m amqp091.Publishing) {
	p.r.T.Helper()
	if p.await(p.begin(exchange, key, m), true); len(p.returns) > 0 {
		p.r.T.Fatalf("the message to %q with the key %q was returned", exchange, key)
	}
}

// wantException publishes a message that must close the channel or the connection.
func (p publisher) wantException(exchange, key string, m amqp091.Publishing, code int, part string) {
	p.r.T.Helper()
	_ = p.Publish(exchange, key, false, false, m) // the exception may arrive while the body is written
	p.r.wantException(receive(p.r, p.closed), code, part)
}

// queueForPublishing creates a queue with a unique name.
func (r rig) queueForPublishing(spec control.QueueSpec) string {
	r.T.Helper()
	name := unique("published")
	r.MakeQueue(name, spec)
	return name
}

// storedMessage is a message as weida's own client sees it.
type storedMessage struct {
	body     string
	headers  wire.Headers
	producer string
	state    client.State
}

// storedIn returns the messages of a queue.
func (r rig) storedIn(queue string) (list []storedMessage) {
	r.T.Helper()
	conn := r.Client()
	defer conn.Close()
	for d := range r.Each(conn.Peek(r.Ctx, queue, client.PeekOptions{States: true})) {
		m := storedMessage{body: string(r.Body(d)), headers: d.Headers, producer: d.Producer}
		if d.State != nil {
			m.state = *d.State
		}
		list = append(list, m)
	}
	return list
}
