package amqp

import (
	"context"
	"time"

	"weida/broker/client"
	"weida/broker/control"
	"weida/internal/cluster/feature"
	"weida/internal/host/memory"
)

// A consumer's credit in its queue is the lower of two numbers: its ended deliveries plus the prefetch count, and its
// sent deliveries plus a window. The window bounds what a client that does not read keeps from other consumers.
// burst.go widens it for a consumer that keeps up.
const (
	windowMin, windowMax = 4, 256
	// windowBytes is the size that the messages of a window should have together, if there is memory for that.
	windowBytes = 2 << 20
	// smallCost is the cost up to which messages get the largest window.
	smallCost = windowBytes / windowMax
	// windowFirst is the first window, unless the consumer expects a burst.
	windowFirst = 16
	// emptyCheckTimeout limits the time for asking whether a queue is empty.
	emptyCheckTimeout = time.Second
)

// credit counts the deliveries of one subscription.
type credit struct {
	limit      uint64 // its prefetch count; 0 is no limit
	passedOver bool   // see sharedQos
	taken      uint64 // from the queue, including one that waits for admit
	ended      uint64 // settled or given back
	open       uint64 // admitted and not ended
	committing uint64 // open, and settled by a commit that is running; see advanceCredit
	allowed    uint64 // the total that the queue was told last
	syncDue    bool   // see noteCreditLocked
	size       int64  // an estimate of the next messages' cost, in bytes, which follows a rise at once
}

// windowBytes returns how many bytes to fetch ahead for one of the connection's consumers.
func (c *connection) windowBytes() int64 {
	return min(
		windowBytes, c.outgoing.Room(), ConnectionPrefetchMax/max(c.consumers.Load(), 1),
		c.server.o.Memory.Part(memory.PoolDivisor)/max(c.server.consumers.Load(), 1))
}

// window returns how many messages of a cost to fetch ahead for one of the connection's consumers.
func (c *connection) window(cost int64) uint64 {
	bytes := c.windowBytes()
	if bytes < windowBytes {
		return uint64(min(max(bytes/cost, 1), windowMax))
	}
	return uint64(min(max(bytes/cost, windowMin), windowMax))
}

// setFirstCredit decides the credit with which a consumer opens, so that it has that before basic.consume-ok.
func (con *consuming) setFirstCredit(s *subscription, q *control.Queue) {
	s.burst.possible = con.conn.server.declarer.Reached(feature.PacedConsumers)
	s.burst.costly = q.Spec.Delivery.MaxAttempts > 0 || q.Spec.Delivery.AckTimeout > 0
	con.deliveryMu.Lock()
	s.limit = con.qos.count
	con.deliveryMu.Unlock()
	if con.expectsBurst(s, q) {
		s.size, s.burst.expected = smallCost, s.burst.possible
	}
	con.deliveryMu.Lock()
	defer con.deliveryMu.Unlock()
	if !con.conn.draining.Load() || s.private {
		con.raiseLocked(s)
	}
}

// expectsBurst reports whether a new consumer begins with the largest window. A message with a time to live of 0
// expires unless credit waits for it, so a consumer of an empty queue does. A backlog may be of large messages, and is
// shared out in smaller parts.
func (con *consuming) expectsBurst(s *subscription, q *control.Queue) bool {
	if s.prefetch.urgent || !s.noAck && s.limit > 0 && s.limit <= windowFirst {
		return s.prefetch.urgent
	}
	ctx, cancel := context.WithTimeout(con.ctx, emptyCheckTimeout)
	defer cancel()
	counts, _ := con.conn.server.declarer.Count(ctx, q, false) // without an answer, the queue may be empty
	return counts.Ready == 0
}

// grantLocked raises a consumer's credit as far as the limits allow.
func (con *consuming) grantLocked(s *subscription) {
	if s.mayGetCredit() && con.raiseLocked(s) {
		s.consumer.Allow(s.allowed)
		if !s.noAck && s.limit|con.shared.limit != 0 { // otherwise the client has not made this room
			con.noteCreditLocked(s)
		}
	}
}

// regrantLocked is grantLocked after a limit has changed, so the credit may also fall.
func (con *consuming) regrantLocked(s *subscription) {
	if s.mayGetCredit() {
		before := s.allowed
		s.allowed = 0
		con.raiseLocked(s)
		s.consumer.Allow(s.allowed)
		if s.allowed != before {
			con.noteCreditLocked(s)
		}
	}
}

func (s *subscription) mayGetCredit() bool {
	return s.listed && s.ctx.Err() == nil && s.prefetch.pauses.Load() == 0
}

// raiseLocked raises s.allowed as far as the limits allow, and reports whether it has risen.
func (con *consuming) raiseLocked(s *subscription) bool {
	limit := con.limitLocked(s)
	window := s.burstWindow(lowerLimit(limit, con.shared.limit))
	bursts := window > 0
	if !bursts {
		window = con.conn.window(s.size)
	}
	total := s.ended + window // deliveries without acks end when they are written
	if !s.noAck {
		total = s.taken + window
		if limit > 0 {
			total = min(total, s.ended+s.committing+limit)
		}
		if con.shared.limit > 0 {
			total = min(total, s.ended+s.committing+s.open+con.shared.roomFor(s))
		}
	}
	if total <= s.allowed {
		return false
	}
	if !bursts && s.taken == 0 && s.size == smallCost && total > windowFirst {
		s.prefetch.unsized.Store(true)
	}
	s.allowed = total
	return true
}

// admit counts one more open delivery of a consumer if the prefetch counts allow that. The credit cannot ensure it,
// because a count may fall, and each consumer has credit for all that is free of a shared one. So admit waits briefly
// for a shared count. If it returns false, the consumer is paused until turnAway.
func (con *consuming) admit(s *subscription, d *client.Delivery, cost int64) bool {
	if cost > smallCost && s.prefetch.isUrgent(d) {
		cost = smallCost
	}
	con.deliveryMu.Lock()
	defer con.deliveryMu.Unlock()
	s.taken++
	s.size = max(cost, s.size/2)
	if s.ctx.Err() != nil || !s.noAck && !con.takePlaceLocked(s) {
		s.prefetch.pauses.Add(1)
		if s.ctx.Err() == nil {
			s.consumer.Allow(s.taken) // first, so that no later message overtakes this one
		}
		return false
	}
	s.open++
	s.holds++
	con.grantLocked(s)
	return true
}

// takePlaceLocked counts a delivery against the shared prefetch count, if both counts have a place for it.
func (con *consuming) takePlaceLocked(s *subscription) bool {
	if s.committing > 0 && !con.awaitLocked(s.ctx, func() bool { return s.committing == 0 }) {
		return false
	}
	if con.shared.full() && !con.awaitSharedLocked(s) {
		return false
	}
	if limit := con.limitLocked(s); limit > 0 && s.open >= limit {
		return false
	}
	con.countSharedLocked(s)
	return true
}

// turnAway returns a delivery that admit has refused to its queue.
func (con *consuming) turnAway(o openDelivery) {
	con.conn.outgoing.Release(o.cost)
	con.settleOne(context.Background(), o.delivery, (*client.Delivery).Withdraw)
	con.deliveryMu.Lock()
	defer con.deliveryMu.Unlock()
	o.from.ended++
	o.from.prefetch.pauses.Add(-1)
	con.regrantLocked(o.from)
}

// endDeliveries stops counting deliveries whose settles have been sent. Credit must not precede a settle, or a message
// that is requeued would be overtaken.
func (con *consuming) endDeliveries(list ...openDelivery) {
	con.deliveryMu.Lock()
	defer con.deliveryMu.Unlock()
	for _, o := range list {
		o.from.open--
		o.from.committing = max(o.from.committing, 1) - 1
		o.from.ended++
		if !o.noAck || o.from.prefetch.pulls {
			con.unflushed.add(o.from)
		}
		if o.noAck && o.from.prefetch.pulls {
			con.getsWithoutAck--
		}
		if o.limited {
			con.shared.open--
			con.shared.changes++
			con.shared.stuck = false
		}
	}
	if con.shared.limit > 0 {
		con.grantSharedLocked()
	}
	for _, o := range list {
		con.grantLocked(o.from)
		con.dropHoldLocked(o.from)
	}
	con.notifyLocked()
}

// awaitLocked waits until a condition on the channel's deliveries holds. It returns false if ctx ends first.
func (con *consuming) awaitLocked(ctx context.Context, holds func() bool) bool {
	for ctx.Err() == nil {
		if holds() {
			return true
		}
		if con.freed == nil {
			con.freed = make(chan struct{})
		}
		freed := con.freed
		con.deliveryMu.Unlock()
		select {
		case <-freed:
		case <-ctx.Done():
		}
		con.deliveryMu.Lock()
	}
	return false
}

func (con *consuming) notifyLocked() {
	if con.freed != nil {
		close(con.freed)
		con.freed = nil
	}
}
