package amqp

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"weida/broker/session/exchange"
	"weida/internal/host/memory"
)

const (
	// ConnectionUnansweredBytesMax limits the messages of one connection that wait for their outcome. A connection that
	// reaches it, or its share of the node's memory, is not read until there is space.
	ConnectionUnansweredBytesMax = 16 << 20
)

// serverPublishing is the state that all publishers of a node share.
type serverPublishing struct {
	refusalLog, holdLog, overrunLog logPace

	overruns  overruns
	admitting sync.Mutex  // is held from the check of a message's quotas until its charge
	lifted    atomic.Bool // the node stops, so quotas hold no connection; see takeLifted
}

// connectionPublishing is a connection's state as a publisher.
type connectionPublishing struct {
	routing    exchange.Sender // guarded by turn; see sender
	incoming   *memory.Holder  // counts a message from its content header to its outcome
	unfinished atomic.Int64    // changed under turn; the part of incoming that the channels' partial messages have
	unanswered unanswered
	quota      connectionQuota
	stall      stall
	blocked    blockedNotice
	// transactionBytes is the part of unfinished that open transactions have. It is guarded by turn.
	transactionBytes int64
}

// unanswered counts the bytes of a connection's messages that wait for their outcome. The zero value is empty.
type unanswered struct {
	mu    sync.Mutex
	bytes int64         // guarded by mu
	freed chan struct{} // guarded by mu; nil, or closed once there is space for many messages
}

// take counts n bytes and returns nil, if the limit is not reached yet. Otherwise it returns when to try again.
func (u *unanswered) take(n int64) <-chan struct{} {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.bytes < ConnectionUnansweredBytesMax {
		u.bytes += n
		return nil
	}
	if u.freed == nil {
		u.freed = make(chan struct{})
	}
	return u.freed
}

func (u *unanswered) release(n int64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.bytes -= n; u.freed != nil && u.bytes <= ConnectionUnansweredBytesMax-ConnectionUnansweredBytesMax/16 {
		close(u.freed)
		u.freed = nil
	}
}

// recheckInterval is how often a connection at its own limit tries again without being woken.
const recheckInterval = 50 * time.Millisecond

// awaitUnanswered waits until the connection may have one more unanswered message, and counts it. The message has
// waited for the node's memory while it was unfinished.
func (c *connection) awaitUnanswered(ctx context.Context, cost int64) error {
	if again := c.unanswered.take(cost); again != nil {
		defer c.announceBlocked("the queues have not answered earlier messages")()
		for ; again != nil; again = c.unanswered.take(cost) {
			select {
			case <-again:
			case <-time.After(recheckInterval):
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	}
	c.incoming.Add(cost)
	return nil
}

// addUnanswered counts more bytes for a message that is unanswered already. The next message waits for them.
func (c *connection) addUnanswered(bytes int64) {
	c.unanswered.mu.Lock()
	c.unanswered.bytes += bytes
	c.unanswered.mu.Unlock()
	c.incoming.Add(bytes)
}

func (c *connection) releaseUnanswered(cost int64) {
	c.unanswered.release(cost)
	c.incoming.Release(cost)
}

// awaitUnfinished waits until the connection may have n more bytes of unfinished messages, and counts them. The caller
// holds turn.
func (c *connection) awaitUnfinished(ctx context.Context, n int64) error {
	if !c.incoming.TryTake(n) {
		defer c.announceBlocked("the node is at its memory budget")()
		if err := c.incoming.Take(ctx, n, c.unfinished.Load()); err != nil {
			return err
		}
	}
	c.unfinished.Add(n)
	return nil
}

// releaseUnfinished undoes awaitUnfinished. The caller holds turn.
func (c *connection) releaseUnfinished(n int64) {
	c.unfinished.Add(-n)
	c.incoming.Release(n)
}

// sendReturn sends basic.return. A large body stays counted until it is written, so a client that does not read its
// returns cannot publish further large messages.
func (pub *publishing) sendReturn(m content) {
	if size := int64(len(m.body)); size > copiedBodyMax {
		pub.conn.incoming.Add(size)
		m.written = func(error) { pub.conn.incoming.Release(size) }
	}
	if !pub.sendContent(m) && m.written != nil {
		m.written(nil)
	}
}
