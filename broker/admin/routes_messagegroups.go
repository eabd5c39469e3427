package admin

import (
	"context"

	"weida/broker/admin/httpapi"
	"weida/broker/api/status"
)

// messageGroupsDefault is how many groups a request without a limit gets.
const messageGroupsDefault = 20

func (s *queueRoutes) messageGroupsRoute() httpapi.Route {
	return httpapi.JSON(s.messageGroups, httpapi.Route{
		Method: "GET", Path: "/v1/queues/{name}/message-groups", Needs: httpapi.QueueConsumer,
		Summary: "list a queue's deepest or oldest message groups; only admin on it shows other clients as holders",
		Params: []httpapi.Param{
			{Name: "order", Doc: "deepest, the default, or oldest"},
			{Name: "limit", Doc: "how many groups to list; 20 by default, at most 1000"},
			{Name: "group", Doc: "the name of the only group to list"},
		},
	})
}

func (s *queueRoutes) messageGroups(c *httpapi.Call) (list status.MessageGroupList, err error) {
	order := c.Query["order"]
	if c.Given("order") && order != "deepest" && order != "oldest" {
		return list, httpapi.Bad("parameter order is deepest or oldest, not %q", status.Clip(order))
	}
	limit, err := c.Number("limit", messageGroupsDefault, 1, status.MessageGroupsMax)
	if err != nil {
		return list, err
	}
	asker, err := holdersQuery(c)
	if err != nil {
		return list, err
	}
	return askQueue(s, c, func(ctx context.Context, uid uint64) (status.MessageGroupList, error) {
		return s.node.MessageGroups(ctx, uid, status.MessageGroupsQuery{
			BacklogQuery: asker, Limit: int(limit), Oldest: order == "oldest", Name: []byte(c.Query["group"]),
		})
	})
}
