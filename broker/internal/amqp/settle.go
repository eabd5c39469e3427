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

// openDelivery is a delivery that a subscription counts until channel.endDeliveries.
type openDelivery struct {
	from     *subscription
	delivery *client.Delivery
	cost     int64 // see costOf
	noAck    bool  // it is accepted when it is written
	limited  bool  // it counts against the prefetch counts
}

// unacked is a delivery that the client must settle.
type unacked struct {
	tag uint64
	openDelivery
}

// unackedList is in order of tag.
type unackedList []unacked

// take removes the delivery with a tag, and with multiple all earlier ones too. With multiple, the tag 0 means all. It
// returns false for an unknown tag.
func (l *unackedList) take(tag uint64, multiple bool) ([]openDelivery, bool) {
	list := *l
	first, last := 0, len(list)-1
	if tag != 0 || !multiple {
		var found bool
		last, found = slices.BinarySearchFunc(list, tag, func(u unacked, tag uint64) int { return cmp.Compare(u.tag, tag) })
		if !found {
			return nil, false
		}
	}
	if !multiple {
		first = last
	}
	taken := make([]openDelivery, last+1-first)
	for i := range taken {
		taken[i] = list[first+i].openDelivery
	}
	if first < len(list)/2 { // move the shorter part
		copy(list[len(taken):], list[:first])
		clear(list[:len(taken)])
		*l = list[len(taken):]
	} else {
		*l = slices.Delete(list, first, last+1)
	}
	return taken, true
}

// verb is a method of client.Delivery that settles it.
type verb func(*client.Delivery, context.Context) error

func refusalVerb(requeue bool) verb {
	if requeue {
		return (*client.Delivery).Release
	}
	return (*client.Delivery).Reject
}

func (ch *channel) basicAck(m *frame.BasicAck) error {
	return ch.settle(ch.ctx, m.DeliveryTag, m.Multiple, (*client.Delivery).Accept)
}

func (ch *channel) basicNack(m *frame.BasicNack) error {
	return ch.settle(ch.ctx, m.DeliveryTag, m.Multiple, refusalVerb(m.Requeue))
}

func (ch *channel) basicReject(m *frame.BasicReject) error {
	return ch.settle(ch.ctx, m.DeliveryTag, false, refusalVerb(m.Requeue))
}

func (ch *channel) basicRecover(m *frame.BasicRecover) error {
	if err := ch.basicRecoverAsync(&frame.BasicRecoverAsync{Requeue: m.Requeue}); err != nil {
		return err
	}
	ch.send(&frame.BasicRecoverOk{})
	return nil
}

func (ch *channel) basicRecoverAsync(m *frame.BasicRecoverAsync) error {
	if !m.Requeue {
		return frame.ConnectionError(frame.NotImplemented, "basic.recover without requeue is not supported; set requeue")
	}
	return ch.settle(ch.ctx, 0, true, (*client.Delivery).Release)
}

// settle settles the deliveries that unackedList.take selects. It does not wait for the answers.
func (ch *channel) settle(ctx context.Context, tag uint64, multiple bool, v verb) error {
	ch.deliveryMu.Lock()
	list, known := ch.unacked.take(tag, multiple)
	ch.deliveryMu.Unlock()
	if !known {
		return frame.ChannelError(frame.PreconditionFailed, "unknown delivery tag %d", tag)
	}
	// A message that is requeued may be delivered again at once, so the earliest must return first.
	slices.SortFunc(list, func(a, b openDelivery) int { return cmp.Compare(a.delivery.Offset, b.delivery.Offset) })
	for _, o := range list {
		ch.settleOne(ctx, o.delivery, v)
	}
	ch.endDeliveries(list...)
	return nil
}

// settleOne sends a settle. That waits while the queue leaves many earlier ones unanswered. After subscribeTimeout the
// connection closes, so that its messages return. After any other failure, the message is delivered again or its queue
// is gone.
func (ch *channel) settleOne(ctx context.Context, d *client.Delivery, v verb) {
	if !errors.Is(v(d, noWait), context.Canceled) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, subscribeTimeout)
	defer cancel()
	if err := v(d, ctx); errors.Is(err, context.DeadlineExceeded) {
		ch.fail(ch.queueError(d.Queue, err))
	}
}

// noWait is a context that has ended. A settle with it fails instead of waiting.
var noWait = func() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}()

// settleWritten settles a delivery without acks, after the socket has taken it or has failed. It does not block.
func (ch *channel) settleWritten(o openDelivery, failure error) {
	v := (*client.Delivery).Accept
	if failure != nil {
		v = (*client.Delivery).Return
	}
	if !errors.Is(v(o.delivery, noWait), context.Canceled) {
		ch.endDeliveries(o)
		return
	}
	go func() { // the subscription's window bounds these
		ch.settleOne(ch.conn.server.ctx, o.delivery, v)
		ch.endDeliveries(o)
	}()
}

// awaitSettles waits until the settles of some subscriptions are applied. A queue without a leader delays it only once.
func (ch *channel) awaitSettles(ctx context.Context, of func(*subscription) bool) {
	var list []*subscription
	ch.deliveryMu.Lock()
	for _, s := range ch.subscriptions {
		if s.unflushed && of(s) {
			s.unflushed = false
			list = append(list, s)
		}
	}
	ch.deliveryMu.Unlock()
	for _, s := range list {
		s.flush(ctx)
	}
}
