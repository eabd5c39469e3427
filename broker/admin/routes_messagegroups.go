package admin

import (
	"context"

	"weida/broker/admin/httpapi"
	"weida/broker/api/status"
	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/wire"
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
	return askQueue(s, c, listMessageGroups.with(s.ops, status.MessageGroupsQuery{
		BacklogQuery: asker, Limit: int(limit), Oldest: order == "oldest", Name: []byte(c.Query["group"]),
	}))
}

var listMessageGroups = declareOnLeader(leaderCall[status.MessageGroupsQuery, status.MessageGroupList]{
	name: "messageGroups",
	serve: func(l ledQueue, _ context.Context, query status.MessageGroupsQuery) (status.MessageGroupList, *wire.Error) {
		return l.node.messageGroupsOf(l.Queue, &query), nil
	},
})

// messageGroupsOf lists the message groups of a queue that this node leads.
func (o *Operations) messageGroupsOf(q *engine.Queue, query *status.MessageGroupsQuery) status.MessageGroupList {
	groups, total := q.MessageGroups(queue.GroupSelection{
		Limit: min(max(query.Limit, 1), status.MessageGroupsMax), Oldest: query.Oldest, Hash: engine.GroupHash(query.Name),
	})
	list := status.MessageGroupList{Items: make([]status.MessageGroup, len(groups)), Total: total}
	names := o.identityNames()
	for i := range groups {
		g, unsettled := &groups[i], uint64(len(groups[i].Held))
		list.Items[i] = status.MessageGroup{
			Name: g.Name, Waiting: g.Messages - unsettled, Blocked: g.Blocked, Unsettled: unsettled, Offset: g.Oldest.Offset,
			OldestAgeSeconds: g.Age.Seconds(), DelaySeconds: g.DueIn.Seconds(), LastError: g.Oldest.Error,
			Attempts: g.Oldest.Attempt,
		}
		if unsettled == 0 {
			continue
		}
		holder := holding{g.Longest, 0}
		for _, h := range g.Held {
			if h.Subscription == g.Longest.Subscription {
				holder.messages++
			}
		}
		h := holder.describe(names)
		if !query.Sees(g.Longest.Identity) {
			h.Subscription, h.Client, h.From, h.Connection, h.Tag = "", "", "", "", ""
		}
		list.Items[i].Holder = &h
	}
	return list
}
