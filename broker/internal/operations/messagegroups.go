package operations

import (
	"context"

	"weida/broker/engine"
	"weida/broker/queue"
	"weida/broker/wire"
	"weida/internal/admin/status"
	"weida/internal/cluster/feature"
)

var listMessageGroups = declareOnLeader(leaderCall[status.MessageGroupsQuery, status.MessageGroupList]{
	name: "messageGroups", version: feature.MessageGroups, what: "Listing message groups",
	serve: func(l ledQueue, _ context.Context, query status.MessageGroupsQuery) (status.MessageGroupList, *wire.Error) {
		return l.node.messageGroupsOf(l.q, &query), nil
	},
})

// MessageGroups implements httpapi.Operations.
func (o *Node) MessageGroups(ctx context.Context, uid uint64, query status.MessageGroupsQuery) (
	status.MessageGroupList, error,
) {
	if !o.cluster.AwaitVersion(ctx, feature.MessageGroups) { // no queue has groups yet
		return status.MessageGroupList{Items: []status.MessageGroup{}}, nil
	}
	return listMessageGroups.onLeader(ctx, o, uid, query)
}

// messageGroupsOf lists the message groups of a queue that this node leads.
func (o *Node) messageGroupsOf(q *engine.Queue, query *status.MessageGroupsQuery) status.MessageGroupList {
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
			h.Subscription, h.Client, h.From = "", "", ""
		}
		list.Items[i].Holder = &h
	}
	return list
}
