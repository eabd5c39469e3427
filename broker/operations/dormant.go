package operations

import (
	"context"

	"weida/broker/api/status"
	"weida/broker/cluster/dormant"
)

// This file answers for dormant replicas from their summaries, so that monitoring opens none.

// dormantGroup is groupOf for a dormant replica.
func (o *Node) dormantGroup(s *dormant.Summary) status.Group {
	g := s.Group
	g.Dormant = true
	g.Live = nil
	if live, answers := o.dormantLive(s); answers {
		g.Live = &live
	}
	return g
}

// dormantLive is Live for a dormant replica. s may be nil.
func (o *Node) dormantLive(s *dormant.Summary) (_ status.Live, answers bool) {
	if s == nil {
		return status.Live{}, false
	}
	r := dormantparts.BriefOf(s)
	if !o.links().Answers(dormantparts.MembersOf(s), &r) {
		return status.Live{}, false
	}
	live := r.LiveAt(o.fixedTime())
	live.Leader = o.c.Name
	setNotices(&live, s.Group.Queue, o.defaultsNotices(s.Group.Queue))
	return live, true
}

// fixedTime returns the time by which the messages of dormant queues age, in milliseconds since 1970.
func (o *Node) fixedTime() int64 {
	now, _ := o.cluster.Clocks.Fixed()
	return now.UnixMilli()
}

// dormantCounts is polledCounts for the counts of a dormant replica.
func dormantCounts(uid uint64, l *status.Live) status.QueueCounts {
	return status.QueueCounts{
		UID: uid, Term: l.Term, Ready: l.Ready, Delayed: l.Delayed, Dead: l.Dead, In: l.In, Accepted: l.Accepted,
		Failed: l.Released + l.Rejected + l.TimedOut, Dormant: true,
	}
}

// wakeWait limits the wait for the leader of a dormant queue. It ends before a caller asks the next node.
const wakeWait = readTimeout * 2 / 3

// wake opens a dormant replica, so that a request need not be repeated until the queue has a leader.
func (o *Node) wake(ctx context.Context, uid uint64) {
	ctx, cancel := context.WithTimeout(ctx, wakeWait)
	defer cancel()
	o.cluster.Wake(ctx, uid)
}
