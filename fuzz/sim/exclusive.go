package main

import (
	"context"

	"weida/broker/control"
	"weida/broker/wire/routing"
	"weida/raftstore"
)

// This file has the exclusive queue of a fan-out run, and the methods of a mover's port that concern such queues.

// subscribe binds an exclusive queue to the dead-letter exchange. It has no consumer, so a small one is soon full.
// It is in no list of groups, because it may end at any time.
func (c *cluster) subscribe() {
	n := pick(c.loop, c.nodes)
	spec := control.QueueSpec{
		Durability: control.Written, Limits: control.QueueLimits{Messages: pick(c.loop, []uint64{0, 1, 2})},
		Lifetime: control.Lifetime{Exclusive: control.Exclusive{Node: n.String(), Incarnation: n.incarnation, Connection: 1}},
	}
	q := c.registry.mutate(control.Mutation{Verb: control.Create, Name: "subscriber", Queue: &spec})
	c.subscriber = &subscriber{group{id: raftstore.GroupID(q.Metadata.UID)}, n, n.incarnation}
	c.check.ledger(c.subscriber.id).replicas = 1
	c.bindForDeadLetters(q.Metadata.Name, false)
}

// subscriber is an exclusive queue, and the process that has its connection.
type subscriber struct {
	group
	n           *node
	incarnation uint64
}

// unsubscribe ends the exclusive queue, if it exists.
func (c *cluster) unsubscribe() {
	if s := c.subscriber; s != nil && !c.check.ledger(s.id).deleted {
		c.registry.mutate(control.ExpireQueue(new(c.registry.queue(&s.group)), 1))
	}
}

// mayMiss reports whether a queue may lack a dead letter, because it is exclusive and its connection ends.
func (c *cluster) mayMiss(g raftstore.GroupID) bool {
	s := c.subscriber
	return s != nil && s.id == g && (c.check.ledger(g).deleted || s.n.incarnation != s.incarnation)
}

// reachedSubscriber checks a dead letter that leaves its queue. The exclusive queue has no gap while it lasts.
func (m *model) reachedSubscriber(t *tracked) {
	switch s := m.k.subscriber; {
	case s == nil || m.k.boundTo(m.g) == nil:
	case m.k.hasCopy(s.id, t):
		m.count(subscriberCopy)
	case !m.k.mayMiss(s.id):
		m.k.fail("W10 g%d: %v leaves, and the exclusive g%d goes on without a copy", m.g, t.m, s.id)
	}
}

// repliesMax is how many replies may wait in the reply queue of a node before its requesters are full.
const repliesMax = 4

// Skip implements mover.Port. It asks the control leader to end the queue, as the close of its connection does.
// That is certain once this node's registry shows it.
func (m *movePort) Skip(uid uint64) (noted bool) {
	n := m.r.n
	q, found := n.controller.state.QueueOf(uid)
	if !found || q.Metadata.DeletionTimestamp != 0 || n.o.bug == "silentSkip" {
		return true
	}
	if !q.Spec.IsExclusive() {
		n.fail("W10 %v skips g%d, which is not exclusive", m.r, uid)
	}
	n.schedule(n.between(100, 5*millisecond), func() {
		if n.registry.reaches(n) {
			n.stats.rule(subscriberSkipped)
			n.unsubscribe()
		}
	})
	return false
}

// RequesterIsFull implements mover.Port. A node that does not answer has no full requester.
func (m *movePort) RequesterIsFull(_ context.Context, requester control.Exclusive) bool {
	for _, n := range m.r.n.nodes {
		if n.String() != requester.Node || !n.net.connected(m.r.n, n) {
			continue
		}
		for _, r := range n.replicas {
			if routing.IsReplyQueue(r.queue.Name()) && r.queue.Counts().Present() >= repliesMax {
				return true
			}
		}
	}
	return false
}
