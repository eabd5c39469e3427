package amqp

import (
	"context"
	"errors"
	"time"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/broker/wire/amqp/frame"
)

// getLinger is how long a subscription stays open after a basic.get, for the next one.
const getLinger = time.Second

// basicGet takes one message. All gets of a channel from one queue share a subscription, so their number is not
// limited by that of the queue's subscriptions.
func (con *consuming) basicGet(m *frame.BasicGet, resolveQueue func(name string) (control.Queue, error)) error {
	con.awaitGetsWithoutAck()
	// The settles of earlier gets precede this one on the stream of their subscription, and can share its entry.
	if _ = con.awaitSettles(con.ctx, func(s *subscription) bool { return !s.prefetch.pulls }); con.ctx.Err() != nil {
		return nil
	}
	q, err := resolveQueue(m.Queue)
	if err != nil {
		return err
	}
	if q.Spec.Stream {
		return frame.ConnectionError(frame.NotImplemented, "a stream has no basic.get; use basic.consume for '%s'",
			con.conn.localName(q.Metadata.Name))
	}
	con.conn.holds.noteUse(q.Metadata.Name, &q.Spec)
	for done := false; !done && con.ctx.Err() == nil; {
		if con.conn.withholds(useOf(&q)) {
			con.send(&frame.BasicGetEmpty{})
			return nil
		}
		s, reused, err := con.holdPuller(&q)
		if err != nil {
			return err
		}
		done, err = con.pull(s, m.NoAck)
		con.releasePuller(s, &q, err != nil)
		if err != nil && (!reused || !hasEnded(err)) { // an earlier subscription may have ended before this get
			return con.conn.queueError(s.queue, err)
		}
	}
	return nil
}

// awaitGetsWithoutAck waits until the accepts of the channel's gets with no-ack are sent. The writer sends each after
// its message, so the client's next method can come first. It would find the message's group still in use.
func (con *consuming) awaitGetsWithoutAck() {
	con.mu.Lock()
	defer con.mu.Unlock()
	if con.getsWithoutAck == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(con.ctx, replyDelayMax)
	defer cancel()
	con.mu.await(ctx, func() bool { return con.getsWithoutAck == 0 })
}

// holdPuller returns the channel's subscription for the gets from a queue, with one more hold.
func (con *consuming) holdPuller(q *control.Queue) (s *subscription, reused bool, err error) {
	isPuller := func(s *subscription) bool { return s.tag == "" && s.uid == q.Metadata.UID }
	s = con.find(func(s *subscription) bool {
		usable := isPuller(s) && s.ctx.Err() == nil
		if usable {
			s.holds++
		}
		return usable
	})
	if s != nil {
		con.endLinger(s)
		return s, true, nil
	}
	// With a single active consumer, a subscription that is closing would keep the messages from the new one.
	if closing := con.find(func(s *subscription) bool { return isPuller(s) && s.holds == 0 }); closing != nil {
		awaitBriefly(con.ctx, closing.closed)
	}
	s = con.newSubscription(q)
	if err = con.subscribe(s, client.ConsumerOptions{Subscription: wire.PullSubscription}); err != nil {
		return nil, false, err
	}
	con.mu.Lock()
	defer con.mu.Unlock()
	con.subscriptions.add(s)
	return s, false, nil
}

// releasePuller drops the hold of holdPuller. It waits for getLinger, unless that would keep messages from a consumer.
func (con *consuming) releasePuller(s *subscription, q *control.Queue, failed bool) {
	if !failed && !q.Spec.Delivery.SingleActiveConsumer {
		s.linger = time.AfterFunc(getLinger, func() { con.dropHold(s) })
		return
	}
	con.mu.Lock()
	defer con.mu.Unlock()
	if failed {
		s.halt()
	}
	con.dropHoldLocked(s)
}

// endLinger drops the hold that releasePuller has left, if there is one.
func (con *consuming) endLinger(s *subscription) {
	if s.linger != nil && s.linger.Stop() {
		con.dropHold(s)
	}
}

// pull asks the queue for a message, and reports whether it has answered the client.
func (con *consuming) pull(s *subscription, noAck bool) (answered bool, _ error) {
	con.conn.awaitBody(&con.mu, &s.streaming)
	ctx, cancel := context.WithTimeout(con.ctx, subscribeTimeout)
	defer cancel()
	d, ready, err := s.consumer.Pull(ctx)
	s.prefetch.unreserve()
	if err != nil {
		return false, err
	}
	if cost := s.prefetch.refused.Swap(0); d == nil && cost > 0 {
		if err := s.prefetch.reserve(ctx, cost); errors.Is(err, context.DeadlineExceeded) {
			con.fail(frame.ConnectionError(frame.ResourceError,
				"the node has had no memory for a message for %v; it stays in its queue", subscribeTimeout))
		}
		return false, nil
	}
	if d == nil {
		con.send(&frame.BasicGetEmpty{})
		return true, nil
	}
	con.mu.Lock()
	s.open++
	s.holds++
	if noAck {
		con.getsWithoutAck++
	}
	con.mu.Unlock()
	o := openDelivery{from: s, delivery: d, cost: costOf(d), priority: d.Priority(), timed: hadDueTime(d), noAck: noAck}
	return con.sendDelivery(o, func(e envelope) frame.Method {
		return &frame.BasicGetOk{
			Redelivered: e.redelivered, Exchange: e.exchange, RoutingKey: e.key, MessageCount: count32(ready),
		}
	}), nil
}
