package amqp

import (
	"context"
	"errors"
	"math"
	"time"

	"weida/broker/control"
	"weida/broker/internal/amqp/frame"
	"weida/broker/wire"
)

// getLinger is how long a subscription stays open after a basic.get, for the next one.
const getLinger = time.Second

// basicGet takes one message. All gets of a channel from one queue share a subscription, so their number is not
// limited by that of the queue's subscriptions.
func (ch *channel) basicGet(m *frame.BasicGet) error {
	if err := ch.awaitPublishes(ch.ctx); err != nil {
		return err
	}
	// The settles of earlier gets precede this one on the stream of their subscription, and can share its entry.
	if ch.awaitSettles(ch.ctx, func(s *subscription) bool { return !s.prefetch.pulls }); ch.ctx.Err() != nil {
		return nil
	}
	q, err := ch.resolveQueue(m.Queue)
	if err != nil {
		return err
	}
	for done := false; !done && ch.ctx.Err() == nil; {
		if ch.conn.draining.Load() && !q.Spec.IsExclusive() {
			ch.send(&frame.BasicGetEmpty{})
			return nil
		}
		s, reused, err := ch.holdPuller(&q)
		if err != nil {
			return err
		}
		done, err = ch.pull(s, m.NoAck)
		ch.releasePuller(s, &q, err != nil)
		if err != nil && (!reused || !hasEnded(err)) { // an earlier subscription may have ended before this get
			return ch.queueError(s.queue, err)
		}
	}
	return nil
}

// holdPuller returns the channel's subscription for the gets from a queue, with one more hold.
func (ch *channel) holdPuller(q *control.Queue) (s *subscription, reused bool, err error) {
	isPuller := func(s *subscription) bool { return s.tag == "" && s.uid == q.Metadata.UID }
	s = ch.find(func(s *subscription) bool {
		usable := isPuller(s) && s.ctx.Err() == nil
		if usable {
			s.holds++
		}
		return usable
	})
	if s != nil {
		ch.endLinger(s)
		return s, true, nil
	}
	// With a single active consumer, a subscription that is closing would keep the messages from the new one.
	if closing := ch.find(func(s *subscription) bool { return isPuller(s) && s.holds == 0 }); closing != nil {
		awaitBriefly(ch.ctx, closing.closed)
	}
	if s, err = ch.subscribe(q, wire.PullSubscription); err != nil {
		return nil, false, err
	}
	ch.deliveryMu.Lock()
	defer ch.deliveryMu.Unlock()
	ch.subscriptions = append(ch.subscriptions, s)
	return s, false, nil
}

// releasePuller drops the hold of holdPuller. It waits for getLinger, unless that would keep messages from a consumer.
func (ch *channel) releasePuller(s *subscription, q *control.Queue, failed bool) {
	if !failed && !q.Spec.Delivery.SingleActiveConsumer {
		s.linger = time.AfterFunc(getLinger, func() { ch.dropHold(s) })
		return
	}
	ch.deliveryMu.Lock()
	defer ch.deliveryMu.Unlock()
	if failed {
		s.halt()
	}
	ch.dropHoldLocked(s)
}

// endLinger drops the hold that releasePuller has left, if there is one.
func (ch *channel) endLinger(s *subscription) {
	if s.linger != nil && s.linger.Stop() {
		ch.dropHold(s)
	}
}

// pull asks the queue for a message, and reports whether it has answered the client.
func (ch *channel) pull(s *subscription, noAck bool) (answered bool, _ error) {
	ch.awaitBody(s)
	ctx, cancel := context.WithTimeout(ch.ctx, subscribeTimeout)
	defer cancel()
	d, ready, err := s.consumer.Pull(ctx)
	if err != nil {
		return false, err
	}
	if cost := s.prefetch.refused.Swap(0); d == nil && cost > 0 {
		if err := s.prefetch.reserve(ctx, cost); errors.Is(err, context.DeadlineExceeded) {
			ch.fail(frame.ConnectionError(frame.ResourceError,
				"the node has had no memory for a message for %v; it stays in its queue", subscribeTimeout))
		}
		return false, nil
	}
	if d == nil {
		ch.send(&frame.BasicGetEmpty{})
		return true, nil
	}
	ch.deliveryMu.Lock()
	s.open++
	s.holds++
	ch.deliveryMu.Unlock()
	o := openDelivery{from: s, delivery: d, cost: costOf(d), noAck: noAck}
	return ch.sendDelivery(o, func(e envelope) frame.Method {
		return &frame.BasicGetOk{
			DeliveryTag: e.tag, Redelivered: e.redelivered, Exchange: e.exchange, RoutingKey: e.key,
			MessageCount: uint32(min(ready, math.MaxUint32)),
		}
	}), nil
}
