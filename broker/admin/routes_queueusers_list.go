package admin

import (
	"context"
	"encoding/hex"
	"slices"
	"strings"
	"time"

	"weida/broker/access"
	"weida/broker/api/status"
	"weida/broker/connector/driver"
	"weida/broker/endpoint"
	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/wire"
	"weida/broker/wire/copies"
)

var listSubscriptions = declareOnLeader(leaderCall[status.UsersPage, status.SubscriptionList]{
	name: "subscriptions",
	serve: func(l ledQueue, _ context.Context, p status.UsersPage) (status.SubscriptionList, *wire.Error) {
		return l.node.subscriptionList(pageOf(l.Queue.Subscriptions(), p)), nil
	},
})

// producerPage is a page of a queue's producer ids.
type producerPage struct {
	Producers status.ProducerList `json:"producers"`
	Lows      map[string]uint64   `json:"lows,omitempty"` // of those that are a connector's copies
}

var listProducers = declareOnLeader(leaderCall[status.UsersPage, producerPage]{
	name: "producers",
	serve: func(l ledQueue, _ context.Context, p status.UsersPage) (producerPage, *wire.Error) {
		list := l.node.producerList(pageOf(l.Queue.Producers(l.Term), p))
		return producerPage{list, lowsOf(l.Queue, list.Items)}, nil
	},
})

// Subscriptions implements queueUsers.
func (o *Operations) Subscriptions(ctx context.Context, uid uint64, p status.UsersPage) (
	status.SubscriptionList, error,
) {
	return listSubscriptions.onLeader(ctx, o, uid, p)
}

// Producers implements queueUsers.
func (o *Operations) Producers(ctx context.Context, uid uint64, p status.UsersPage) (status.ProducerList, error) {
	page, err := listProducers.onLeader(ctx, o, uid, p)
	return page.Producers, err
}

// lowsOf returns the lowest remembered sequence of each producer that holds the copies of a connector.
func lowsOf(q *engine.Queue, producers []status.Producer) map[string]uint64 {
	lows := make(map[string]uint64)
	q.Read(func(s *queue.State) {
		for i := range producers {
			if _, ok := copies.ConnectorOf(producers[i].ID); ok {
				lows[producers[i].ID] = s.Low(producers[i].ID)
			}
		}
	})
	return lows
}

// pageOf returns a page of a sorted list, and the name of the next page.
func pageOf(list []engine.Use, page status.UsersPage) (_ []engine.Use, next string) {
	first, _ := findUse(list, string(page.From))
	if list, limit := list[first:], max(page.Limit, 1); len(list) > limit {
		return list[:limit], status.NextPage(list[limit].ID)
	}
	return list[first:], ""
}

func findUse(list []engine.Use, id string) (int, bool) {
	return slices.BinarySearchFunc(list, id, func(u engine.Use, id string) int { return strings.Compare(u.ID, id) })
}

func (o *Operations) subscriptionList(page []engine.Use, next string) status.SubscriptionList {
	names, now := o.identityNames(), time.Now()
	items := make([]status.Subscription, len(page))
	for i, u := range page {
		items[i] = status.Subscription{
			ID: u.ID, Client: names.of(u.Identity), Attached: u.Connected, Active: u.Active,
			LastActivity: lastActivity(u, now), IdleSeconds: u.Idle.Seconds(), Unsettled: u.Unsettled,
		}
	}
	return status.SubscriptionList{Items: items, Next: next}
}

func (o *Operations) producerList(page []engine.Use, next string) status.ProducerList {
	names, now := o.identityNames(), time.Now()
	items := make([]status.Producer, len(page))
	for i, u := range page {
		items[i] = status.Producer{
			ID: u.ID, Client: names.of(u.Identity), Connected: u.Connected,
			LastActivity: lastActivity(u, now), IdleSeconds: u.Idle.Seconds(), NextSeq: u.NextSeq, Messages: u.Messages,
		}
	}
	return status.ProducerList{Items: items, Next: next}
}

func lastActivity(u engine.Use, now time.Time) string {
	if !u.Timed {
		return ""
	}
	return now.Add(-u.Idle).UTC().Format(time.RFC3339)
}

// identityNames maps the identities that queues record to names for people.
type identityNames map[endpoint.Fingerprint]string

func (o *Operations) identityNames() identityNames {
	names := identityNames{
		{}: "", o.cluster.SharedIdentity(): "(connector)", access.LoopbackKey: "(loopback)", access.MoverKey: "(mover)",
		access.ExchangeKey: "(exchange)",
	}
	for _, c := range o.registry.Clients() {
		names[access.OwnerOf(c.Metadata.Name)] = c.Metadata.Name
	}
	return names
}

// of returns an identity's name, or else its fingerprint.
func (n identityNames) of(identity endpoint.Fingerprint) string {
	if name, ok := n[identity]; ok {
		return name
	}
	return identity.String()
}

// ProducerIDs lists the producer ids of a queue, so that a deleted source can remove its own.
func (o *Operations) ProducerIDs(ctx context.Context, uid uint64) (map[string]driver.Progress, error) {
	ids := make(map[string]driver.Progress)
	for page := (status.UsersPage{Limit: status.UsersPageMax}); ; {
		reply, err := listProducers.onLeader(ctx, o, uid, page)
		if err != nil {
			return nil, err
		}
		list := reply.Producers
		for _, p := range list.Items {
			complete := max(reply.Lows[p.ID], 1) - 1
			ids[p.ID] = driver.Progress{Complete: complete, Highest: max(p.NextSeq-1, complete)}
		}
		if list.Next == "" {
			return ids, nil
		}
		if page.From, err = hex.DecodeString(list.Next); err != nil {
			return nil, err
		}
	}
}
