package admin

import (
	"context"
	"slices"

	"weida/broker/admin/httpapi"
	"weida/broker/api/status"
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
		for _, queue := range withoutDelayQueues(visible(who, s.node.Registry()).Queues) {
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
	return s.node.Activity(ctx, q)
}
