package operations

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"time"

	"weida/broker/api/status"
	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/rabbit/amqp"
	"weida/broker/wire"
)

var backlog = declareOnLeader(leaderCall[status.BacklogQuery, status.Backlog]{
	name: "backlog", serve: ledQueue.backlog,
})

// Backlog implements admin.Node.
func (o *Node) Backlog(ctx context.Context, uid uint64, query status.BacklogQuery) (status.Backlog, error) {
	return backlog.onLeader(ctx, o, uid, query)
}

// holding is the open deliveries of one holder.
type holding struct {
	longest  engine.Held
	messages uint64
}

// holdingsOf returns the holders of a queue, the longest first.
func holdingsOf(q *engine.Queue) []holding {
	type holder struct{ subscription, from string }
	all := make(map[holder]holding)
	for h := range q.Held(0, math.MaxUint64) {
		key := holder{h.Subscription, h.From}
		sum := all[key]
		if sum.messages++; sum.messages == 1 || h.For > sum.longest.For {
			sum.longest = h
		}
		all[key] = sum
	}
	return slices.SortedFunc(maps.Values(all), func(a, b holding) int {
		return cmp.Or(cmp.Compare(b.longest.For, a.longest.For), cmp.Compare(a.longest.Offset, b.longest.Offset))
	})
}

func (x *holding) describe(names identityNames) status.Holder {
	h := &x.longest
	named := amqp.ConsumerOf(h.Owner)
	return status.Holder{
		Subscription: h.Subscription, Client: names.of(h.Identity), From: h.From, State: holderState(h),
		Messages: x.messages, Offset: h.Offset, HeldSeconds: h.For.Seconds(), Connection: named.Connection,
		Tag: named.Tag,
	}
}

func holderState(h *engine.Held) string {
	switch {
	case h.Leased:
		return status.HolderLeased
	case !h.Connected:
		return status.HolderDisconnected
	case h.Stalled:
		return status.HolderStalled
	}
	return status.HolderConnected
}

func (l ledQueue) backlog(_ context.Context, query status.BacklogQuery) (status.Backlog, *wire.Error) {
	o, q := l.node, l.q
	live, leads := o.Live(uint64(q.ID()))
	if !leads {
		return status.Backlog{}, notLeading()
	}
	holdings, policy, now := holdingsOf(q), q.Policy(), q.Time()
	facts := status.BacklogFacts{Holders: len(holdings), SingleActive: policy.SingleActiveConsumer}
	facts.HandsOver, facts.HandOverTrouble = o.cluster.HandsOver(q)
	if len(holdings) > 0 {
		first := &holdings[0].longest
		facts.Longest, facts.NeverReturns = first.For, policy.AckTimeout == 0 && !first.Leased
	}
	q.Read(func(s *queue.State) {
		if retries, due := s.Delays(); s.Counts().Delayed > 0 {
			facts.Retries, facts.FirstDue = retries, time.Duration(due-min(due, now))*time.Millisecond
		}
	})
	b, names := status.Backlog{Reasons: facts.Reasons(&live), Holders: []status.Holder{}}, o.identityNames()
	for i := range holdings {
		if len(b.Holders) == status.HoldersMax || !query.Sees(holdings[i].longest.Identity) {
			b.OtherHolders++
			continue
		}
		b.Holders = append(b.Holders, holdings[i].describe(names))
	}
	return b, nil
}

var listMessageGroups = declareOnLeader(leaderCall[status.MessageGroupsQuery, status.MessageGroupList]{
	name: "messageGroups",
	serve: func(l ledQueue, _ context.Context, query status.MessageGroupsQuery) (status.MessageGroupList, *wire.Error) {
		return l.node.messageGroupsOf(l.q, &query), nil
	},
})

// MessageGroups implements admin.Node.
func (o *Node) MessageGroups(ctx context.Context, uid uint64, query status.MessageGroupsQuery) (
	status.MessageGroupList, error,
) {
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
			h.Subscription, h.Client, h.From, h.Connection, h.Tag = "", "", "", "", ""
		}
		list.Items[i].Holder = &h
	}
	return list
}
