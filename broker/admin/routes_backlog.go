package admin

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"time"

	"weida/broker/admin/httpapi"
	"weida/broker/api/status"
	"weida/broker/cluster"
	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/rabbit/amqp"
	"weida/broker/wire"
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
	return askQueue(s, c, askBacklog.with(s.ops, query))
}

var askBacklog = declareOnLeader(leaderCall[status.BacklogQuery, status.Backlog]{
	name: "backlog", serve: ledQueue.backlog,
})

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
	o, q := l.node, l.Queue
	live, leads := o.Live(uint64(q.ID()))
	if !leads {
		return status.Backlog{}, cluster.NotLeading()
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
