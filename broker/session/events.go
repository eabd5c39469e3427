package session

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/wire"
	"weida/internal/host/wait"
)

// This file writes the events of a consumer's queue to its stream.

// wake makes deliver look at the events.
func (c *consumer) wake() {
	wait.Notify(c.wakeup)
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.delivering && !c.ended && c.runDeliver != nil {
		c.delivering = true
		c.deliverer.Go(c.runDeliver)
	}
}

// keepDelivering reports whether deliver has more work. If not, it must return, and the next wake starts it again.
// spare is a slice of events that deliver has written.
func (c *consumer) keepDelivering(spare []queue.Effect) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.delivering = len(c.wakeup) > 0 || len(c.later) > 0
	if !c.delivering && c.events == nil {
		c.events = reuse(spare)
	}
	return c.delivering
}

// deliver writes the queue's events to the stream until none is left. It returns false if the stream or ctx ends.
func (c *consumer) deliver(ctx context.Context, stream io.Writer) bool {
	var frames writeBuffer
	var events []queue.Effect
	for c.keepDelivering(events) {
		var again <-chan time.Time
		if len(c.later) > 0 {
			again = time.After(repairRetry)
		}
		select {
		case <-c.wakeup:
			if c.held.Load() {
				continue
			}
			c.mu.Lock()
			events, c.events = c.events, reuse(events)
			c.mu.Unlock()
		case <-again:
			events, c.later = c.later, nil
		case <-ctx.Done():
			return false
		}
		buf, ok := c.writeEvents(ctx, stream, frames.borrow(), events)
		if !ok {
			return false
		}
		frames.giveBack(buf)
		c.refund(ctx)
	}
	return true
}

// writeEvents writes events with the help of buf, which it returns. It returns false if the stream is ending.
func (c *consumer) writeEvents(ctx context.Context, stream io.Writer, buf []byte, events []queue.Effect) (
	[]byte, bool,
) {
	for i := 0; i < len(events); i++ {
		e := &events[i]
		giveWay(i)
		delay := c.chargeAhead(e)
		if delay > 0 || (e.Kind == queue.Assigned && (ctx.Err() != nil || c.window.holdsBack())) {
			err := write(stream, buf) // the client can settle these during the delay
			if err == nil {
				wait.Sleep(ctx, delay)
				events = c.awaitWindow(ctx, events[i:])
				i, e = 0, &events[0]
			}
			if err != nil || ctx.Err() != nil {
				c.putBack(events[i:])
				return buf, false
			}
			buf = buf[:0]
		}
		if e.Kind == queue.Assigned && c.window.unwanted.Load() > 0 {
			n, err := c.withdrawUnsent(ctx, events[i:])
			if err != nil {
				c.putBack(events[i:])
				return buf, false
			}
			i += n - 1
			continue
		}
		var err error
		deferred := len(c.later)
		if c.window.paced() && e.Kind == queue.Assigned && e.Length > wire.InlineMax {
			buf, events, err = c.writeLarge(ctx, stream, buf, events[i:])
			i = 0
		} else {
			buf, err = c.eventFrame(ctx, stream, buf, *e)
		}
		if err == nil && deferred == 0 && len(c.later) == 1 {
			err = write(stream, buf) // the client can settle these during the wait
			buf = buf[:0]
			if err == nil && c.awaitRepair(ctx, events[i:]) {
				c.later = nil
				i-- // the same event again
			}
		}
		if err != nil {
			c.putBack(events[i+1:])
			c.queue.Log().Debug("delivery ended", "subscription", c.engine.Subscription(), "err", err)
			return buf, false
		}
	}
	return buf, write(stream, buf) == nil
}

// putBack returns the events that deliver has taken and will not write.
func (c *consumer) putBack(events []queue.Effect) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.events = slices.Concat(events, c.events)
}

// reuse returns an empty slice with the memory of events, unless that is more than an idle consumer should hold.
func reuse(events []queue.Effect) []queue.Effect {
	if cap(events) > engine.BatchMax {
		return nil
	}
	clear(events)
	return events[:0]
}

func write(w io.Writer, b []byte) error {
	if len(b) == 0 {
		return nil
	}
	_, err := w.Write(b)
	return err
}

// eventFrame appends the frame for an event to buf, and writes buf once it is large.
func (c *consumer) eventFrame(ctx context.Context, stream io.Writer, buf []byte, e queue.Effect) ([]byte, error) {
	switch e.Kind {
	case queue.Attached, queue.Resumed:
		c.raiseLimit(e.Limit)
		opened := c.session.opened(c.queue)
		opened.Delivered, opened.Limit = e.Delivered, e.Limit
		if !c.withdraws {
			return wire.Append(buf, opened), nil
		}
		c.opened = true
		return c.appendPolicy(wire.Append(c.appendSubscribed(buf, e.Kind == queue.Resumed), opened)), nil
	case queue.Withdrawn:
		c.window.addUnwanted(-1)
		return wire.Append(buf, &wire.CreditWithdrawn{}), nil
	case drained, drainedKeeping:
		if e.Kind == drained {
			c.window.addUnwanted(-1)
		}
		return wire.Append(buf, &wire.Drained{Ready: e.Count}), nil
	case queue.SubscriptionsFull:
		c.fail(&wire.Error{Code: wire.TooManySubs, Detail: fmt.Sprintf("The limit is %d", queue.RaisedSubscriptionsMax)})
		return buf, nil
	case queue.Excluded:
		c.fail(&wire.Error{Code: wire.InExclusiveUse})
		return buf, nil
	case queue.Ended:
		if e.Reason == queue.Closed {
			c.fail(&wire.Error{Code: wire.QueueDeleted, Detail: engine.UnusedDetail})
			return buf, nil
		}
		c.fail(&wire.Error{Code: wire.Unsubscribed, Detail: "Its id was " + quote(c.engine.Subscription())})
		return buf, nil
	case queue.TimedOut:
		return c.timeOut(buf, &e), nil
	case queue.Assigned:
	default: // such as the event of PolicyChanged
		if c.opened {
			buf = c.appendPolicy(buf)
		}
		return buf, nil
	}
	if !c.beginDelivery(&e) { // first, because the settle may arrive while the body is being written
		c.dropped.Add(1)
		return buf, nil
	}
	d, m := delivery{session: c.session, queue: c.queue, stream: stream, asStored: c.decompresses}, engine.MessageOf(e)
	if needsRedeliveryMark(&e) && c.withdraws {
		buf = wire.Append(buf, &wire.Redelivery{Offset: e.Offset})
	}
	buf, err := d.append(ctx, c.appendPolicy(buf), &m)
	c.window.sent += d.sent
	if d.gone { // it has timed out just now
		c.dropped.Add(1)
	}
	if d.later {
		c.mu.Lock()
		c.unsent++
		c.mu.Unlock()
		c.later = append(c.later, e)
	}
	return buf, err
}

// chargeAhead returns how long a delivery must wait. On a stream that takes far more than it settles, a delivery costs
// as much as a peek.
func (c *consumer) chargeAhead(e *queue.Effect) time.Duration {
	if e.Kind != queue.Assigned {
		return 0
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.debt.takeFree() {
		return 0
	}
	return c.session.throttle.charge(costOf([]queue.Message{{Length: e.Length, Large: e.Large}}))
}
