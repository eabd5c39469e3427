package amqp

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/rabbit/declare"
	"weida/internal/host/wait"
)

// While the node holds a connection, it does not read the client's acks and declares. This file renews the deadlines
// that depend on them: the ack timeouts of open deliveries, and the expiries of the queues that the client has used. It
// does so until they have also passed on a clock that stops during holds. A renewal gives the full time again, so a
// deadline may come late by up to its length. Heartbeats need nothing, because only the time in a read counts.

// The bounds of the pause between two looks at the deadlines of a connection.
const holdLookMin, holdLookMax = 5 * time.Millisecond, 250 * time.Millisecond

// holdState is what a connection knows of its holds. The zero value has had none.
type holdState struct {
	mu     sync.Mutex
	since  time.Time     // guarded by mu; the start of the current hold, or zero
	total  time.Duration // guarded by mu; the length of all earlier holds
	ever   bool          // guarded by mu; the connection has had a hold
	recent bool          // guarded by mu; a hold has begun since the last look
	quiet  bool          // guarded by mu; the last look found no hold
	wake   chan struct{} // guarded by mu; nil unless renewDeadlines runs

	expiries map[string]*deadline // guarded by mu; by the full name of the queue, until a look takes them
	pruneAt  int                  // guarded by mu; the length of expiries at which those that have passed are removed
}

// deadline is an ack timeout or the expiry of a queue.
type deadline struct {
	length   time.Duration
	own      time.Time // on the clock that stops during holds
	due      time.Time // the earliest time at which the queue acts; a renewal changes it
	renewing atomic.Bool
}

// hold says that the node stops reading the connection because of a limit, until release is called. That time counts
// toward no ack timeout, heartbeat or expiry of a queue. The caller holds turn.
func (c *connection) hold() (release func()) {
	h := &c.holds
	h.mu.Lock()
	defer h.mu.Unlock()
	h.since, h.recent, h.ever = time.Now(), true, true
	if h.wake == nil {
		h.wake = make(chan struct{}, 1)
		go c.renewDeadlines(h.wake)
	} else if h.quiet {
		wait.Notify(h.wake)
	}
	return h.release
}

func (h *holdState) everHeld() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.ever
}

func (h *holdState) release() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.total += time.Since(h.since)
	h.since = time.Time{}
}

// clockLocked reads the clock that stops during holds.
func (h *holdState) clockLocked() time.Time {
	if h.since.IsZero() {
		return time.Now().Add(-h.total)
	}
	return h.since.Add(-h.total)
}

// noteUse records that the client renews a queue, if that has an expiry.
func (h *holdState) noteUse(queue string, spec *control.QueueSpec) {
	length := time.Duration(spec.Lifetime.Expires)
	if length == 0 {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	now := time.Now()
	if h.expiries == nil {
		h.expiries = make(map[string]*deadline)
	}
	if len(h.expiries) >= h.pruneAt {
		maps.DeleteFunc(h.expiries, func(_ string, d *deadline) bool { return d.due.Before(now) })
		h.pruneAt = 2*len(h.expiries) + 1
	}
	h.expiries[queue] = &deadline{length: length, own: h.clockLocked().Add(length), due: now.Add(length)}
}

// look returns the time on the clock that stops, and whether there was a hold since the last look. If so, it moves the
// recorded expiries into a map.
func (h *holdState) look(into map[string]*deadline) (clock time.Time, held bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	held = h.recent || !h.since.IsZero()
	h.recent, h.quiet = false, !held
	if held {
		maps.Copy(into, h.expiries)
		clear(h.expiries)
	}
	return h.clockLocked(), held
}

// stopRenewing reports whether renewDeadlines may end, because no hold has begun since its last look.
func (h *holdState) stopRenewing() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.recent {
		h.wake = nil
	}
	return !h.recent
}

// renewDeadlines runs until the connection ends, or until the deadlines that a hold has affected are over.
func (c *connection) renewDeadlines(wake <-chan struct{}) {
	expiries := make(map[string]*deadline)
	var acks map[*client.Delivery]*deadline
	var covered time.Time // all deliveries before it are in acks; zero if that is not known
	for {
		now := time.Now()
		clock, held := c.holds.look(expiries)
		open, shortest := c.timedDeliveries()
		earlier := acks
		acks = make(map[*client.Delivery]*deadline)
		for delivery, timeout := range open {
			d := earlier[delivery]
			if d == nil && !held {
				continue
			}
			if d == nil {
				d = &deadline{length: timeout, own: clock.Add(timeout), due: covered.Add(timeout)}
			}
			acks[delivery] = d
			d.renew(c.ctx, clock, func(ctx context.Context) error { return delivery.Extend(ctx, d.length) })
		}
		maps.DeleteFunc(expiries, func(_ string, d *deadline) bool { return !d.own.After(clock) })
		for queue, d := range expiries {
			shortest = min(shortest, d.length)
			d.renew(c.ctx, clock, func(ctx context.Context) error { return c.server.renewQueue(ctx, queue) })
		}
		covered = time.Time{}
		if held {
			covered = now
		} else if len(acks)+len(expiries) == 0 && c.holds.stopRenewing() {
			return
		}
		select {
		case <-time.After(max(shortest/4, holdLookMin)):
		case <-wake:
		case <-c.ctx.Done():
			return
		}
	}
}

// renew calls ask in the background if half of the deadline's length has passed, unless the client has used it all.
func (d *deadline) renew(ctx context.Context, clock time.Time, ask func(context.Context) error) {
	if d.renewing.Load() || !d.own.After(clock) || time.Until(d.due) > d.length/2 {
		return
	}
	d.renewing.Store(true)
	go func() {
		defer d.renewing.Store(false)
		ctx, cancel := context.WithTimeout(ctx, settleTimeout)
		defer cancel()
		due := time.Now().Add(d.length)
		if ask(ctx) == nil { // after an error, the next look tries again
			d.due = due
		}
	}()
}

// timedDeliveries returns the connection's open deliveries that have an ack timeout, with that timeout. It also returns
// the shortest timeout of its consumers, which is at most four times holdLookMax.
func (c *connection) timedDeliveries() (open map[*client.Delivery]time.Duration, shortest time.Duration) {
	open, shortest = make(map[*client.Delivery]time.Duration), 4*holdLookMax
	for _, ch := range c.openChannels() {
		timeouts := c.server.ackTimeouts(ch.consuming.allSubscriptions())
		if len(timeouts) == 0 {
			continue
		}
		shortest = min(shortest, slices.Min(slices.Collect(maps.Values(timeouts))))
		for _, u := range ch.tags.unsettled() {
			if timeout := timeouts[u.from]; timeout > 0 {
				open[u.delivery] = timeout
			}
		}
	}
	return open, shortest
}

// ackTimeouts returns the ack timeouts of those subscriptions whose queues have one.
func (s *Server) ackTimeouts(list []*subscription) map[*subscription]time.Duration {
	if len(list) == 0 {
		return nil
	}
	timeouts := make(map[*subscription]time.Duration)
	s.o.Declare.Read(func(registry *control.State) {
		for _, sub := range list {
			if q, _ := registry.QueueOf(sub.uid); q.Spec.Delivery.AckTimeout > 0 {
				timeouts[sub] = time.Duration(q.Spec.Delivery.AckTimeout)
			}
		}
	})
	return timeouts
}

// renewQueue makes the queue with a full name count as used now, if it exists.
func (s *Server) renewQueue(ctx context.Context, name string) (err error) {
	if q, exists := s.declarer.ReadQueue(name); exists {
		_, err = s.declarer.Count(ctx, &q, declare.PassiveUse)
	}
	return err
}
