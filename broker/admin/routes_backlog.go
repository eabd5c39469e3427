package admin

import (
	"weida/broker/internal/httpapi"
	"weida/broker/wire"
	"weida/internal/admin/status"
)

func (s *queueRoutes) backlogRoute() httpapi.Route {
	return httpapi.JSON(s.backlog, httpapi.Route{
		Method: "GET", Path: "/v1/queues/{name}/backlog", Needs: httpapi.QueueUser,
		Summary: "say why messages are still in a queue, and who holds them; a client without admin on it gets only itself",
	})
}

// holdersQuery returns the queue of a request, and which of its holders the caller may know.
func (s *queueRoutes) holdersQuery(c *httpapi.Call) (uid uint64, query status.BacklogQuery, err error) {
	who, err := c.Principal()
	if err != nil {
		return 0, query, err
	}
	uid, err = s.queueUID(c)
	return uid, status.BacklogQuery{SeesAll: who.SeesConsumersOf(c.Name), Owner: who.Owner}, err
}

func (s *queueRoutes) backlog(c *httpapi.Call) (b status.Backlog, err error) {
	uid, query, err := s.holdersQuery(c)
	if err != nil {
		return b, err
	}
	ctx, cancel := s.changes.withTimeout(c)
	defer cancel()
	if b, err = s.node.Backlog(ctx, uid, query); err != nil {
		return b, refusedByQueue(err, wire.Unsafe)
	}
	return b, nil
}
