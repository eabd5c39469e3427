package amqp

import (
	"context"
	"errors"

	"weida/broker/client"
	"weida/broker/rabbit/rabbitspec"
)

// This file sends the settles of deliveries to their queues.

// openDelivery is a delivery that a subscription counts until consuming.endDeliveries.
type openDelivery struct {
	from     *subscription
	delivery *client.Delivery
	cost     int64  // see costOf
	priority uint8  // the delivery forgets its headers when it is written
	timed    bool   // see hadDueTime
	place    uint64 // set by inQueueOrder
	noAck    bool   // it is accepted when it is written
}

// rank returns the priority that counts in the delivery's queue.
func (o *openDelivery) rank() uint64 {
	if levels := o.from.priorityLevels; levels != 0 {
		return min(uint64(o.priority), levels-1)
	}
	return uint64(o.priority)
}

// verb is a method of client.Delivery that settles it.
type verb func(*client.Delivery, context.Context) error

func refusalVerb(requeue bool) verb {
	if requeue {
		return (*client.Delivery).Release
	}
	return (*client.Delivery).Reject
}

// nackVerb is refusalVerb for basic.nack and basic.recover. As in RabbitMQ 4.3, they use no attempt of a queue with
// delayed retries.
func (s *Server) nackVerb(requeue bool) verb {
	if !requeue {
		return (*client.Delivery).Reject
	}
	return func(d *client.Delivery, ctx context.Context) error {
		q, _ := s.declarer.ReadQueue(d.Queue)
		if rabbitspec.DelaysRetries(&q.Spec) {
			return d.Return(ctx)
		}
		return d.Release(ctx)
	}
}

// settleAll settles those of some deliveries that came from a subscription.
func (con *consuming) settleAll(ctx context.Context, taken unackedList, v verb, requeues bool) {
	list := con.inQueueOrder(taken, requeues)
	for i, o := range list {
		if before := list[max(i, 1)-1].from; before.uid == o.from.uid && (before.tag == "") != (o.from.tag == "") {
			_ = before.flush(ctx) // basic.get has a stream of its own; without an answer, only the order is lost
		}
		con.settleOne(ctx, o.delivery, v)
	}
	con.endDeliveries(list...)
}

// settleOne sends a settle. That waits while the queue leaves many earlier ones unanswered. After subscribeTimeout the
// connection closes, so that its messages return. After any other failure, the message is delivered again or its queue
// is gone.
func (con *consuming) settleOne(ctx context.Context, d *client.Delivery, v verb) {
	if !errors.Is(v(d, noWait), context.Canceled) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, subscribeTimeout)
	defer cancel()
	if err := v(d, ctx); errors.Is(err, context.DeadlineExceeded) {
		con.fail(con.conn.queueError(d.Queue, err))
	}
}

// noWait is a context that has ended. A settle with it fails instead of waiting.
var noWait = func() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}()

// settleWritten settles a delivery without acks, after the socket has taken it or has failed. It does not block.
func (con *consuming) settleWritten(o openDelivery, failure error) {
	v := (*client.Delivery).Accept
	if failure != nil {
		v = (*client.Delivery).Return
	}
	if !errors.Is(v(o.delivery, noWait), context.Canceled) {
		con.endDeliveries(o)
		return
	}
	go func() { // the subscription's window bounds these
		con.settleOne(con.conn.server.ctx, o.delivery, v)
		con.endDeliveries(o)
	}()
}

func anySubscription(*subscription) bool { return true }

// awaitSettles waits until the settles of some subscriptions are applied. A queue without a leader delays it only once.
// It returns the errors of subscription.flush.
func (con *consuming) awaitSettles(ctx context.Context, of func(*subscription) bool) (err error) {
	con.mu.Lock()
	list := con.unflushed.take(of)
	con.mu.Unlock()
	for _, s := range list {
		err = errors.Join(err, s.flush(ctx))
	}
	return err
}
