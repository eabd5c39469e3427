package amqp

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"weida/broker/internal/amqp/frame"
	"weida/broker/internal/exchange"
)

// Limits of the memory for published messages, in bytes. A connection that reaches one of the first three is not read
// until there is space.
const (
	// UnansweredBytesMax limits the messages of all connections that wait for their outcome.
	UnansweredBytesMax = 128 << 20
	// ConnectionUnansweredBytesMax limits those of one connection.
	ConnectionUnansweredBytesMax = 16 << 20
	// ArrivingBytesMax limits the unfinished messages of all connections. One connection at a time may exceed it.
	ArrivingBytesMax = 128 << 20
	// ReturnBytesMax limits the large bodies of returns that are not written yet.
	ReturnBytesMax = 128 << 20

	// ownBytes is what a connection may have of unfinished messages, and in a single unanswered one, whatever the others
	// hold.
	ownBytes = 32 << 10
	// blockedAfter is how long a connection waits for memory before its client is told.
	blockedAfter = time.Second
)

// serverPublishing is the state that all publishers of a node share.
type serverPublishing struct {
	unanswered budget
	arriving   arrivals
	returning  atomic.Int64 // see ReturnBytesMax
	refusalLog logPace
}

// connectionPublishing is a connection's state as a publisher.
type connectionPublishing struct {
	routing    exchange.Sender // guarded by turn; see sender
	unanswered budget
	arrived    int64       // guarded by turn; the memory of the unfinished messages on all channels
	overdue    *time.Timer // guarded by turn; runs while the connection may exceed ArrivingBytesMax
}

// signal wakes the goroutines that wait for a change. Its owner's lock guards it. The zero value is ready.
type signal struct{ changed chan struct{} }

func (s *signal) next() <-chan struct{} {
	if s.changed == nil {
		s.changed = make(chan struct{})
	}
	return s.changed
}

func (s *signal) broadcast() {
	if s.changed != nil {
		close(s.changed)
		s.changed = nil
	}
}

// budget counts the bytes of unanswered messages. The zero value is empty.
type budget struct {
	mu    sync.Mutex
	used  int64  // guarded by mu
	freed signal // guarded by mu
}

// take counts n bytes and returns nil, if the limit is not reached yet. Otherwise it returns when to try again.
func (b *budget) take(n, limit int64) <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.used >= limit {
		return b.freed.next()
	}
	b.used += n
	return nil
}

// add counts n bytes whatever the limit.
func (b *budget) add(n int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.used += n
}

// holds reports whether the budget counts exactly n bytes.
func (b *budget) holds(n int64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.used == n
}

// release undoes take. Waiters are woken only once there is space for many messages.
func (b *budget) release(n, limit int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.used -= n; b.used <= limit-limit/16 {
		b.freed.broadcast()
	}
}

// awaitUnanswered waits until the connection and the node have space for one more unanswered message, and counts it.
func (c *connection) awaitUnanswered(ctx context.Context, cost int64) error {
	err := c.awaitMemory(ctx, "the queues have not answered earlier messages", func() <-chan struct{} {
		return c.unanswered.take(cost, ConnectionUnansweredBytesMax)
	})
	if err != nil {
		return err
	}
	err = c.awaitMemory(ctx, "the node holds too many unanswered messages", func() <-chan struct{} {
		again := c.server.unanswered.take(cost, UnansweredBytesMax)
		if again != nil && cost <= ownBytes && c.unanswered.holds(cost) {
			c.server.unanswered.add(cost)
			return nil
		}
		return again
	})
	if err != nil {
		c.unanswered.release(cost, ConnectionUnansweredBytesMax)
	}
	return err
}

func (c *connection) releaseUnanswered(cost int64) {
	c.unanswered.release(cost, ConnectionUnansweredBytesMax)
	c.server.unanswered.release(cost, UnansweredBytesMax)
}

// recheckInterval is how often a connection that waits for memory tries again without being woken.
const recheckInterval = 50 * time.Millisecond

// awaitMemory calls try until it returns nil, and waits for its result in between. If that takes long, the client gets
// connection.blocked with the reason.
func (c *connection) awaitMemory(ctx context.Context, reason string, try func() <-chan struct{}) error {
	again := try()
	if again == nil {
		return nil
	}
	recheck := time.NewTicker(recheckInterval)
	defer recheck.Stop()
	blocked := false
	for began := time.Now(); again != nil && ctx.Err() == nil; {
		if !blocked && c.peer.takesBlocked && time.Since(began) >= blockedAfter {
			blocked = c.send(&frame.ConnectionBlocked{Reason: reason})
		}
		select {
		case <-again:
		case <-recheck.C:
		case <-ctx.Done():
		}
		again = try()
	}
	if blocked {
		c.send(&frame.ConnectionUnblocked{})
	}
	if again != nil {
		return ctx.Err()
	}
	return nil
}

// arrivals counts the memory of unfinished messages. Only finishing a message frees it, so one connection at a time may
// exceed the limit. Slow senders therefore stop no other, and the connections never wait for each other in a circle.
type arrivals struct {
	mu     sync.Mutex
	used   int64       // guarded by mu
	excess *connection // guarded by mu; the connection that may exceed the limit, or nil
	freed  signal      // guarded by mu
}

// take counts n bytes for a connection, or returns when to try again. exceeds says that they are beyond the limit.
func (a *arrivals) take(c *connection, n, limit int64) (again <-chan struct{}, exceeds bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if exceeds = a.used+n > limit; exceeds {
		if a.excess != nil && a.excess != c {
			return a.freed.next(), false
		}
		a.excess = c
	}
	a.used += n
	return nil, exceeds
}

// release undoes take. last says that the connection holds no more. It reports whether that may still exceed the limit.
func (a *arrivals) release(c *connection, n, limit int64, last bool) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.used -= n
	if a.excess == c && (last || a.used <= limit) {
		a.excess = nil
	}
	a.freed.broadcast()
	return a.excess == c
}

// shared returns how much of a connection's unfinished messages counts against the node's limit.
func shared(arrived int64) int64 { return max(arrived-ownBytes, 0) }

// awaitArriving waits until the connection may allocate n more bytes for an unfinished message, and counts them. The
// caller holds turn.
func (c *connection) awaitArriving(ctx context.Context, n int64) error {
	exceeds := false
	if more := shared(c.arrived+n) - shared(c.arrived); more > 0 {
		err := c.awaitMemory(ctx, "the node is receiving too many large messages", func() (again <-chan struct{}) {
			again, exceeds = c.server.arriving.take(c, more, ArrivingBytesMax)
			return again
		})
		if err != nil {
			return err
		}
	}
	c.arrived += n
	if exceeds && c.overdue == nil {
		c.overdue = time.AfterFunc(StallTimeout, func() {
			c.fail(frame.ConnectionError(frame.ResourceError,
				"the client finished no message for %v, while the node was short of memory", StallTimeout))
		})
	}
	return nil
}

// releaseArriving undoes awaitArriving. The caller holds turn.
func (c *connection) releaseArriving(n int64) {
	less := shared(c.arrived) - shared(c.arrived-n)
	if c.arrived -= n; less == 0 {
		return
	}
	exceeds := c.server.arriving.release(c, less, ArrivingBytesMax, shared(c.arrived) == 0)
	switch {
	case exceeds:
		c.overdue.Reset(StallTimeout)
	case c.overdue != nil:
		c.overdue.Stop()
		c.overdue = nil
	}
}
