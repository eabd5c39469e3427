package admin

import (
	"context"

	"weida/broker/admin/httpapi"
	"weida/broker/api/status"
)

func (s *queueRoutes) backlogRoute() httpapi.Route {
	return httpapi.JSON(s.backlog, httpapi.Route{
		Method: "GET", Path: "/v1/queues/{name}/backlog", Needs: httpapi.QueueUser,
		Summary: "say why messages are still in a queue, and who holds them; a client without admin on it gets only itself",
	})
}

// holdersQuery returns which holders of a request's queue the caller may know.
func holdersQuery(c *httpapi.Call) (status.BacklogQuery, error) {
	who, err := c.Principal()
	return status.BacklogQuery{SeesAll: who.SeesConsumersOf(c.Name), Owner: who.Owner}, err
}

func (s *queueRoutes) backlog(c *httpapi.Call) (status.Backlog, error) {
	query, err := holdersQuery(c)
	if err != nil {
		return status.Backlog{}, err
	}
	return askQueue(s, c, func(ctx context.Context, uid uint64) (status.Backlog, error) {
		return s.node.Backlog(ctx, uid, query)
	})
}
