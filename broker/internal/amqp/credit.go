package amqp

import (
	"context"
	"time"

	"weida/broker/client"
	"weida/broker/control"
	"weida/internal/memory"
)

// A consumer's credit in its queue is the lower of two numbers: its ended deliveries plus the prefetch count, and its
// sent deliveries plus a window. The window bounds what a client that does not read keeps from other consumers.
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
	taken   uint64 // from the queue, including one that waits for admit
	ended   uint64 // settled or given back
	open    uint64 // admitted and not ended
	allowed uint64 // the total that the queue was told last
	size    int64  // an estimate of the next messages' cost, in bytes, which follows a rise at once
}

// window returns how many messages of a cost to fetch ahead for one of the connection's consumers.
func (c *connection) window(cost int64) uint64 {
	bytes := min(
		windowBytes, c.outgoing.Room(), ConnectionPrefetchMax/max(c.consumers.Load(), 1),
		c.server.o.Memory.Part(memory.PoolDivisor)/max(c.server.consumers.Load(), 1))
	if bytes < windowBytes {
		return uint64(min(max(bytes/cost, 1), windowMax))
	}
	return uint64(min(max(bytes/cost, windowMin), windowMax))
}

// expectsBurst reports whether a new consumer begins with the largest window. A message with a time to live of 0
// expires unless credit waits for it, so a consumer of an empty queue does. A backlog may be of large messages, and is
// shared out in smaller parts.
func (ch *channel) expectsBurst(s *subscription, q *control.Queue) bool {
	ch.deliveryMu.Lock()
	limit := ch.limitLocked()
	ch.deliveryMu.Unlock()
	if s.prefetch.urgent || limit > 0 && limit <= windowFirst {
		return s.prefetch.urgent
	}
	ctx, cancel := context.WithTimeout(ch.ctx, emptyCheckTimeout)
	defer cancel()
	counts, _ := ch.conn.server.o.Declare.Count(ctx, q, false) // without an answer, the queue may be empty
	return counts.Ready == 0
}

// limitLocked returns the most open deliveries that one consumer with acks may have, or 0 without a limit.
func (ch *channel) limitLocked() uint64 {
	if ch.prefetch == 0 || ch.sharedLimit == 0 {
		return max(ch.prefetch, ch.sharedLimit)
	}
	return min(ch.prefetch, ch.sharedLimit)
}

// grantLocked raises a consumer's credit as far as the limits allow.
func (ch *channel) grantLocked(s *subscription) {
	if !s.listed || s.ctx.Err() != nil || s.prefetch.pauses.Load() > 0 {
		return
	}
	window := ch.conn.window(s.size)
	total := s.taken + window
	if s.noAck { // its deliveries end when they are written
		total = s.ended + window
	} else if limit := ch.limitLocked(); limit > 0 {
		total = min(total, s.ended+limit)
	}
	if total > s.allowed {
		if s.taken == 0 && s.size == smallCost && total > windowFirst {
			s.prefetch.unsized.Store(true)
		}
		s.allowed = total
		s.consumer.Allow(total)
	}
}

// admit waits until the prefetch counts allow one more open delivery of a consumer, and counts it. The credit cannot
// ensure that, because each consumer has credit for the whole of a shared limit. It returns false if the consumer
// halts.
func (ch *channel) admit(s *subscription, d *client.Delivery, cost int64) bool {
	if cost > smallCost && s.prefetch.isUrgent(d) {
		cost = smallCost
	}
	ch.deliveryMu.Lock()
	defer ch.deliveryMu.Unlock()
	s.taken++
	s.size = max(cost, s.size/2)
	below := func(open, limit uint64) bool { return limit == 0 || open < limit }
	if !ch.awaitLocked(s.ctx, func() bool {
		return s.noAck || below(s.open, ch.prefetch) && below(ch.sharedOpen, ch.sharedLimit)
	}) {
		return false
	}
	s.open++
	s.holds++
	if !s.noAck {
		ch.sharedOpen++
	}
	ch.grantLocked(s)
	return true
}

// endDeliveries stops counting deliveries whose settles have been sent. Credit must not precede a settle, or a message
// that is requeued would be overtaken.
func (ch *channel) endDeliveries(list ...openDelivery) {
	ch.deliveryMu.Lock()
	defer ch.deliveryMu.Unlock()
	for _, o := range list {
		o.from.open--
		o.from.ended++
		o.from.unflushed = o.from.unflushed || !o.noAck
		if o.limited {
			ch.sharedOpen--
		}
	}
	for _, o := range list {
		ch.grantLocked(o.from)
		ch.dropHoldLocked(o.from)
	}
	ch.notifyLocked()
}

// awaitLocked waits until a condition on the channel's deliveries holds. It returns false if ctx ends first.
func (ch *channel) awaitLocked(ctx context.Context, holds func() bool) bool {
	for ctx.Err() == nil {
		if holds() {
			return true
		}
		if ch.freed == nil {
			ch.freed = make(chan struct{})
		}
		freed := ch.freed
		ch.deliveryMu.Unlock()
		select {
		case <-freed:
		case <-ctx.Done():
		}
		ch.deliveryMu.Lock()
	}
	return false
}

func (ch *channel) notifyLocked() {
	if ch.freed != nil {
		close(ch.freed)
		ch.freed = nil
	}
}
