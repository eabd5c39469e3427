package amqp

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/internal/amqp/frame"
	"weida/broker/wire"
	"weida/internal/memory"
)

const (
	// subscribeTimeout limits the wait for a queue's leader in basic.consume and basic.get, and for a settle.
	subscribeTimeout = 30 * time.Second
	// resumePatience is how long an open subscription waits for a leader. In effect, it waits as long as its channel.
	resumePatience = 365 * 24 * time.Hour
	// settleTimeout limits each wait for a queue to apply settles or to take back credit.
	settleTimeout = 10 * time.Second
	// replyDelayMax limits the time for which such a wait delays a cancel or a close.
	replyDelayMax = 5 * time.Second
)

// subscription is a channel's ephemeral subscription to one queue. It serves one consumer, or all basic.get methods for
// the queue. It outlives a cancel until its last delivery is settled.
type subscription struct {
	consumer *client.Consumer
	queue    string // with the prefix
	uid      uint64
	private  bool               // the queue is exclusive to the connection
	ctx      context.Context    // ends when no more deliveries may be sent
	halt     context.CancelFunc // is called under channel.deliveryMu, so no delivery follows it
	closed   chan struct{}
	prefetch prefetch

	// Of a consumer. These fields do not change once it is listed.
	tag       string
	noAck     bool
	exclusive bool
	replies   bool          // it is the channel's consumer of direct replies
	idle      chan struct{} // closed when it has stopped delivering and returned what it fetched ahead

	linger *time.Timer // of a subscription for basic.get; guarded by connection.turn

	// guarded by channel.deliveryMu
	listed    bool          // it is a consumer that is not cancelled
	holds     int           // the open deliveries and other users; the subscription closes after the last
	unflushed bool          // it has settles that awaitSettles has not waited for
	streaming chan struct{} // nil, or closed when the last large body is written
	credit
}

// subscribe opens a subscription that has one hold. id is "" or wire.PullSubscription.
func (ch *channel) subscribe(q *control.Queue, id string) (*subscription, error) {
	ctx, cancel := context.WithTimeout(ch.ctx, subscribeTimeout)
	defer cancel()
	name := q.Metadata.Name
	s := &subscription{
		queue: name, uid: q.Metadata.UID, private: q.Spec.IsExclusive(), closed: make(chan struct{}), holds: 1,
		credit: credit{size: windowBytes / windowFirst},
	}
	ttl := time.Duration(q.Spec.Delivery.TTL)
	s.prefetch = prefetch{ch: ch, s: s, pulls: id == wire.PullSubscription, urgent: ttl > 0 && ttl <= urgentTTL}
	var err error
	s.consumer, err = ch.conn.client.Consumer(memory.WithGate[*client.Delivery](ctx, &s.prefetch), name,
		client.ConsumerOptions{Subscription: id, Manual: true, DelayAccepts: true, Patience: resumePatience})
	if err != nil {
		return nil, ch.queueError(name, err)
	}
	s.ctx, s.halt = context.WithCancel(ch.ctx)
	return s, nil
}

// queueError returns the exception for a subscription that could not be opened, or has ended.
func (ch *channel) queueError(queue string, err error) error {
	name := ch.conn.localName(queue)
	switch wireCodeOf(err) {
	case wire.UnknownQueue, wire.QueueDeleted, wire.QueueClosing:
		return frame.ChannelError(frame.NotFound, "no queue '%s' in vhost '%s'", name, ch.conn.vhost)
	case wire.NotAllowed:
		return frame.ChannelError(frame.AccessRefused, "user '%s' lacks the permission consume on queue '%s'",
			ch.conn.user, queue)
	case wire.TooManySubs, wire.Unsubscribed:
		return frame.ChannelError(frame.PreconditionFailed, "queue '%s': %v", name, err)
	default:
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return frame.ConnectionError(frame.InternalError, "queue '%s' did not answer within %v", name, subscribeTimeout)
	}
	return frame.ConnectionError(frame.InternalError, "queue '%s' is not available: %v", name, err)
}

// wireCodeOf returns the code of a *wire.Error, and wire.OK for any other error.
func wireCodeOf(err error) wire.Code {
	if e, ok := errors.AsType[*wire.Error](err); ok {
		return e.Code
	}
	return wire.OK
}

// localName returns the name of a queue or an exchange as the connection's client knows it.
func (c *connection) localName(name string) string { return strings.TrimPrefix(name, c.prefix) }

// find returns the first subscription that matches, or nil. matches runs under deliveryMu.
func (ch *channel) find(matches func(*subscription) bool) *subscription {
	ch.deliveryMu.Lock()
	defer ch.deliveryMu.Unlock()
	if i := slices.IndexFunc(ch.subscriptions, matches); i >= 0 {
		return ch.subscriptions[i]
	}
	return nil
}

func (ch *channel) dropHold(s *subscription) {
	ch.deliveryMu.Lock()
	defer ch.deliveryMu.Unlock()
	ch.dropHoldLocked(s)
}

func (ch *channel) dropHoldLocked(s *subscription) {
	if s.holds--; s.holds == 0 {
		s.halt()
		go ch.unsubscribe(s)
	}
}

// unsubscribe closes a subscription once its settles are applied.
func (ch *channel) unsubscribe(s *subscription) {
	s.flush(context.Background())
	s.consumer.Close()
	ch.deliveryMu.Lock()
	defer ch.deliveryMu.Unlock()
	ch.subscriptions = slices.DeleteFunc(ch.subscriptions, func(other *subscription) bool { return other == s })
	close(s.closed)
}

// flush waits up to settleTimeout for the answers to the subscription's settles. AMQP cannot report that one has
// failed; its message is then delivered again.
func (s *subscription) flush(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, settleTimeout)
	defer cancel()
	_, _ = s.consumer.Flush(ctx)
}

// awaitBriefly waits up to replyDelayMax until done is closed or ctx ends.
func awaitBriefly(ctx context.Context, done <-chan struct{}) {
	limit := time.NewTimer(replyDelayMax)
	defer limit.Stop()
	select {
	case <-done:
	case <-limit.C:
	case <-ctx.Done():
	}
}
