//go:build full

package amqptest

import (
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker/api/adminclient"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

func TestHeadersExchangeServesAllClients(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1, inprocess.AdminRole)
		p, queue := r.publisher(r.connect(0)), r.queueForPublishing(control.QueueSpec{})
		filter := amqp091.Table{"x-match": "all", "Format": "pdf", "pages": 3, "signed": nil}
		r.Check(p.QueueBind(queue, "", "amq.headers", false, filter))
		r.Restart(0)
		p = r.publisher(r.connect(0))
		signed := amqp091.Table{"Format": "pdf", "pages": 3, "signed": 1}
		publish := func(headers amqp091.Table) {
			p := r.publisher(r.connect(0))
			p.await(p.begin("amq.headers", "", amqp091.Publishing{Headers: headers}), true)
		}
		publish(signed)
		publish(amqp091.Table{"Format": "pdf", "pages": 3})
		own, err := r.Client().ExchangeProducer(r.Ctx, "amq.headers", client.ProducerOptions{Want: wire.Stored(wire.Flushed)})
		r.Check(err)
		headers := wire.Headers{{Key: "format", Value: "pdf"}, {Key: "pages", Value: "3"}, {Key: "signed", Value: "yes"}}
		r.Publish(own, client.Message{Headers: headers})
		r.awaitCounts(queue, 2, 0)

		r.Check(p.QueueUnbind(queue, "", "amq.headers", amqp091.Table{"Format": "pdf"}))
		publish(signed)
		r.Check(p.QueueUnbind(queue, "", "amq.headers", filter))
		publish(signed)
		r.awaitCounts(queue, 3, 0)
	})
}

func TestAlternateExchangeKeepsItsPermissions(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		queue := r.queueForPublishing(control.QueueSpec{})
		r.MakeExchange("rest", control.ExchangeFanout, control.Binding{Queue: queue})
		declare := func(name string, spec control.ClientSpec) error {
			return r.channel(r.connectTo(r.addClient(0, name, spec))).
				ExchangeDeclare("orders", "direct", true, false, false, false, amqp091.Table{"alternate-exchange": "rest"})
		}
		weak := application()
		weak.Exchanges.Publish = []string{"orders"}
		r.wantException(declare("weak", weak), 403, `publish on the exchange "rest"`)
		r.Check(declare("old", application()))
		r.Check(declare("new", application()))
		r.Check(declare("weak", weak))
		p := r.publisher(r.connect(0))
		if warnings := r.revoke("old", adminclient.ChangeOptions{}); len(warnings) > 0 {
			t.Errorf("the other client does not count: %q", warnings)
		}
		p.store("orders", "unknown", amqp091.Publishing{})

		if warnings := r.revoke("new", adminclient.ChangeOptions{Stop: true}); len(warnings) != 1 {
			t.Errorf("the warnings are %q", warnings)
		}
		r.Restart(0)
		p = r.publisher(r.connect(0))
		p.await(p.begin("orders", "unknown", amqp091.Publishing{}), false)
		if notices, healthy := r.stoppedNotices(); healthy || !strings.Contains(notices[0].Message, "alternate") {
			t.Errorf("the status has %+v", notices)
		}
		r.Check(declare("next", application()))
		r.publisher(r.connect(0)).store("orders", "unknown", amqp091.Publishing{})
		r.awaitCounts(queue, 2, 0)
	})
}

func TestInternalExchangeRefusesAllPublishers(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1, inprocess.AdminRole)
		p, queue := r.publisher(r.connect(0)), r.queueForPublishing(control.QueueSpec{})
		r.Check(p.ExchangeDeclare("inner", "fanout", true, false, true, false, nil))
		r.Check(p.QueueBind(queue, "", "inner", false, nil))
		r.MakeExchange("outer", control.ExchangeFanout, control.Binding{Exchange: "inner"})
		p.store("outer", "", amqp091.Publishing{})
		p.wantException("inner", "", amqp091.Publishing{}, 403, "internal")
		own, err := r.Client().ExchangeProducer(r.Ctx, "inner", client.ProducerOptions{Want: wire.Stored(wire.Flushed)})
		r.Check(err)
		if result, _ := own.Publish(r.Ctx, client.Message{}); result.Err == nil || result.Err.Code != wire.NotAllowed {
			t.Errorf("the result is %+v", result)
		}
		r.awaitCounts(queue, 1, 0)
	})
}

func TestFurtherKeysNeedThePermissions(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		own, other := r.queueForPublishing(control.QueueSpec{}), r.queueForPublishing(control.QueueSpec{})
		conn := r.connectTo(r.addClient(0, "app", control.ClientSpec{Publish: []string{own}}))
		for _, header := range []string{"CC", "BCC"} {
			m := amqp091.Publishing{Headers: amqp091.Table{header: []any{other}}}
			r.publisher(conn).wantException("", own, m, 403, other)
		}
		r.wantNothingStored(own)
		r.wantNothingStored(other)
	})
}

// A queue that gets its own dropped messages back would drop one after the other for ever.
func TestDroppedMessageDoesNotCircle(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		conn := r.connect(0)
		r.Check(errorOf(declareDurable(r, conn, "latest", amqp091.Table{"x-max-length": 1, "x-dead-letter-exchange": ""})))
		p := r.publisher(conn)
		p.store("", "latest", amqp091.Publishing{})
		p.store("", "latest", amqp091.Publishing{})
		time.Sleep(time.Minute)
		if l := r.Live("latest"); l.In != 2 || l.Ready != 1 || l.Dead != 0 || l.Dropped != 1 {
			t.Errorf("the counts are %+v", l)
		}
	})
}

// A large message is not given back to a queue that would drop it.
func TestWaitingConsumerGetsAMessageBeyondTheMaximumLength(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		conn := r.connect(0)
		r.Check(errorOf(declareDurable(r, conn, "q", amqp091.Table{"x-max-length-bytes": 30})))
		ch, err := conn.Channel()
		r.Check(err)
		deliveries, err := ch.Consume("q", "", false, false, false, false, nil)
		r.Check(err)
		r.publisher(conn).store("", "q", amqp091.Publishing{Body: make([]byte, 150_000)})
		select {
		case <-deliveries:
		case <-time.After(time.Minute):
			t.Errorf("the counts are %+v", r.Live("q"))
		}
	})
}
