package amqp

import (
	"context"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/rabbit/amqp/credit"
	"weida/broker/wire"
	"weida/broker/wire/amqp/frame"
	"weida/internal/host/memory"
)

// This file begins and cancels the consumers of queues.

// connectionConsuming is what a connection has for its consumers.
type connectionConsuming struct {
	draining  atomic.Bool    // the node stops
	stopStep  atomic.Int32   // a stopStep
	spared    atomic.Bool    // the connection closes, and its client is not the cause
	returning sync.WaitGroup // the readers, and the channels that have ended and still return their deliveries
	consumers atomic.Int64   // of all channels
	outgoing  *memory.Holder // counts a delivery from its arrival until it is written

	replyNames replyNames

	takenBack func() map[uint64]string // calls takeBack once, for all bounded subscriptions

	privateUse map[uint64]queueUse // guarded by connection.turn; by the uids of its exclusive queues that have consumers
	settlers   settlers            // guarded by connection.turn
}

// queueUse describes the listed consumers of a queue.
type queueUse struct {
	consumers int
	exclusive bool
}

// consuming is the part of a channel that takes messages from queues, for consumers and for basic.get.
type consuming struct {
	*channelLink
	tags      *deliveryTags
	serial    uint64                   // from 1; unlike the channel's number, it is not used again
	takenBack func() map[uint64]string // calls takeBackOwn once

	// guarded by conn.turn
	byTag    map[string]*subscription // the consumers that are listed
	settling []*subscription          // the cancelled consumers whose last settle may delete their queue

	hasUrgent atomic.Bool // a consumer has had prefetch.urgent

	// mu guards the fields below and those of the subscriptions. It is notified when a delivery is decided or ends.
	mu             monitor
	subscriptions  subscriptionMarks           // until they are closed
	byID           map[credit.ID]*subscription // those of them that are consumers
	unflushed      subscriptionMarks           // they have settles that awaitSettles has not waited for
	unsynced       subscriptionMarks           // they have credit that awaitCredit has not waited for
	getsWithoutAck int                         // their deliveries have not ended
	places         places
	flow           credit.Flow
	timer          *time.Timer // calls tick; nil before the flow's first deadline
	timerDue       time.Time
}

// consume serves the basic.consume of a queue.
func (con *consuming) consume(m *frame.BasicConsume, q *control.Queue, priority int32) error {
	server := con.conn.server
	// Only its own connection can use an exclusive queue over AMQP, so that needs no decision of the queue.
	exclusive := m.Exclusive && !q.Spec.IsExclusive()
	if err := con.conn.checkExclusiveUse(q, m.Exclusive); err != nil {
		return err
	}
	s := con.newSubscription(q)
	s.tag, s.noAck, s.exclusive = m.ConsumerTag, m.NoAck, m.Exclusive
	s.handsOver = q.Spec.Delivery.SingleActiveConsumer && !server.keepsVersion8(server.o.Handover, "settled")
	s.idle = make(chan struct{})
	con.addToFlow(s, q)
	if err := con.subscribe(s, client.ConsumerOptions{Exclusive: exclusive, Priority: priority}); err != nil {
		con.step(s.change(credit.Closed))
		return err
	}
	server.o.Router.AwaitOwner(con.ctx, q.Metadata.Name)
	con.start(s, m.NoWait)
	con.rereadPolicy(s) // followPolicies could not see the consumer until now
	return nil
}

// start lists a consumer that has subscribed, and begins its deliveries.
func (con *consuming) start(s *subscription, noWait bool) {
	con.mu.Lock()
	defer con.mu.Unlock()
	if con.byTag == nil {
		con.byTag = make(map[string]*subscription)
		con.byID = make(map[credit.ID]*subscription)
		context.AfterFunc(con.ctx, con.haltAll) // an idle consumer does not watch its context
	}
	s.listed = true
	con.hasUrgent.CompareAndSwap(false, s.prefetch.urgent.Load())
	con.subscriptions.add(s)
	con.index(s)
	if !noWait {
		con.send(&frame.BasicConsumeOk{ConsumerTag: s.tag})
	}
	if con.conn.withholds(s.use) {
		s.halt()
	}
	s.holds++ // until endConsumer
	con.conn.countConsumers(1)
	con.stepLocked(s.change(credit.Started))
	s.halt = s.prefetch.consumer.Push(s.ctx, s.halt, func(d *client.Delivery) { con.deliver(s, d) }, func(err error) {
		con.conn.server.endings.start(func() { con.endConsumer(s, err) })
	})
}

// index records a consumer that has been listed. The caller holds conn.turn and mu.
func (con *consuming) index(s *subscription) {
	con.byTag[s.tag] = s
	con.byID[s.id] = s
	if c := con.conn; s.private {
		if c.privateUse == nil {
			c.privateUse = make(map[uint64]queueUse)
		}
		c.privateUse[s.uid] = queueUse{c.privateUse[s.uid].consumers + 1, s.exclusive}
	}
}

// unindex undoes index, except for byID.
func (con *consuming) unindex(s *subscription) {
	delete(con.byTag, s.tag)
	con.conn.limits.RemoveConsumer()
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

// checkExclusiveUse refuses a consumer that would share an exclusive queue with an exclusive consumer.
func (c *connection) checkExclusiveUse(q *control.Queue, exclusive bool) error {
	if use, used := c.privateUse[q.Metadata.UID]; used && (exclusive || use.exclusive) {
		return frame.ChannelError(frame.AccessRefused, "queue '%s' in exclusive use", q.Metadata.Name)
	}
	return nil
}

// cancelConsumer serves basic.cancel. The messages that are assigned to the consumer and not sent return to the queue.
// If the queue might drop them, the client gets them before basic.cancel-ok instead.
func (con *consuming) cancelConsumer(s *subscription) {
	if s.prefetch.DropsReturned() && s.consumer.Cancel() {
		awaitBriefly(con.ctx, s.idle)
	}
	con.unlist(s)
	awaitBriefly(con.ctx, s.idle)
	con.cancelled(s)
}

// unlist cancels a consumer. It returns false if that was done before. The caller holds conn.turn.
func (con *consuming) unlist(s *subscription) bool {
	con.mu.Lock()
	defer con.mu.Unlock()
	if !s.listed {
		return false
	}
	s.listed = false
	con.unindex(s)
	s.halt()
	con.dropHoldLocked(s)
	return true
}

// endConsumer follows the last delivery of a consumer. failure is nil if the consumer was halted or cancelled.
func (con *consuming) endConsumer(s *subscription, failure error) {
	con.step(s.change(credit.Stopped))
	s.prefetch.unreserve()
	con.stopDeliveries(s)
	close(s.idle)
	con.conn.countConsumers(-1)
	con.dropHold(s)
	if failure != nil {
		go con.consumerFailed(s, failure) // the holder of conn.turn may be waiting for other endings
	}
}

// consumerFailed tells the client that a consumer has ended by itself.
func (con *consuming) consumerFailed(s *subscription, cause error) {
	if !hasEnded(cause) || !con.conn.peer.takesCancel {
		if s.ctx.Err() == nil {
			con.failAfterInput(con.conn.queueError(s.queue, cause))
		}
		return
	}
	con.conn.turn.Lock()
	defer con.conn.turn.Unlock()
	if con.unlist(s) {
		con.mu.Lock()
		s.dismissed = wireCodeOf(cause) == wire.Unsubscribed
		con.mu.Unlock()
		con.send(&frame.BasicCancel{ConsumerTag: s.tag, NoWait: true})
	}
}

// hasEnded reports whether an error says that a queue was deleted, or that an admin has ended a subscription.
func hasEnded(err error) bool {
	return slices.Contains([]wire.Code{wire.QueueDeleted, wire.UnknownQueue, wire.Unsubscribed}, wireCodeOf(err))
}

func (con *consuming) describe() (list []status.AMQPConsumer) {
	con.mu.Lock()
	defer con.mu.Unlock()
	for s := range con.subscriptions {
		if !s.listed {
			continue
		}
		k := status.AMQPConsumer{Tag: s.tag, Queue: s.queue, NoAck: s.noAck, Exclusive: s.exclusive}
		if !s.noAck {
			k.Prefetch, k.Unacked = int(con.flow.Limit(s.id)), int(s.open)
		}
		list = append(list, k)
	}
	return list
}
