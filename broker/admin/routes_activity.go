package admin

import (
	"context"
	"slices"
	"time"

	"weida/broker/admin/activity"
	"weida/broker/admin/httpapi"
	"weida/broker/api/status"
	"weida/broker/cluster/dormant"
	"weida/broker/control"
	"weida/broker/control/feature"
	"weida/broker/nodecall"
	"weida/broker/queue"
	"weida/internal/host/wait"
)

func (s *overviewRoutes) activityRoutes() []httpapi.Route {
	return []httpapi.Route{
		httpapi.JSON(s.activity, httpapi.Route{
			Method: "GET", Path: "/v1/activity", Needs: httpapi.AnyKey,
			Summary: "the load of the queues that the caller may see, for up to an hour",
		}),
		httpapi.JSON(s.queueActivity, httpapi.Route{
			Method: "GET", Path: "/v1/queues/{name}/activity", Needs: httpapi.QueueUser,
			Summary: "the load of a queue, for up to an hour",
		}),
	}
}

func (s *overviewRoutes) activity(c *httpapi.Call) (status.Activity, error) {
	who, err := c.Principal()
	if err != nil {
		return status.Activity{}, err
	}
	q := status.ActivityQuery{All: who.SeesStatus()}
	if !q.All {
		for _, queue := range listedQueues(visible(who, s.node.Registry()).Queues, false) {
			q.Queues = append(q.Queues, queue.Metadata.UID)
		}
	}
	return s.askActivity(c, q), nil
}

func (s *overviewRoutes) queueActivity(c *httpapi.Call) (status.Activity, error) {
	reg := s.node.RegistryOfName(c.Name)
	i, ok := queues.find(&reg, c.Name)
	if !ok {
		return status.Activity{}, queues.notFound(c.Name)
	}
	m := &reg.Queues[i].Metadata
	a := s.askActivity(c, status.ActivityQuery{Queues: []uint64{m.UID}})
	a.Points = slices.DeleteFunc(a.Points, func(p status.ActivityPoint) bool { return p.At < m.CreationTimestamp })
	return a, nil
}

func (s *overviewRoutes) askActivity(c *httpapi.Call, q status.ActivityQuery) status.Activity {
	ctx, cancel := context.WithTimeout(c.Context(), factsTimeout)
	defer cancel()
	return s.ops.askActivity(ctx, q)
}

// commonTime returns the time on which this node and its peers agree.
func (o *Operations) commonTime() time.Time {
	return o.cluster.Clocks.Own().Add(-o.cluster.Clocks.Offset())
}

// recordActivity samples the queues that this node leads, until ctx ends. It wakes none of them.
func (o *Operations) recordActivity(ctx context.Context) {
	for at := o.commonTime(); ; at = o.commonTime().Round(activity.Step) {
		open := o.cluster.Queues.Led()
		led := make(map[uint64]activity.Counts, len(open))
		parts := o.c.Closer.Parts()
		for _, q := range open {
			if _, closed := parts.Find(uint64(q.ID())); closed == nil {
				led[uint64(q.ID())] = activityCounts(q.Counts())
			}
		}
		closed := o.withClosedMembers(dormantActivity(parts, o.c.Closer.SharedLinks()))
		o.activity.Record(at, o.servingQueues(), led, closed, o.c.Latency.Histograms())
		next := at.Round(activity.Step).Add(activity.Step)
		if !wait.Sleep(ctx, min(next.Sub(o.commonTime()), 2*activity.Step)) {
			return
		}
	}
}

// servingQueues counts the queues that should have a leader.
func (o *Operations) servingQueues() (count uint64) {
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

func dormantActivity(parts dormant.Parts, links dormant.Links) activity.Dormant {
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

var readActivity = nodecall.Declare(&calls, "activity",
	func(o *Operations, _ context.Context, q status.ActivityQuery) ([]status.ActivityPoint, error) {
		return o.activity.Points(q), nil
	})

// askActivity asks every member for the recent load of some queues, and adds that up.
func (o *Operations) askActivity(ctx context.Context, q status.ActivityQuery) status.Activity {
	byNode := make(map[string][]status.ActivityPoint)
	members := o.Nodes()
	answers := nodecall.AskAll(members, func(n *control.Node) []status.ActivityPoint {
		points, _ := readActivity.On(ctx, o.members, n.Number(), q) // the result names a node without points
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
