package amqp

import (
	"context"

	"weida/broker/client"
)

// A consumer's credit in its queue is the lower of two numbers: its ended deliveries plus the prefetch count, and its
// sent deliveries plus a window. The window bounds what the node holds for a client that does not read.
const (
	windowMin, windowMax = 4, 256
	// windowBytes is the size that the messages of a window should have together.
	windowBytes = 2 << 20
)

// credit counts the deliveries of one subscription.
type credit struct {
	taken   uint64 // from the queue, including one that waits for admit
	ended   uint64 // settled or given back
	open    uint64 // admitted and not ended
	allowed uint64 // the total that the queue was told last
	size    int64  // an estimate of the next messages' size, in bytes, which follows a rise at once
}

func newCredit() credit { return credit{size: windowBytes / 16} }

func (c *credit) window() uint64 {
	return uint64(min(max(windowBytes/max(c.size, 1), windowMin), windowMax))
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
	if !s.listed || s.ctx.Err() != nil {
		return
	}
	total := s.taken + s.window()
	if s.noAck { // its deliveries end when they are written
		total = s.ended + s.window()
	} else if limit := ch.limitLocked(); limit > 0 {
		total = min(total, s.ended+limit)
	}
	if total > s.allowed {
		s.allowed = total
		s.consumer.Allow(total)
	}
}

// admit waits until the prefetch counts allow one more open delivery of a consumer, and counts it. The credit cannot
// ensure that, because each consumer has credit for the whole of a shared limit. It returns false if the consumer
// halts.
func (ch *channel) admit(s *subscription, d *client.Delivery) bool {
	ch.deliveryMu.Lock()
	defer ch.deliveryMu.Unlock()
	s.taken++
	s.size = max(d.Length, s.size/2)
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
