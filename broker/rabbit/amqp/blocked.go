package amqp

import (
	"sync"
	"time"

	"weida/broker/wire/amqp/frame"
)

// blockedAfter is how long a connection's messages wait before its client is told.
const blockedAfter = time.Second

// blockedNotice joins the waits of a connection that overlap, so that connection.unblocked follows the last of them.
type blockedNotice struct {
	mu    sync.Mutex
	waits int         // guarded by mu
	timer *time.Timer // guarded by mu; of the present waits
	sent  bool        // guarded by mu; the client has got connection.blocked for them
	ever  bool        // guarded by mu; it has got that for any wait
}

// announceBlocked begins a wait. The caller must call end once, from any goroutine.
func (c *connection) announceBlocked(reason string) (end func()) {
	if !c.peer.takesBlocked {
		return func() {}
	}
	n := &c.blocked
	n.mu.Lock()
	defer n.mu.Unlock()
	n.waits++
	if n.waits == 1 {
		n.timer = time.AfterFunc(blockedAfter, func() { c.sendBlocked(reason) })
	}
	return c.endBlocked
}

func (c *connection) sendBlocked(reason string) {
	n := &c.blocked
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.waits > 0 && !n.sent {
		n.sent = true
		n.ever = true
		c.send(&frame.ConnectionBlocked{Reason: reason})
	}
}

func (c *connection) endBlocked() {
	n := &c.blocked
	n.mu.Lock()
	defer n.mu.Unlock()
	n.waits--
	if n.waits > 0 {
		return
	}
	n.timer.Stop()
	if n.sent {
		n.sent = false
		c.send(&frame.ConnectionUnblocked{})
	}
}

func (n *blockedNotice) everSent() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.ever
}
