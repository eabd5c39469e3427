package amqp

import (
	"context"
	"time"

	"weida/broker/client"
	"weida/broker/control"
	"weida/internal/host/memory"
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
func (con *consuming) expectsBurst(s *subscription, q *control.Queue) bool {
	con.deliveryMu.Lock()
	limit := con.limitLocked()
	con.deliveryMu.Unlock()
	if s.prefetch.urgent || limit > 0 && limit <= windowFirst {
		return s.prefetch.urgent
	}
	ctx, cancel := context.WithTimeout(con.ctx, emptyCheckTimeout)
	defer cancel()
	counts, _ := con.conn.server.declarer.Count(ctx, q, false) // without an answer, the queue may be empty
	return counts.Ready == 0
}

// limitLocked returns the most open deliveries that one consumer with acks may have, or 0 without a limit.
func (con *consuming) limitLocked() uint64 {
	if con.prefetch == 0 || con.sharedLimit == 0 {
		return max(con.prefetch, con.sharedLimit)
	}
	return min(con.prefetch, con.sharedLimit)
}

// grantLocked raises a consumer's credit as far as the limits allow.
func (con *consuming) grantLocked(s *subscription) {
	if !s.listed || s.ctx.Err() != nil || s.prefetch.pauses.Load() > 0 {
		return
	}
	window := con.conn.window(s.size)
	total := s.taken + window
	if s.noAck { // its deliveries end when they are written
		total = s.ended + window
	} else if limit := con.limitLocked(); limit > 0 {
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
func (con *consuming) admit(s *subscription, d *client.Delivery, cost int64) bool {
	if cost > smallCost && s.prefetch.isUrgent(d) {
		cost = smallCost
	}
	con.deliveryMu.Lock()
	defer con.deliveryMu.Unlock()
	s.taken++
	s.size = max(cost, s.size/2)
	below := func(open, limit uint64) bool { return limit == 0 || open < limit }
	if !con.awaitLocked(s.ctx, func() bool {
		return s.noAck || below(s.open, con.prefetch) && below(con.sharedOpen, con.sharedLimit)
	}) {
		return false
	}
	s.open++
	s.holds++
	if !s.noAck {
		con.sharedOpen++
	}
	con.grantLocked(s)
	return true
}

// endDeliveries stops counting deliveries whose settles have been sent. Credit must not precede a settle, or a message
// that is requeued would be overtaken.
func (con *consuming) endDeliveries(list ...openDelivery) {
	con.deliveryMu.Lock()
	defer con.deliveryMu.Unlock()
	for _, o := range list {
		o.from.open--
		o.from.ended++
		o.from.unflushed = o.from.unflushed || !o.noAck
		if o.limited {
			con.sharedOpen--
		}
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
