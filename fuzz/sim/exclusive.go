package main

import (
	"context"

	"weida/broker/control"
	"weida/internal/protocol/routing"
	"weida/raftstore"
)

// This file has the methods of a mover's port that concern exclusive queues.

// repliesMax is how many replies may wait in the reply queue of a node before its requesters are full.
const repliesMax = 4

// Skip implements mover.Port. It asks the control leader to end the queue, as the close of its connection does.
// That is certain once this node's registry shows it.
func (m *movePort) Skip(uid uint64) (noted bool) {
	n := m.r.n
	q, found := n.controller.state.QueueOf(uid)
	if !found || q.Metadata.DeletionTimestamp != 0 {
		return true
	}
	if !q.Spec.IsExclusive() {
		n.fail("W10 %v skips g%d, which is not exclusive", m.r, uid)
	}
	n.schedule(n.between(100, 5*millisecond), func() {
		if g := (&group{id: raftstore.GroupID(uid)}); n.registry.reaches(n) && !n.check.ledger(g.id).deleted {
			n.deleteQueue(g)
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
