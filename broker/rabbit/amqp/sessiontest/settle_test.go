//go:build full

package sessiontest

import (
	"slices"
	"time"

	"weida/broker/wire/amqp/frame"
)

// state says what the client has done with a delivery.
type state string

const (
	open     state = "open"
	acked    state = "acked"
	rejected state = "rejected"
	requeued state = "requeued"
)

type delivery struct {
	ch          *channel
	tag         uint64
	redelivered bool
	state       state
	atCommit    state // what the channel's transaction will make of it
	awaited     bool  // it was acked while its node stopped in order and had to wait for that
	failed      bool  // the application has returned it, which uses an attempt

	entry    *entry    // nil for a reader
	consumer *consumer // nil for basic.get and for a reader
	reader   *reader
	offset   int // in the stream
}

func (s *session) newDelivery(ch *channel, tag uint64, redelivered bool) *delivery {
	if tag != ch.lastTag+1 {
		s.failf("%s gets the delivery tag %d after %d", ch.name, tag, ch.lastTag)
	}
	ch.lastTag = tag
	d := &delivery{ch: ch, tag: tag, redelivered: redelivered, state: open, atCommit: open}
	ch.unsettled = append(ch.unsettled, d)
	return d
}

// certain reports whether the queue must agree with the delivery's state.
func (d *delivery) certain() bool {
	return (!d.ch.uncertain() || (d.awaited && d.ch.spared())) && !d.entry.queue.round.replaced
}

func (d *delivery) settleable() bool { return d.atCommit == open }

// endIfDone ends a new delivery that the client will not settle.
func (d *delivery) endIfDone(noAck bool) {
	if noAck {
		d.end(acked)
	} else if d.ch.closing {
		d.end(requeued)
	}
}

func (d *delivery) end(how state) {
	d.state = how
	d.ch.unsettled = without(d.ch.unsettled, d)
	if d.consumer != nil {
		d.consumer.round.settled++
	}
	if d.reader != nil {
		d.reader.settled(d)
	} else if how == requeued && !(d.ch.closing && d.ch.spared()) {
		d.failed = true
		d.entry.queue.round.requeued = true
	}
}

func (s *session) anyDelivery() *delivery {
	ch := pick(s, s.channels, func(ch *channel) bool { return slices.ContainsFunc(ch.unsettled, (*delivery).settleable) })
	if ch == nil {
		return nil
	}
	return pick(s, ch.unsettled, (*delivery).settleable)
}

func (s *session) settleSome() {
	d := s.anyDelivery()
	if d != nil {
		s.settle(d, oneOf(s, acked, acked, rejected, requeued), s.oneIn(2))
	}
}

// settleAndPublish acts as a worker whose job leads to another one.
func (s *session) settleAndPublish() {
	d := s.anyDelivery()
	if d == nil || d.entry == nil {
		return
	}
	s.settle(d, acked, s.oneIn(3))
	ch := oneOf(s, s.channelsOf(d.ch.conn)...)
	s.publish(ch, s.routeTo(d.entry.queue))
	if ch.tx != nil {
		s.commit(ch)
	}
}

func (s *session) settle(last *delivery, how state, multiple bool) {
	ch := last.ch
	switch {
	case how == acked:
		s.send(ch, &frame.BasicAck{DeliveryTag: last.tag, Multiple: multiple})
	case multiple || s.oneIn(2):
		s.send(ch, &frame.BasicNack{DeliveryTag: last.tag, Multiple: multiple, Requeue: how == requeued})
	default:
		s.send(ch, &frame.BasicReject{DeliveryTag: last.tag, Requeue: how == requeued})
	}
	for _, d := range filter(ch.unsettled, (*delivery).settleable) {
		switch {
		case d.tag > last.tag || (d.tag < last.tag && !multiple):
		case ch.tx == nil:
			d.awaited = how == acked && time.Now().Before(ch.conn.acksUntil)
			d.end(how)
		default:
			d.atCommit = how
			ch.tx.settles = append(ch.tx.settles, d)
		}
	}
}

// recoverChannel sends basic.recover. It begins a round, because a client cannot tell whether that method has covered
// a delivery that was under way.
func (s *session) recoverChannel() {
	ch := pick(s, s.channels, func(ch *channel) bool { return ch.tx == nil && len(ch.unsettled) > 0 })
	if ch == nil || s.round.busy {
		return
	}
	for _, d := range ch.unsettled {
		d.end(requeued)
	}
	s.call(ch, &frame.BasicRecover{Requeue: true})
}
