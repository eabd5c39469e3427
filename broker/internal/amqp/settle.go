package amqp

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"weida/broker/client"
	"weida/broker/internal/amqp/frame"
)

// This file has basic.ack, basic.nack, basic.reject and basic.recover.

// openDelivery is a delivery that a subscription counts until consuming.endDeliveries.
type openDelivery struct {
	from     *subscription
	delivery *client.Delivery
	cost     int64 // see costOf
	priority uint8 // the delivery forgets its headers when it is written
	noAck    bool  // it is accepted when it is written
	limited  bool  // it counts against the prefetch counts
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

func (con *consuming) basicRecover(m *frame.BasicRecover) error {
	if err := con.basicRecoverAsync(&frame.BasicRecoverAsync{Requeue: m.Requeue}); err != nil {
		return err
	}
	con.send(&frame.BasicRecoverOk{})
	return nil
}

func (con *consuming) basicRecoverAsync(m *frame.BasicRecoverAsync) error {
	if !m.Requeue {
		return frame.ConnectionError(frame.NotImplemented, "basic.recover without requeue is not supported; set requeue")
	}
	con.settleUnacked(con.ctx, (*client.Delivery).Release)
	return nil
}

// takeUnacked is unackedSet.take for a client's settle.
func (con *consuming) takeUnacked(tag uint64, multiple bool) (unackedList, error) {
	con.deliveryMu.Lock()
	defer con.deliveryMu.Unlock()
	list, known := con.unacked.take(tag, multiple)
	if !known {
		return nil, mismatch("unknown delivery tag %d", tag)
	}
	return list, nil
}

// restoreUnacked undoes takeUnacked.
func (con *consuming) restoreUnacked(list unackedList) {
	con.deliveryMu.Lock()
	defer con.deliveryMu.Unlock()
	con.unacked.restore(list)
}

// settleUnacked requeues all unacknowledged deliveries at once, also in a transaction.
func (con *consuming) settleUnacked(ctx context.Context, v verb) {
	con.deliveryMu.Lock()
	list := con.unacked.takeAll()
	con.deliveryMu.Unlock()
	con.settleAll(ctx, list, v, true)
}

func (con *consuming) settleAll(ctx context.Context, taken unackedList, v verb, requeues bool) {
	if taken = con.settleRecords(taken, requeues); len(taken) == 0 {
		return
	}
	list := make([]openDelivery, len(taken))
	for i := range taken {
		list[i] = taken[i].openDelivery
	}
	// A message that is requeued may be delivered again at once, so they must return in the order of their queue.
	slices.SortFunc(list, func(a, b openDelivery) int {
		return cmp.Or(cmp.Compare(a.from.uid, b.from.uid), cmp.Compare(b.rank(), a.rank()),
			cmp.Compare(a.delivery.Offset, b.delivery.Offset))
	})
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
		con.fail(con.queueError(d.Queue, err))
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
	con.deliveryMu.Lock()
	list := con.unflushed.take(of)
	con.deliveryMu.Unlock()
	for _, s := range list {
		err = errors.Join(err, s.flush(ctx))
	}
	return err
}
