package operations

import (
	"context"
	"slices"
	"time"

	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/control/feature"
	"weida/broker/operations/activity"
	"weida/broker/operations/dormantparts"
	"weida/broker/queue"
	"weida/internal/host/wait"
)

// commonTime returns the time on which this node and its peers agree.
func (o *Node) commonTime() time.Time { return o.cluster.Clocks.Own().Add(-o.cluster.Clocks.Offset()) }

// recordActivity samples the queues that this node leads, until ctx ends. It wakes none of them.
func (o *Node) recordActivity(ctx context.Context) {
	for at := o.commonTime(); ; at = o.commonTime().Round(activity.Step) {
		open, led := o.cluster.Queues.Led(), make(map[uint64]activity.Counts)
		parts := o.dormantParts()
		for _, q := range open {
			if _, closed := parts.Find(uint64(q.ID())); closed == nil {
				led[uint64(q.ID())] = activityCounts(q.Counts())
			}
		}
		o.activity.Record(at, o.servingQueues(), led, dormantActivity(parts, o.sharedLinks()), o.c.Latency.Histograms())
		next := at.Round(activity.Step).Add(activity.Step)
		if !wait.Sleep(ctx, min(next.Sub(o.commonTime()), 2*activity.Step)) {
			return
		}
	}
}

// servingQueues counts the queues that should have a leader.
func (o *Node) servingQueues() (count uint64) {
	o.ReadState(func(s *control.State) {
		s.QueuesWhere(func(q *control.Queue) bool {
			if q.Status.Phase == control.Ready || q.Status.Phase == control.Degraded {
				count++
			}
			return false // no copy is needed
		})
	})
	return count
}

func dormantActivity(parts dormantparts.Parts, links dormantparts.Links) activity.Dormant {
	queues, depth := parts.Totals(links)
	return activity.Dormant{Queues: queues, Depth: depth, Find: func(uid uint64) (activity.Counts, bool) {
		part, r := parts.Find(uid)
		if r == nil || !links.Answers(part.Members, r) {
			return activity.Counts{}, false
		}
		return activity.Counts{In: r.Live.In, Depth: r.Live.Present()}, true
	}}
}

func activityCounts(k queue.Counts) activity.Counts {
	settled := k.Accepted + k.Rejected + k.Released + k.DeadLettered + k.Dead
	return activity.Counts{In: k.In, Depth: k.Present(), Unsettled: k.Unsettled, Settled: settled}
}

var readActivity = nodeFunc("activity",
	func(o *Node, _ context.Context, q status.ActivityQuery) ([]status.ActivityPoint, error) {
		return o.activity.Points(q), nil
	})

// Activity implements admin.Node.
func (o *Node) Activity(ctx context.Context, q status.ActivityQuery) status.Activity {
	byNode := make(map[string][]status.ActivityPoint)
	members := o.Nodes()
	answers := askAll(members, func(n *control.Node) []status.ActivityPoint {
		points, _ := readActivity.on(ctx, o, n.Number(), q) // the result names a node without points
		return points
	})
	for i, points := range answers {
		byNode[members[i].Metadata.Name] = points
	}
	a := activity.Merge(byNode, o.commonTime())
	var version uint32
	o.ReadState(func(s *control.State) { version = s.ClusterVersion() })
	if version >= feature.CountedQueues { // a sum that lacks a queue would be too low
		a.Points = slices.DeleteFunc(a.Points, func(p status.ActivityPoint) bool { return p.Counted < p.Serving })
	}
	return a
}
