package amqp

import (
	"context"
	"crypto/rand"
	"slices"
	"sync"
	"sync/atomic"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/internal/amqp/frame"
	"weida/broker/wire"
	"weida/internal/memory"
	"weida/internal/status"
)

// This file has basic.consume, basic.cancel and basic.qos.

// connectionConsuming is what a connection has for its consumers.
type connectionConsuming struct {
	draining  atomic.Bool    // the node stops, so the connection gets no more deliveries
	returning sync.WaitGroup // the channels that have ended, and still return their deliveries
	consumers atomic.Int64   // of all channels
	outgoing  *memory.Holder // counts a delivery from its arrival until it is written
}

// consuming is what a channel has for its consumers.
type consuming struct {
	// deliveryMu guards the fields below and those of the subscriptions. It is never held while waiting.
	deliveryMu    sync.Mutex
	subscriptions []*subscription // until they are closed
	unacked       unackedList
	lastTag       uint64
	prefetch      uint64        // of each consumer; 0 is no limit
	sharedLimit   uint64        // of all consumers together; 0 is no limit
	sharedOpen    uint64        // the open deliveries that count against sharedLimit
	freed         chan struct{} // nil, or closed when a delivery ends or a limit changes
}

func (ch *channel) basicQos(m *frame.BasicQos) error {
	if m.PrefetchSize != 0 {
		return frame.ConnectionError(frame.NotImplemented, "prefetch-size is not supported; set only a prefetch count")
	}
	ch.deliveryMu.Lock()
	defer ch.deliveryMu.Unlock()
	if m.Global {
		ch.sharedLimit = uint64(m.PrefetchCount)
	} else {
		ch.prefetch = uint64(m.PrefetchCount)
	}
	ch.send(&frame.BasicQosOk{})
	for _, s := range ch.subscriptions {
		s.allowed = 0 // so that it may fall
		ch.grantLocked(s)
	}
	ch.notifyLocked()
	return nil
}

func (ch *channel) basicConsume(m *frame.BasicConsume) error {
	if err := checkConsume(m); err != nil {
		return err
	}
	tag := m.ConsumerTag
	if tag == "" {
		tag = "amq.ctag-" + rand.Text()
	}
	if ch.findConsumer(tag) != nil {
		return frame.ConnectionError(frame.NotAllowed, "attempt to reuse consumer tag '%s'", tag)
	}
	s, err := ch.openConsumer(m)
	if err != nil {
		return err
	}
	ch.deliveryMu.Lock()
	defer ch.deliveryMu.Unlock()
	s.tag, s.noAck, s.exclusive, s.listed = tag, m.NoAck, m.Exclusive, true
	s.idle = make(chan struct{})
	ch.subscriptions = append(ch.subscriptions, s)
	if !m.NoWait {
		ch.send(&frame.BasicConsumeOk{ConsumerTag: tag})
	}
	if ch.conn.draining.Load() && !s.private {
		s.halt()
	}
	s.holds++ // for deliverAll
	ch.conn.countConsumers(1)
	ch.grantLocked(s)
	go ch.deliverAll(s)
	return nil
}

func (c *connection) countConsumers(n int64) {
	c.consumers.Add(n)
	c.server.consumers.Add(n)
}

// checkConsume refuses the options that are not supported.
func checkConsume(m *frame.BasicConsume) error {
	if m.NoLocal {
		return frame.ChannelError(frame.PreconditionFailed,
			"no-local is not supported: a consumer also gets the messages of its own connection; set it to false")
	}
	for _, f := range m.Arguments {
		n, isNumber := f.Value.Int()
		set, isFlag := f.Value.Bool()
		var reason string
		switch {
		case f.Name == "x-priority" && isNumber && n == 0, f.Name == "x-cancel-on-ha-failover" && isFlag && !set:
			continue // these state the default
		case f.Name == "x-priority":
			reason = "consumers have no priorities, and take turns"
		case f.Name == "x-cancel-on-ha-failover":
			reason = "a consumer continues after a change of leader"
		case f.Name == "x-stream-offset":
			reason = "there are no streams"
		case f.Name == "x-consumer-timeout":
			reason = "declare the queue with it"
		default:
			reason = "it is unknown"
		}
		return frame.ChannelError(frame.PreconditionFailed, "the consumer argument '%.100s' is not supported: %s",
			f.Name, reason)
	}
	return nil
}

// openConsumer opens the subscription for a basic.consume.
func (ch *channel) openConsumer(m *frame.BasicConsume) (*subscription, error) {
	if m.Queue == replyToName {
		return ch.openReplyConsumer(m.NoAck)
	}
	q, err := ch.resolveQueue(m.Queue)
	if err != nil {
		return nil, err
	}
	if err := ch.conn.checkExclusiveUse(&q, m.Exclusive); err != nil {
		return nil, err
	}
	s, err := ch.subscribe(&q, "")
	if err == nil && ch.expectsBurst(s, &q) {
		s.size = smallCost
	}
	return s, err
}

func (ch *channel) openReplyConsumer(noAck bool) (*subscription, error) {
	q, err := ch.openReplyQueue(noAck)
	if err != nil {
		return nil, err
	}
	s, err := ch.subscribe(&q, "")
	if err != nil {
		ch.closeReplyQueue()
		return nil, err
	}
	s.replies = true
	return s, nil
}

// checkExclusiveUse refuses a consumer that would share a queue with an exclusive one. That can be known only for an
// exclusive queue, whose consumers are all on this connection.
func (c *connection) checkExclusiveUse(q *control.Queue, exclusive bool) error {
	name := q.Metadata.Name
	if !q.Spec.IsExclusive() {
		if exclusive {
			return frame.ChannelError(frame.AccessRefused, "an exclusive consumer is not supported on the shared queue "+
				"'%s'; declare the queue as exclusive, or with x-single-active-consumer", name)
		}
		return nil
	}
	for _, ch := range c.openChannels() {
		if ch.find(func(s *subscription) bool {
			return s.listed && s.uid == q.Metadata.UID && (exclusive || s.exclusive)
		}) != nil {
			return frame.ChannelError(frame.AccessRefused, "queue '%s' in exclusive use", name)
		}
	}
	return nil
}

// basicCancel ends a consumer. Its open deliveries stay open, and what was fetched ahead returns to the queue.
func (ch *channel) basicCancel(m *frame.BasicCancel) error {
	if s := ch.findConsumer(m.ConsumerTag); s != nil && ch.unlist(s) {
		awaitBriefly(ch.ctx, s.idle)
	}
	if !m.NoWait {
		ch.send(&frame.BasicCancelOk{ConsumerTag: m.ConsumerTag})
	}
	return nil
}

// unlist cancels a consumer. It returns false if that was done before. The caller holds conn.turn.
func (ch *channel) unlist(s *subscription) bool {
	ch.deliveryMu.Lock()
	listed := s.listed
	if listed {
		s.listed = false
		s.halt()
		ch.dropHoldLocked(s)
	}
	ch.deliveryMu.Unlock()
	if listed && s.replies {
		ch.closeReplyQueue()
	}
	return listed
}

// deliverAll sends a consumer its deliveries until it is halted or fails.
func (ch *channel) deliverAll(s *subscription) {
	var failure error
	for d, err := range s.consumer.Deliveries(s.ctx) {
		if failure = err; err == nil {
			ch.deliver(s, d)
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), settleTimeout)
	_ = s.consumer.Withdraw(ctx) // after a failure, the messages return when the subscription ends
	cancel()
	close(s.idle)
	ch.conn.countConsumers(-1)
	ch.dropHold(s)
	if failure != nil {
		ch.consumerFailed(s, failure)
	}
}

// deliver sends one delivery as soon as the limits allow it, or gives it back.
func (ch *channel) deliver(s *subscription, d *client.Delivery) {
	o := openDelivery{from: s, delivery: d, cost: costOf(d), noAck: s.noAck, limited: !s.noAck}
	if !ch.admit(s, d, o.cost) {
		ch.conn.outgoing.Release(o.cost)
		ch.settleOne(context.Background(), d, (*client.Delivery).Withdraw)
		return
	}
	if !ch.awaitSocket(o) {
		return
	}
	ch.sendDelivery(o, func(e envelope) frame.Method {
		return &frame.BasicDeliver{
			ConsumerTag: s.tag, DeliveryTag: e.tag, Redelivered: e.redelivered, Exchange: e.exchange, RoutingKey: e.key,
		}
	})
	ch.awaitBody(s)
}

// consumerFailed tells the client that a consumer has ended by itself.
func (ch *channel) consumerFailed(s *subscription, cause error) {
	if !hasEnded(cause) || !ch.conn.peer.takesCancel {
		if s.ctx.Err() == nil {
			ch.fail(ch.queueError(s.queue, cause))
		}
		return
	}
	ch.conn.turn.Lock()
	defer ch.conn.turn.Unlock()
	if ch.unlist(s) {
		ch.send(&frame.BasicCancel{ConsumerTag: s.tag, NoWait: true})
	}
}

// hasEnded reports whether an error says that a queue was deleted, or that an admin has ended a subscription.
func hasEnded(err error) bool {
	return slices.Contains([]wire.Code{wire.QueueDeleted, wire.UnknownQueue, wire.Unsubscribed}, wireCodeOf(err))
}

// findConsumer returns the consumer with a tag, or nil.
func (ch *channel) findConsumer(tag string) *subscription {
	return ch.find(func(s *subscription) bool { return s.listed && s.tag == tag })
}

// describeConsumers returns the channel's consumers. It is called from any goroutine, and does not hold turn.
func (ch *channel) describeConsumers() (list []status.AMQPConsumer) {
	ch.deliveryMu.Lock()
	defer ch.deliveryMu.Unlock()
	for _, s := range ch.subscriptions {
		if !s.listed {
			continue
		}
		k := status.AMQPConsumer{Channel: ch.number(), Tag: s.tag, Queue: s.queue, NoAck: s.noAck}
		if !s.noAck {
			k.Prefetch, k.Unacked = int(ch.limitLocked()), int(s.open)
		}
		list = append(list, k)
	}
	return list
}
