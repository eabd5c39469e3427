package session

import (
	"context"
	"slices"
	"time"

	"weida/broker/queue"
	"weida/broker/wire"
)

// A delivery that times out has used its credit in the queue. If the client has got it, both sides agree on that. If it
// was still waiting to be written, it is dropped, and the stream adds one to all of the client's credit limits. That
// happens only as the stream is written, so a client that does not read attracts no further messages.

// eventsMax limits the events that wait for a client. Only a client that reads nothing reaches it: with a very large
// credit, or while its deliveries time out again and again.
const eventsMax = 3 * queue.UnsettledMax

// attempt identifies a delivery.
type attempt struct{ offset, number uint64 }

// noteTimeoutLocked records a TimedOut event until deliver handles it.
func (c *consumer) noteTimeoutLocked(e *queue.Effect) {
	if c.timedOut == nil {
		c.timedOut = make(map[attempt]bool)
	}
	c.timedOut[attempt{e.Offset, e.Attempt}] = true
}

// beginDelivery counts a delivery as sent, and reports whether it is still open.
func (c *consumer) beginDelivery(e *queue.Effect) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.unsent--
	return len(c.timedOut) == 0 || !c.timedOut[attempt{e.Offset, e.Attempt}]
}

// timeOut handles a TimedOut event. It follows the delivery's own event, so the delivery is sent, dropped or in later.
func (c *consumer) timeOut(buf []byte, e *queue.Effect) []byte {
	i := slices.IndexFunc(c.later, func(d queue.Effect) bool { return d.Offset == e.Offset && d.Attempt == e.Attempt })
	c.mu.Lock()
	defer c.mu.Unlock()
	if delete(c.timedOut, attempt{e.Offset, e.Attempt}); len(c.timedOut) == 0 {
		c.timedOut = nil
	}
	c.open--
	c.late = min(c.late+1, queue.RaisedUnsettledMax)
	if i >= 0 {
		c.later = slices.Delete(c.later, i, i+1)
		c.unsent--
		c.dropped.Add(1)
	} else if c.notices {
		buf = wire.Append(buf, &wire.TimedOut{Offset: e.Offset, Attempt: e.Attempt})
	}
	return buf
}

// raiseLimit records a credit limit of the client, and returns the one for the queue.
func (c *consumer) raiseLimit(limit uint64) uint64 {
	for {
		old := c.limit.Load()
		if limit <= old || c.limit.CompareAndSwap(old, limit) {
			return min(max(limit, old)+c.dropped.Load(), wire.InstanceMax) // OPENED must be able to carry it
		}
	}
}

// refund gives back the credit of the deliveries that were dropped since its last call.
func (c *consumer) refund(ctx context.Context) {
	if c.refunded == c.dropped.Load() || c.withdrawing.Load() {
		return
	}
	c.refunded = c.dropped.Load()
	grant := queue.Command{Kind: queue.Grant, Limit: c.raiseLimit(0)}
	err := c.queue.RetryWhileFull(ctx, func() error { return c.engine.Propose(grant) })
	if err != nil && ctx.Err() == nil {
		c.fail(c.session.server.locator.refusal(c.queue, err))
	}
}

// appendPolicy appends a POLICY frame if the client takes notices and has not got the queue's current policy.
func (c *consumer) appendPolicy(buf []byte) []byte {
	if !c.notices {
		return buf
	}
	p := c.queue.Delivery()
	now := wire.Policy{
		MaxAttempts: min(p.MaxAttempts, wire.InstanceMax),
		AckTimeout:  uint64(time.Duration(p.AckTimeout).Milliseconds()),
		Backoff:     uint64(time.Duration(max(p.Backoff.Initial, p.FailedRetryDelay)).Milliseconds()),
	}
	if now == c.policy {
		return buf
	}
	c.policy = now
	return wire.Append(buf, &c.policy)
}
