//go:build full

package compat

import (
	"bytes"
	"errors"
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/rabbitmq/amqp091-go"

	"weida/broker/api/status"
	amqpledger "weida/fuzz/internal/ledger"
)

// The names that the AMQP load declares.
const (
	amqpExchange     = "amqp-orders"
	amqpQueue        = "amqp-jobs"
	amqpDeadExchange = "amqp-failures"
	amqpDeadQueue    = "amqp-failed"
)

// amqpMessage returns a message with each common property and type of header. Its id is its number.
func amqpMessage(number uint64) amqp091.Publishing {
	return amqp091.Publishing{
		MessageId: strconv.FormatUint(number, 10), CorrelationId: "c", ReplyTo: "r", ContentType: "text/plain",
		Type: "order", AppId: "till", Priority: uint8(number % 3), DeliveryMode: amqp091.Persistent,
		Timestamp: time.Unix(1700000000, 0), Body: messageID{"amqp", number}.body(),
		Headers: amqp091.Table{
			"Text": "é", "small": int16(-2), "large": int64(1) << 40, "flag": true, "bytes": []byte{0, 255}, "void": nil,
			"nested": amqp091.Table{"list": []any{1.5, "two"}},
		},
	}
}

// checkAMQPMessage compares a delivery with the amqpMessage of its id, and returns its number. A node may add headers.
func checkAMQPMessage(t *testing.T, d amqp091.Delivery) uint64 {
	number, err := strconv.ParseUint(d.MessageId, 10, 64)
	want := amqpMessage(number)
	if err != nil || !bytes.Equal(d.Body, want.Body) {
		t.Errorf("the AMQP message %q has another body: %.60q", d.MessageId, d.Body)
	}
	got := amqp091.Publishing{
		MessageId: d.MessageId, CorrelationId: d.CorrelationId, ReplyTo: d.ReplyTo, ContentType: d.ContentType,
		Type: d.Type, AppId: d.AppId, Priority: d.Priority, DeliveryMode: d.DeliveryMode, Timestamp: d.Timestamp,
		Headers: amqp091.Table{},
	}
	for name := range want.Headers {
		if value, ok := d.Headers[name]; ok {
			got.Headers[name] = value
		}
	}
	want.Body = nil
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("the AMQP message %d differs (-want +got):\n%s", number, diff)
	}
	return number
}

// withChannel connects to the node's listener as guest, and calls use with a channel in confirm mode.
func (n *node) withChannel(use func(*amqp091.Channel) error) error {
	conn, err := amqp091.Dial("amqp://" + n.amqp)
	if err != nil {
		return err
	}
	defer conn.Close()
	ch, err := conn.Channel()
	if err != nil {
		return err
	}
	if err := ch.Confirm(false); err != nil {
		return err
	}
	return use(ch)
}

func publishAMQP(ch *amqp091.Channel, exchange, key string, number uint64) error {
	confirm, err := ch.PublishWithDeferredConfirm(exchange, key, false, false, amqpMessage(number))
	if err == nil && !confirm.Wait() {
		err = fmt.Errorf("the AMQP message %d is not confirmed", number)
	}
	return err
}

// declareAMQPLoad is what each worker of the load does first on a new connection.
func declareAMQPLoad(ch *amqp091.Channel) error {
	declare := func(exchange, queue string, arguments amqp091.Table) error {
		exchangeErr := ch.ExchangeDeclare(exchange, "topic", true, false, false, false, nil)
		_, err := ch.QueueDeclare(queue, true, false, false, false, arguments)
		return errors.Join(exchangeErr, err, ch.QueueBind(queue, "order.#", exchange, false, nil))
	}
	return errors.Join(declare(amqpDeadExchange, amqpDeadQueue, nil),
		declare(amqpExchange, amqpQueue, amqp091.Table{"x-dead-letter-exchange": amqpDeadExchange}))
}

// amqpLedger compares what the listeners confirmed with what they deliver. Each attempt to publish has a number of its
// own, so no number may be stored twice. Any goroutine may use it.
type amqpLedger struct {
	amqpledger.Ledger[struct{}]
	c *cluster
}

type amqpRecord = amqpledger.Message[struct{}]

// isRejected reports whether the load rejects a message, which then becomes a dead letter.
func isRejected(number uint64) bool { return number%2 == 0 }

// addAMQP starts a publisher and two consumers, which move to the next node after each failure. It returns the names of
// their queues.
func (l *load) addAMQP() []string {
	eventually(l.c.t, "the AMQP queues exist", func() error { return l.c.nodes[0].withChannel(declareAMQPLoad) })
	l.amqp = &amqpLedger{c: l.c}
	l.amqp.Marks = amqpledger.AllButFirst
	l.publishOverAMQP()
	l.consumeOverAMQP(amqpQueue)
	l.consumeOverAMQP(amqpDeadQueue)
	return []string{amqpQueue}
}

// repeatOnChannel is repeat for a function that needs a channel.
func (l *load) repeatOnChannel(w *worker, use func(*amqp091.Channel) error) {
	next := l.eachNode()
	l.repeat(w, func() error {
		return next().withChannel(func(ch *amqp091.Channel) error {
			if err := declareAMQPLoad(ch); err != nil {
				return err
			}
			return use(ch)
		})
	})
}

func (l *load) publishOverAMQP() {
	w := l.newWorker(amqpQueue, "publisher")
	publish := func(ch *amqp091.Channel) error {
		for ; !l.stopping.Load() && l.ctx.Err() == nil; time.Sleep(l.pause) {
			number := uint64(l.amqp.Add(struct{}{}))
			if err := publishAMQP(ch, amqpExchange, "order.paid", number); err != nil {
				return err
			}
			l.amqp.confirm(number)
			w.done.Add(1)
		}
		return nil
	}
	l.publishers.Go(func() { l.repeatOnChannel(w, publish) })
}

func (l *load) consumeOverAMQP(queue string) {
	w := l.newWorker(queue, "consumer")
	consume := func(ch *amqp091.Channel) error {
		if err := ch.Qos(32, 0, false); err != nil {
			return err
		}
		deliveries, err := ch.ConsumeWithContext(l.ctx, queue, "", false, false, false, false, nil)
		if err != nil {
			return err
		}
		for d := range deliveries {
			if number := l.amqp.deliver(queue, d); queue == amqpQueue && isRejected(number) {
				err = d.Reject(false)
			} else {
				err = d.Ack(false)
			}
			if err != nil {
				return err
			}
			w.done.Add(1)
		}
		return errors.New("the deliveries ended")
	}
	l.consumers.Go(func() { l.repeatOnChannel(w, consume) })
}

func (a *amqpLedger) confirm(number uint64) {
	queues := []string{amqpQueue}
	if isRejected(number) {
		queues = append(queues, amqpDeadQueue)
	}
	a.Confirm(int(number), queues...)
}

// deliver records a delivery, and returns the number of its message.
func (a *amqpLedger) deliver(queue string, d amqp091.Delivery) uint64 {
	arrival := amqpledger.Delivery{Redelivered: d.Redelivered}
	if err := a.Deliver(queue, d.MessageId, arrival, func(*amqpRecord) error { return nil }); err != nil {
		a.c.t.Errorf("%s: %v", queue, err)
	}
	return checkAMQPMessage(a.c.t, d)
}

// awaitComplete waits until each confirmed message was delivered, and each rejected one also as a dead letter. The
// queues must have stored nothing else but the messages whose confirm was lost, and each of them once.
func (a *amqpLedger) awaitComplete() {
	eventually(a.c.t, "the confirmed AMQP messages are delivered", func() error { return errors.Join(a.Check(true)...) })
	for _, queue := range []string{amqpQueue, amqpDeadQueue} {
		a.c.awaitLive(queue, "has stored each message once", func(l status.Live) bool {
			return l.Accepted+l.DeadLettered == l.In && l.In == a.count(queue)
		})
		a.c.t.Logf("%s: %d delivered", queue, a.count(queue))
	}
}

// count returns how many different messages a queue has delivered.
func (a *amqpLedger) count(queue string) uint64 {
	return uint64(a.Count(func(m *amqpRecord) bool { return len(m.Deliveries[queue]) > 0 }))
}
