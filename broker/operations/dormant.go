package operations

import (
	"context"
	"time"

	"weida/broker/api/status"
	"weida/broker/cluster/dormant"
	"weida/broker/control"
	"weida/internal/lists"
)

// This file answers for dormant replicas from their summaries, so that monitoring opens none.

// dormantGroup is groupOf for a dormant replica.
func (o *Node) dormantGroup(s *dormant.Summary) status.Group {
	g := s.Group
	g.Dormant = true
	if live, leads := o.dormantLive(s); leads {
		g.Live = &live
	}
	return g
}

// dormantLive is Live for a dormant replica. s may be nil.
func (o *Node) dormantLive(s *dormant.Summary) (_ status.Live, leads bool) {
	if s == nil || !s.Leads() || !o.reachesMajority(s.Group.Replication) {
		return status.Live{}, false
	}
	live := *s.Group.Live
	live.Leader = o.c.Name
	live.Refused = 0 // it counts from the start
	if live.OldestAgeSeconds > 0 {
		live.OldestAgeSeconds += max(o.cluster.Clocks.Own().Sub(time.UnixMilli(s.At)), 0).Seconds()
		live.OldestReadyAgeSeconds = live.OldestAgeSeconds // a dormant queue has only ready messages
	}
	setNotices(&live, s.Group.Queue, o.defaultsNotices(s.Group.Queue))
	return live, true
}

// reachesMajority reports whether this node has links to a majority of a dormant group. An open leader would step down
// otherwise. r is nil for a queue with one replica.
func (o *Node) reachesMajority(r *status.Replication) bool {
	if r == nil {
		return true
	}
	reached := func(m status.Replica) bool { return m.Replica == r.Self || o.vouches(m.Node) }
	return 2*lists.Count(r.CurrentMembers, reached) > len(r.CurrentMembers)
}

// dormantCounts is polledCounts for a dormant replica. s may be nil.
func dormantCounts(s *dormant.Summary, k *control.Queue, reached []uint64) (_ status.QueueCounts, leads bool) {
	if s == nil || !s.Leads() || !hasMajority(k.Status.Placement, reached) {
		return status.QueueCounts{}, false
	}
	l := s.Group.Live
	counts := status.QueueCounts{
		UID: s.Group.ID, Term: l.Term, Ready: l.Ready, Delayed: l.Delayed, Dead: l.Dead, In: l.In, Accepted: l.Accepted,
		Failed: l.Released + l.Rejected + l.TimedOut,
	}
	counts.Earlier = new(counts) // all its rates are 0
	counts.WindowMS = summaryPoll.Milliseconds()
	return counts, true
}

// wakeWait limits the wait for the leader of a dormant queue. It ends before a caller asks the next node.
const wakeWait = readTimeout * 2 / 3

// wake opens a dormant replica, so that a request need not be repeated until the queue has a leader.
func (o *Node) wake(ctx context.Context, uid uint64) {
	ctx, cancel := context.WithTimeout(ctx, wakeWait)
	defer cancel()
	o.cluster.Wake(ctx, uid)
}
