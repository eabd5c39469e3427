package amqp

import (
	"crypto/rand"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/internal/amqp/frame"
	"weida/broker/wire"
	"weida/internal/admin/status"
	"weida/internal/cluster/feature"
	"weida/internal/host/memory"
)

// This file has basic.consume and basic.cancel.

// connectionConsuming is what a connection has for its consumers.
type connectionConsuming struct {
	draining  atomic.Bool    // the node stops, so the connection gets no more deliveries
	returning sync.WaitGroup // the readers, and the channels that have ended and still return their deliveries
	consumers atomic.Int64   // of all channels
	outgoing  *memory.Holder // counts a delivery from its arrival until it is written

	privateUse map[uint64]queueUse // guarded by connection.turn; by the uids of its exclusive queues that have consumers
	settlers   settlers            // guarded by connection.turn
}

// queueUse describes the listed consumers of a queue.
type queueUse struct {
	consumers int
	exclusive bool
}

// consuming serves a channel's consumers, gets and settles.
type consuming struct {
	*channelLink
	resolveQueue func(name string) (control.Queue, error) // see declaring.resolveQueue

	byTag   map[string]*subscription // guarded by conn.turn; the consumers that are listed
	replyTo string                   // guarded by conn.turn; the address of the consumer of direct reply-to, or ""
	// settling is guarded by conn.turn. It has the cancelled consumers whose last settle may delete their queue.
	settling []*subscription

	hasUrgent bool // guarded by conn.turn; a consumer has had prefetch.urgent

	dismissed atomic.Bool // the channel closes because an operator has ended one of its consumers

	// deliveryMu guards the fields below and those of the subscriptions. It is never held while waiting.
	deliveryMu     sync.Mutex
	subscriptions  subscriptionList     // until they are closed
	requester      *replyConsumer       // changed under conn.turn too
	readers        map[*reader]struct{} // until they are closed and settled
	readerByTag    map[string]*reader   // changed under conn.turn too; those that are not cancelled
	getsWithoutAck int                  // their deliveries have not ended
	unflushed      subscriptionMarks    // they have settles that awaitSettles has not waited for
	unsynced       subscriptionMarks    // they have credit that awaitCredit has not waited for
	unacked        unackedSet
	lastTag        uint64
	qos            consumerQos
	shared         sharedQos
	freed          chan struct{} // nil, or closed when a delivery ends or a limit changes
}

func (con *consuming) basicConsume(m *frame.BasicConsume) error {
	priority, err := consumerPriority(m)
	if err != nil {
		return err
	}
	tag := m.ConsumerTag
	if tag == "" {
		tag = "amq.ctag-" + rand.Text()
	}
	if con.byTag[tag] != nil || con.readerByTag[tag] != nil || con.requester != nil && con.requester.tag == tag {
		return frame.ConnectionError(frame.NotAllowed, "attempt to reuse consumer tag '%s'", tag)
	}
	s, err := con.beginConsumer(m, tag, priority)
	if s == nil || err != nil {
		return err
	}
	con.deliveryMu.Lock()
	defer con.deliveryMu.Unlock()
	s.tag, s.exclusive, s.listed = tag, m.Exclusive, true
	s.idle = make(chan struct{})
	con.hasUrgent = con.hasUrgent || s.prefetch.urgent
	con.subscriptions.add(s)
	con.index(s)
	if !m.NoWait {
		con.send(&frame.BasicConsumeOk{ConsumerTag: tag})
	}
	if con.conn.draining.Load() && !s.private {
		s.halt()
	}
	s.holds++ // for deliverAll
	con.conn.countConsumers(1)
	con.dropQosChangeLocked()
	if s.burst.possible && !s.burst.expected {
		con.reviewBurstLaterLocked(s)
	}
	con.grantLocked(s)
	go con.deliverAll(s)
	return nil
}

// index records a consumer that has been listed. The caller holds conn.turn.
func (con *consuming) index(s *subscription) {
	if con.byTag == nil {
		con.byTag = make(map[string]*subscription)
	}
	con.byTag[s.tag] = s
	if c := con.conn; s.private {
		if c.privateUse == nil {
			c.privateUse = make(map[uint64]queueUse)
		}
		c.privateUse[s.uid] = queueUse{c.privateUse[s.uid].consumers + 1, s.exclusive}
	}
}

// unindex undoes index.
func (con *consuming) unindex(s *subscription) {
	delete(con.byTag, s.tag)
	con.conn.settlers.remove(s)
	if use := con.conn.privateUse[s.uid]; use.consumers > 1 {
		con.conn.privateUse[s.uid] = queueUse{consumers: use.consumers - 1}
	} else {
		delete(con.conn.privateUse, s.uid)
	}
}

func (c *connection) countConsumers(n int64) {
	c.consumers.Add(n)
	c.server.consumers.Add(n)
}

// consumerPriority returns the argument x-priority.
func consumerPriority(m *frame.BasicConsume) (int32, error) {
	v, stated := m.Arguments.Get("x-priority")
	if !stated {
		return 0, nil
	}
	n, isNumber := v.Int()
	if !isNumber {
		return 0, badArgument("x-priority", v, "an integer")
	}
	return int32(min(max(n, math.MinInt32), math.MaxInt32)), nil
}

// beginConsumer opens the subscription for a basic.consume. It serves one that needs none itself, and returns nil.
func (con *consuming) beginConsumer(m *frame.BasicConsume, tag string, priority int32) (*subscription, error) {
	if m.Queue == replyToName {
		if served, err := con.consumeReplies(m, tag); served {
			return nil, err
		}
		return con.subscribeToOwnReplies()
	}
	q, err := con.resolveQueue(m.Queue)
	if err != nil {
		return nil, err
	}
	if q.Spec.Stream || asksForHistory(m.Arguments) {
		return nil, con.consumeHistory(m, tag, &q)
	}
	// Only its own connection can use an exclusive queue over AMQP, so that needs no decision of the queue.
	exclusive := m.Exclusive && !q.Spec.IsExclusive()
	if exclusive && !con.conn.server.o.AwaitVersion(con.ctx, feature.ExclusiveConsumers) {
		return nil, frame.ChannelError(frame.AccessRefused, "an exclusive consumer of the shared queue '%s' needs cluster "+
			"version %d", q.Metadata.Name, feature.ExclusiveConsumers)
	}
	if priority != 0 && !con.conn.server.o.AwaitVersion(con.ctx, feature.PacedConsumers) {
		return nil, mismatch("the consumer argument 'x-priority' needs cluster version %d", feature.PacedConsumers)
	}
	if err := con.conn.checkExclusiveUse(&q, m.Exclusive); err != nil {
		return nil, err
	}
	s := con.newSubscription(&q)
	s.tag, s.noAck = tag, m.NoAck
	server := con.conn.server
	s.handsOver = q.Spec.Delivery.SingleActiveConsumer && !server.keepsVersion8(server.o.Handover, "settled")
	con.setFirstCredit(s, &q)
	return s, con.subscribe(s, client.ConsumerOptions{Exclusive: exclusive, Priority: priority})
}

// checkExclusiveUse refuses a consumer that would share an exclusive queue with an exclusive consumer.
func (c *connection) checkExclusiveUse(q *control.Queue, exclusive bool) error {
	if use, used := c.privateUse[q.Metadata.UID]; used && (exclusive || use.exclusive) {
		return frame.ChannelError(frame.AccessRefused, "queue '%s' in exclusive use", q.Metadata.Name)
	}
	return nil
}

// basicCancel ends a consumer. Its open deliveries stay open. The other messages that are assigned to it return to
// the queue. If the queue might drop them, the client gets them before basic.cancel-ok instead.
func (con *consuming) basicCancel(m *frame.BasicCancel) error {
	if con.requester != nil && con.requester.tag == m.ConsumerTag {
		con.cancelReplies()
	}
	if s := con.byTag[m.ConsumerTag]; s != nil {
		if s.prefetch.DropsReturned() && s.consumer.Cancel() {
			awaitBriefly(con.ctx, s.idle)
		}
		con.unlist(s)
		awaitBriefly(con.ctx, s.idle)
		con.cancelled(s)
	}
	if r := con.readerByTag[m.ConsumerTag]; r != nil && con.unlistReader(r) {
		awaitBriefly(con.ctx, r.closed)
	}
	if !m.NoWait {
		con.send(&frame.BasicCancelOk{ConsumerTag: m.ConsumerTag})
	}
	return nil
}

// unlist cancels a consumer. It returns false if that was done before. The caller holds conn.turn.
func (con *consuming) unlist(s *subscription) bool {
	con.deliveryMu.Lock()
	listed := s.listed
	if listed {
		s.listed = false
		con.unindex(s)
		s.halt()
		con.dropHoldLocked(s)
	}
	con.deliveryMu.Unlock()
	if listed && s.replies {
		con.replyTo = ""
	}
	return listed
}

// deliverAll sends a consumer its deliveries until it is halted or fails.
func (con *consuming) deliverAll(s *subscription) {
	var failure error
	for d, err := range s.consumer.Deliveries(s.ctx) {
		if failure = err; err == nil {
			con.deliver(s, d)
		}
	}
	con.stopDeliveries(s)
	close(s.idle)
	con.conn.countConsumers(-1)
	con.dropHold(s)
	if failure != nil {
		con.consumerFailed(s, failure)
	}
}

// deliver sends one delivery as soon as the limits allow it, or gives it back.
func (con *consuming) deliver(s *subscription, d *client.Delivery) {
	o := openDelivery{from: s, delivery: d, cost: costOf(d), priority: d.Priority(), noAck: s.noAck, limited: !s.noAck}
	if !con.admit(s, d, o.cost) {
		con.turnAway(o)
		return
	}
	if !con.awaitSocket(o) {
		return
	}
	if d.Length > wholeBodyMax { // the next delivery waits for this body
		con.noteBehind(s, d)
	}
	con.sendDelivery(o, func(e envelope) frame.Method {
		return &frame.BasicDeliver{
			ConsumerTag: s.tag, DeliveryTag: e.tag, Redelivered: e.redelivered, Exchange: e.exchange, RoutingKey: e.key,
		}
	})
	con.awaitBody(&s.streaming)
}

// consumerFailed tells the client that a consumer has ended by itself.
func (con *consuming) consumerFailed(s *subscription, cause error) {
	if !hasEnded(cause) || !con.conn.peer.takesCancel {
		if s.ctx.Err() == nil {
			con.fail(con.queueError(s.queue, cause))
		}
		return
	}
	con.conn.turn.Lock()
	defer con.conn.turn.Unlock()
	if con.unlist(s) {
		con.deliveryMu.Lock()
		s.dismissed = wireCodeOf(cause) == wire.Unsubscribed
		con.deliveryMu.Unlock()
		con.send(&frame.BasicCancel{ConsumerTag: s.tag, NoWait: true})
	}
}

// hasEnded reports whether an error says that a queue was deleted, or that an admin has ended a subscription.
func hasEnded(err error) bool {
	return slices.Contains([]wire.Code{wire.QueueDeleted, wire.UnknownQueue, wire.Unsubscribed}, wireCodeOf(err))
}

// describeConsumers returns the channel's consumers. It is called from any goroutine, and does not hold turn.
func (con *consuming) describeConsumers() (list []status.AMQPConsumer) {
	con.deliveryMu.Lock()
	defer con.deliveryMu.Unlock()
	if k := con.requester; k != nil {
		list = append(list, status.AMQPConsumer{Channel: con.number(), Tag: k.tag, Queue: replyToName, NoAck: true})
	}
	for s := range con.subscriptions.all {
		if !s.listed {
			continue
		}
		k := status.AMQPConsumer{Channel: con.number(), Tag: s.tag, Queue: s.queue, NoAck: s.noAck, Exclusive: s.exclusive}
		if !s.noAck {
			k.Prefetch, k.Unacked = int(lowerLimit(con.limitLocked(s), con.shared.limit)), int(s.open)
		}
		list = append(list, k)
	}
	for _, r := range con.readerByTag {
		list = append(list, status.AMQPConsumer{
			Channel: con.number(), Tag: r.tag, Queue: r.queue, Prefetch: int(r.limit), Unacked: int(r.open),
		})
	}
	return list
}
