package main

import (
	"fmt"
	"slices"

	"weida/broker/cluster/dormant"
	"weida/raftstore"
)

// closes checks a replica that is about to close.
func (k *checker) closes(r *replica, s *dormant.Summary) {
	switch r.role {
	case raftstore.LeaderRole:
		k.stats.rule(leaderClosed)
	case raftstore.Owner:
		k.stats.rule(ownerClosed)
	default:
		k.stats.rule(followerClosed)
	}
	if s.Due != 0 {
		k.stats.rule(closedWithDeadline)
	}
	if slices.ContainsFunc(k.nodes, func(n *node) bool { return !n.up && s.HasMember(uint64(n.id)) }) {
		k.stats.rule(closedWithNodeDown)
	}
	if !r.leads() {
		return
	}
	if slices.ContainsFunc(r.streams, servesClient) {
		k.fail("D1 %v closes under the stream of a client", r)
	}
	for _, n := range k.nodes {
		reached := r.n.peers[n.id] && r.n.peerIncarnations[n.id] == n.incarnation
		if end, known := n.logEnd(r.id); known && reached && s.HasMember(uint64(n.id)) && end < r.marks.Written {
			k.fail("D3 %v closes at entry %d, and the log of %v ends at %d", r, r.marks.Written, n, end)
		}
	}
}

func servesClient(s stream) bool {
	switch s := s.(type) {
	case *producerStream:
		return !s.ended
	case *consumerStream:
		return !s.ended
	}
	return false
}

// logEnd returns the last entry of the node's replica of a queue, if that is open or closed.
func (n *node) logEnd(g raftstore.GroupID) (_ raftstore.Index, known bool) {
	if r := n.replicas[g]; r != nil {
		return r.queue.Group().Status().Marks.Written, true
	}
	if closed := n.closer.closed[uint64(g)]; n.up && closed != nil {
		return writtenOf(closed.Summary), true
	}
	return 0, false
}

// watchClosed checks each second that no queue has work for a dormant replica. It uses the checker's own state of the
// queue and the true time. A replica that is behind knows another state, and is left out.
func (k *checker) watchClosed() {
	k.after(second, k.watchClosed)
	for _, g := range k.groups {
		l := k.ledger(g.id)
		deadline, timed := l.state.NextDeadline()
		wall, _ := l.state.Wall()
		tick := tickID{l.state.Time(), wall}
		due := l.ticks[tick].at + micros(deadline-min(deadline, tick.time))*millisecond
		for _, n := range k.nodes {
			closed := n.closer.dormant(uint64(g.id))
			switch {
			case !n.up || n.paused() || closed == nil || writtenOf(closed.Summary) != l.highest:
			case l.state.Counts().Dead > 0:
				k.fail("D2 %v g%d is closed, and the queue has dead letters", n, g.id)
			case timed && k.now > due:
				k.fail("D2 %v g%d is closed, and the queue had a deadline at %v", n, g.id, due)
			}
		}
	}
}

// unclosed returns why a replica of an unused cluster is not closed with the whole log, or "".
func (c *cluster) unclosed() string {
	for _, g := range c.groups {
		q, l := c.registry.queue(g), c.check.ledger(g.id)
		if !c.registry.converged(g) {
			return fmt.Sprintf("g%d has the status %+v", g.id, q.Status)
		}
		losses, _ := l.state.Losses()
		if losses > l.state.AcknowledgedLosses() || (len(q.Status.Placement) == 1 && l.state.Counts().Present() > 0) {
			continue // it has to stay open
		}
		for _, row := range q.Status.Placement {
			closed := c.node(raftstore.NodeID(row.Number)).closer.dormant(uint64(g.id))
			if closed == nil || writtenOf(closed.Summary) != l.highest {
				return fmt.Sprintf("n%d g%d is not closed at entry %d: %+v", row.Number, g.id, l.highest, l.state.Counts())
			}
		}
	}
	return ""
}
