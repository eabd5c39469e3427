package main

import (
	"weida/broker/queue/engine"
	"weida/raftstore"
)

// clientTimeout is how long a client waits for an answer while the faults last. Afterwards it waits for ever, so that
// a reconnect cannot hide an answer that the engine never sends.
const clientTimeout = 4 * second

// conn is an ordered connection between a client and one incarnation of a node.
type conn struct {
	n           *node
	incarnation uint64
	sent        micros // when the client's last frame arrives
	answered    micros // when the node's last frame arrives
	heard       micros // when the client last got a frame, or began to wait for one
	closed      bool   // by the client, which ignores further frames
}

func dial(n *node) *conn { return &conn{n: n, incarnation: n.incarnation, heard: n.now} }

func (c *conn) broken() bool { return !c.n.up || c.n.incarnation != c.incarnation }

// reachableFrom reports whether a client on a node reaches the other end. Its packets take the nodes' network.
func (c *conn) reachableFrom(from *node) bool {
	return !c.broken() && (from == c.n || from.net.passes(from, c.n) && from.net.passes(c.n, from))
}

// givenUp reports whether the client leaves the connection: because it broke, timed out, or for no reason.
func (c *conn) givenUp(waiting bool) bool {
	if !waiting {
		c.heard = c.n.now
	}
	return c.broken() || !c.n.calm && (c.n.now-c.heard > clientTimeout || c.n.chance(150))
}

func (c *conn) toNode(fn func()) {
	if n := c.n; !c.broken() {
		c.sent = max(c.sent, n.now+n.between(50, 500))
		n.schedule(c.sent-n.now, func() {
			fn()
			n.wake()
		})
	}
}

func (c *conn) toClient(fn func()) {
	n := c.n
	c.answered = max(c.answered, n.now+n.between(50, 500))
	n.after(c.answered-n.now, func() {
		if !c.closed && !c.broken() {
			c.heard = n.now
			fn()
		}
	})
}

// serving returns the node's replica of a queue and its leader term, if it serves the queue. Otherwise term is nil.
func (c *conn) serving(g *group) (r *replica, term *engine.LeaderTerm) {
	c.n.closer.ask(uint64(g.id), openedByClient)
	c.n.requestMember(g.id)
	if r = c.n.replicas[g.id]; r == nil || !r.queue.Ready() || c.n.stopping {
		return r, nil
	}
	r.queue.MarkUsed()
	l := r.queue.Leadership()
	if l.Leader.Node == 0 {
		c.n.host.Expedite(r.first.id)
		c.n.wake()
	}
	return r, l.Local
}

// redirect returns the node that a client tries after r has ended its stream. r may be nil.
func (c *conn) redirect(r *replica) raftstore.NodeID {
	if p := c.n.poolOf(); p != nil {
		r = p.own
	}
	if r == nil || r.queue.Leadership().Leader.Node == 0 || c.n.chance(8) {
		return c.n.anyNode()
	}
	return r.queue.Leadership().Leader.Node
}

// lag delays the end of a stream, as a goroutine does that is slow to notice that its leader term is over.
type lag struct{ until micros }

// passed starts the delay at its first call, and reports whether it is over.
func (l *lag) passed(n *node) bool {
	if l.until == 0 {
		d := n.between(1, millisecond)
		if n.chance(5) {
			d = n.between(millisecond, second)
		}
		l.until = n.now + d
		n.schedule(d, n.wake)
	}
	return n.now >= l.until
}
