package amqp

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/endpoint/transport"
	"weida/broker/rabbit/amqp/credit"
	"weida/broker/wire"
	"weida/broker/wire/amqp/frame"
	"weida/internal/host/wait"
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
	halt     context.CancelFunc // is called under consuming.mu, so no delivery follows it
	closed   chan struct{}
	prefetch prefetch

	deleteOnCancel bool // of the queue

	// Of a consumer. These fields do not change once it is listed.
	id        credit.ID
	tag       string
	noAck     bool
	exclusive bool
	handsOver bool          // see wire.OpenConsumer
	idle      chan struct{} // closed when it has stopped delivering and returned what it fetched ahead

	linger    *time.Timer // of a subscription for basic.get; guarded by connection.turn
	isSettler bool        // guarded by connection.turn; it is in connection.settlers

	// guarded by consuming.mu
	listed    bool // it is a consumer that is not cancelled
	use       messageUse
	dismissed bool          // an operator has ended it, and its open deliveries have returned
	holds     int           // the open deliveries and other users; the subscription closes after the last
	open      uint64        // the deliveries that have not ended
	undecided bool          // the last delivery waits for the flow
	admitted  bool          // the flow has admitted that delivery
	streaming chan struct{} // nil, or closed when the last large body is written

	priorityLevels uint64 // of the queue
}

// newSubscription returns a subscription that has one hold, and is not open yet.
func (con *consuming) newSubscription(q *control.Queue) *subscription {
	s := &subscription{
		queue: q.Metadata.Name, uid: q.Metadata.UID, private: q.Spec.IsExclusive(), closed: make(chan struct{}), holds: 1,
	}
	s.use = useOf(q)
	s.deleteOnCancel = q.Spec.DeleteOnCancel
	s.priorityLevels = q.Spec.PriorityLevels
	s.prefetch = prefetch{ch: con, s: s}
	s.prefetch.urgent.Store(dropsWithoutCredit(&q.Spec.Delivery))
	s.ctx, s.halt = context.WithCancel(con.ctx)
	return s
}

// subscribe opens a subscription. The options may ask for pulls, a priority or exclusive use.
func (con *consuming) subscribe(s *subscription, o client.ConsumerOptions) error {
	ctx, cancel := context.WithTimeout(con.ctx, subscribeTimeout)
	defer cancel()
	s.prefetch.pulls = o.Subscription == wire.PullSubscription
	o.Manual, o.DelayAccepts, o.Patience = true, true, resumePatience
	o.Gate = &s.prefetch
	ctx = transport.WithOrigin(ctx, con.conn.remoteAddr())
	var err error
	s.consumer, err = con.conn.client.Consumer(ctx, s.queue, o)
	if err != nil {
		s.halt()
		return con.conn.queueError(s.queue, err)
	}
	return nil
}

// queueError returns the exception for a subscription or a reader that could not be opened, or has ended.
func (c *connection) queueError(queue string, err error) error {
	name := c.localName(queue)
	switch wireCodeOf(err) {
	case wire.UnknownQueue, wire.QueueDeleted, wire.QueueClosing:
		return frame.ChannelError(frame.NotFound, "no queue '%s' in vhost '%s'", name, c.vhost)
	case wire.NotAllowed:
		return frame.ChannelError(frame.AccessRefused, "user '%s' lacks the permission consume on queue '%s'",
			c.user, queue)
	case wire.InExclusiveUse:
		return frame.ChannelError(frame.AccessRefused, "queue '%s' in exclusive use", queue)
	case wire.NoHistory:
		return mismatch("%s and %s need a stream or a queue with history, and '%s' keeps none", streamOffset, readerName,
			name)
	case wire.Unsubscribed:
		return frame.ChannelError(frame.PreconditionFailed, "queue '%s': %v", name, err).Blaming(frame.BlameServer)
	case wire.TooManySubs, wire.OutOfRange, wire.IsStream:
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

// find returns a subscription that matches, or nil. matches runs under mu.
func (con *consuming) find(matches func(*subscription) bool) *subscription {
	con.mu.Lock()
	defer con.mu.Unlock()
	return con.subscriptions.find(matches)
}

func (con *consuming) allSubscriptions() []*subscription {
	con.mu.Lock()
	defer con.mu.Unlock()
	return slices.Collect(maps.Keys(con.subscriptions))
}

func (con *consuming) dropHold(s *subscription) {
	con.mu.Lock()
	defer con.mu.Unlock()
	con.dropHoldLocked(s)
}

func (con *consuming) dropHoldLocked(s *subscription) {
	if s.holds--; s.holds == 0 {
		s.halt()
		con.conn.server.endings.start(func() { con.unsubscribe(s) })
	}
}

// unsubscribe closes a subscription once its settles are applied.
func (con *consuming) unsubscribe(s *subscription) {
	_ = s.flush(context.Background()) // AMQP cannot report that a settle has failed
	s.consumer.Close()
	con.mu.Lock()
	defer con.mu.Unlock()
	con.stepLocked(s.change(credit.Closed))
	s.prefetch.unreserve()
	delete(con.byID, s.id)
	delete(con.subscriptions, s)
	delete(con.unflushed, s)
	delete(con.unsynced, s)
	close(s.closed)
}

// flush waits up to settleTimeout for the answers to the subscription's settles. The message of one that has
// failed is delivered again.
func (s *subscription) flush(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, settleTimeout)
	defer cancel()
	_, err := s.consumer.Flush(ctx)
	return err
}

// awaitBriefly waits up to replyDelayMax until done is closed or ctx ends.
func awaitBriefly(ctx context.Context, done <-chan struct{}) {
	ctx, cancel := context.WithTimeout(ctx, replyDelayMax)
	defer cancel()
	wait.For(ctx, done)
}
