package admin

import (
	"weida/broker/internal/httpapi"
	"weida/broker/wire"
	"weida/internal/status"
)

func (s *queueRoutes) backlogRoute() httpapi.Route {
	return httpapi.JSON(s.backlog, httpapi.Route{
		Method: "GET", Path: "/v1/queues/{name}/backlog", Needs: httpapi.QueueUser,
		Summary: "say why messages are still in a queue, and who holds them; a client without admin on it gets only itself",
	})
}

func (s *queueRoutes) backlog(c *httpapi.Call) (b status.Backlog, err error) {
	who, err := c.Caller.Principal()
	if err != nil {
		return b, err
	}
	uid, err := s.queueUID(c)
	if err != nil {
		return b, err
	}
	ctx, cancel := s.changes.withTimeout(c)
	defer cancel()
	query := status.BacklogQuery{SeesAll: who.SeesConsumersOf(c.Name), Owner: who.Owner}
	if b, err = s.node.Backlog(ctx, uid, query); err != nil {
		return b, refusedByQueue(err, wire.Unsafe)
	}
	return b, nil
}
