package amqp

import (
	"crypto/rand"
	"slices"

	"weida/broker/api/status"
	"weida/broker/rabbit/amqp/credit"
	"weida/broker/wire/amqp/frame"
)

// A channel has three kinds of consumers: of a queue (consuming), of a history (reading), and of direct reply-to
// (requesting). They share only their tags. This file passes each method to the part that it is for.

func (ch *channel) basicConsume(m *frame.BasicConsume) error {
	priority, err := consumerPriority(m)
	if err != nil {
		return err
	}
	if m.ConsumerTag == "" {
		m.ConsumerTag = "amq.ctag-" + rand.Text()
	}
	if tag := m.ConsumerTag; ch.consuming.byTag[tag] != nil || ch.reading.byTag[tag] != nil || ch.requesting.has(tag) {
		return frame.ConnectionError(frame.NotAllowed, "attempt to reuse consumer tag '%s'", tag)
	}
	if err := ch.conn.countConsumer(); err != nil {
		return err
	}
	err = ch.beginConsumer(m, priority)
	if err != nil {
		ch.conn.limits.RemoveConsumer()
	}
	return err
}

// beginConsumer lists a consumer unless it fails. The part that unlists it removes it from the client's limits.
func (ch *channel) beginConsumer(m *frame.BasicConsume, priority int32) error {
	defer ch.consuming.step(credit.CountTaken{})
	if m.Queue == replyToName {
		return ch.requesting.consume(m)
	}
	q, err := ch.declaring.resolveQueue(m.Queue)
	if err != nil {
		return err
	}
	if !q.Spec.Stream && !asksForHistory(m.Arguments) {
		return ch.consuming.consume(m, &q, priority)
	}
	count, global := ch.consuming.prefetchCounts()
	return ch.reading.consume(m, &q, count, global)
}

// basicCancel ends a consumer. Its open deliveries stay open.
func (ch *channel) basicCancel(m *frame.BasicCancel) error {
	if ch.requesting.has(m.ConsumerTag) {
		ch.requesting.end()
	}
	if s := ch.consuming.byTag[m.ConsumerTag]; s != nil {
		ch.consuming.cancelConsumer(s)
	}
	if r := ch.reading.byTag[m.ConsumerTag]; r != nil {
		ch.reading.cancelReader(r)
	}
	return ch.reply(m.NoWait, &frame.BasicCancelOk{ConsumerTag: m.ConsumerTag})
}

// settle sends a client's settle, or leaves it to the transaction. It does not wait for the answers.
func (ch *channel) settle(tag uint64, multiple bool, v verb, requeues bool) error {
	list, err := ch.tags.take(tag, multiple)
	if err != nil {
		return err
	}
	dismissed := ch.consuming.dismissedOf(list)
	if ch.tx != nil {
		ch.tx.settles = append(ch.tx.settles, settlement{list, v, requeues})
		ch.tags.addUncommitted(list)
	} else {
		settlement{list, v, requeues}.apply(&ch.consuming, &ch.reading)
	}
	return ch.consuming.stopDismissed(dismissed)
}

// settlement is an ack, a nack or a reject.
type settlement struct {
	deliveries unackedList
	verb       verb
	requeues   bool
}

func (s settlement) apply(con *consuming, rd *reading) {
	rd.settle(s.deliveries, s.requeues)
	con.noteSettled(s.deliveries)
	con.settleAll(con.ctx, s.deliveries, s.verb, s.requeues)
}

// basicRecover requeues all unacknowledged deliveries at once, also in a transaction.
func (ch *channel) basicRecover(requeue, noWait bool) error {
	if !requeue {
		return frame.ConnectionError(frame.NotImplemented, "basic.recover without requeue is not supported; set requeue")
	}
	settlement{ch.tags.takeAll(), ch.conn.server.nackVerb(true), true}.apply(&ch.consuming, &ch.reading)
	return ch.reply(noWait, &frame.BasicRecoverOk{})
}

// describeConsumers is called from any goroutine, and does not hold turn.
func (ch *channel) describeConsumers() []status.AMQPConsumer {
	return slices.Concat(ch.requesting.describe(), ch.consuming.describe(), ch.reading.describe())
}
