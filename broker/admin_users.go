package broker

import (
	"cmp"
	"context"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"weida/broker/admin"
	"weida/broker/connector/driver"
	"weida/broker/endpoint"
	"weida/broker/engine"
	"weida/broker/internal/access"
	"weida/broker/internal/amqp"
	"weida/broker/queue"
	"weida/broker/wire"
	"weida/internal/admin/status"
	"weida/internal/protocol/copies"
	"weida/internal/protocol/retry"
)

// This file lists and ends the subscriptions and producer ids of a queue that this node leads.

const (
	// endersMax is how many commands of one request are in the queue's log at a time, so that they share flushes.
	endersMax = engine.BatchMax
	// endTimeout bounds a request on the leader, which does not learn when the asking node gives up.
	endTimeout = 25 * time.Second
)

// usersRequest is a request about the users of a queue. One of its pointers is set.
type usersRequest struct {
	UID  uint64            `json:"uid"`
	Kind admin.UserKind    `json:"kind"`
	Page *admin.UsersPage  `json:"page,omitempty"`
	End  *admin.EndRequest `json:"end,omitempty"`
	Loss *lossRequest      `json:"loss,omitempty"` // needs control.MaintenanceVersion
	Hold *holdRequest      `json:"hold,omitempty"` // needs control.MaintenanceVersion

	Count *countRequest `json:"count,omitempty"` // needs control.MaintenanceVersion

	Backlog *status.BacklogQuery       `json:"backlog,omitempty"` // needs feature.Holders
	Groups  *status.MessageGroupsQuery `json:"groups,omitempty"`  // needs feature.MessageGroups
}

// changes reports whether the request may change the queue.
func (r *usersRequest) changes() bool {
	return r.End != nil && !r.End.DryRun || r.Loss != nil && !r.Loss.DryRun
}

// usersReply answers a usersRequest.
type usersReply struct {
	Subscriptions admin.SubscriptionList  `json:"subscriptions,omitzero"`
	Producers     admin.ProducerList      `json:"producers,omitzero"`
	Lows          map[string]uint64       `json:"lows,omitempty"` // of the Producers that are a connector's copies
	Ended         []string                `json:"ended,omitempty"`
	Moved         uint64                  `json:"moved,omitempty"`
	Loss          *admin.DataLoss         `json:"loss,omitempty"`
	Counts        amqp.QueueCounts        `json:"counts,omitzero"`
	Backlog       status.Backlog          `json:"backlog,omitzero"`
	Groups        status.MessageGroupList `json:"groups,omitzero"`
}

// Subscriptions implements admin.QueueUsers.
func (v *adminView) Subscriptions(ctx context.Context, uid uint64, p admin.UsersPage) (admin.SubscriptionList, error) {
	reply, err := v.askLeader(ctx, usersRequest{UID: uid, Kind: admin.Subscriptions, Page: &p})
	return reply.Subscriptions, err
}

// Producers implements admin.QueueUsers.
func (v *adminView) Producers(ctx context.Context, uid uint64, p admin.UsersPage) (admin.ProducerList, error) {
	reply, err := v.askLeader(ctx, usersRequest{UID: uid, Kind: admin.Producers, Page: &p})
	return reply.Producers, err
}

// End implements admin.QueueUsers.
func (v *adminView) End(ctx context.Context, uid uint64, r admin.EndRequest) ([]string, error) {
	reply, err := v.askLeader(ctx, usersRequest{UID: uid, Kind: r.Kind, End: &r})
	return reply.Ended, err
}

// serveUsers answers a request on the queue's leader. Any other node does nothing, and returns wire.NotLeader.
func (v *adminView) serveUsers(ctx context.Context, r usersRequest) (reply usersReply, err *wire.Error) {
	v.cluster.Hasten(r.UID)
	q := v.openQueue(r.UID)
	if q == nil || !q.Ready() {
		return reply, notLeading()
	}
	term := q.Leadership().Local
	if term == nil {
		return reply, notLeading()
	}
	users := ledUsers{q, term, r.Kind}
	switch {
	case r.Count != nil:
		reply.Counts, err = users.count(ctx, r.Count)
	case r.Backlog != nil:
		reply.Backlog, err = v.backlogOf(q, r.Backlog)
	case r.Groups != nil:
		reply.Groups = v.messageGroupsOf(q, r.Groups)
	case r.Loss != nil:
		reply.Loss, err = users.acknowledgeLoss(ctx, r.Loss)
	case r.Hold != nil:
		reply.Moved, err = users.holdMoves(ctx, r.Hold)
	case r.End != nil:
		reply.Ended, err = users.end(ctx, r.End, func(u engine.Use) string { return v.sourceOf(q, r.Kind, u) })
	case r.Page == nil || r.Page.Limit < 1:
		err = &wire.Error{Code: wire.BadRequest, Detail: "The request has no page"}
	case r.Kind == admin.Subscriptions:
		reply.Subscriptions = v.subscriptionList(pageOf(users.list(), r.Page))
	default:
		reply.Producers = v.producerList(pageOf(users.list(), r.Page))
		reply.Lows = lowsOf(q, reply.Producers.Items)
	}
	return reply, err
}

// sourceOf returns the name of the connector that publishes to a queue with a producer id, or "". A deleted id forgets
// which of its last sequences are stored. The source would take all of them for stored, and skip the refused ones.
func (v *adminView) sourceOf(q *engine.Queue, kind admin.UserKind, u engine.Use) string {
	if kind != admin.Producers {
		return ""
	}
	uid, routed := copies.ConnectorOf(u.ID)
	if !routed && u.Identity == v.cluster.SharedIdentity() {
		_, _ = fmt.Sscanf(u.ID, "connector-%d", &uid) // no connector has the uid 0
	}
	if uid == 0 {
		return ""
	}
	for _, k := range v.registry.Copy().Connectors {
		uses := k.Spec.Exchange != "" || !routed && k.Spec.Queue == q.Name()
		if k.Metadata.UID == uid && k.Metadata.DeletionTimestamp == 0 && uses {
			return k.Metadata.Name
		}
	}
	return ""
}

// lowsOf returns the lowest remembered sequence of each producer that holds the copies of a connector.
func lowsOf(q *engine.Queue, producers []admin.Producer) map[string]uint64 {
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

func notLeading() *wire.Error {
	return &wire.Error{Code: wire.NotLeader, Detail: "No node that leads the queue answers"}
}

// pageOf returns a page of a sorted list, and the name of the next page.
func pageOf(list []engine.Use, page *admin.UsersPage) (_ []engine.Use, next string) {
	first, _ := findUse(list, string(page.From))
	if list = list[first:]; len(list) > page.Limit {
		return list[:page.Limit], admin.NextPage(list[page.Limit].ID)
	}
	return list, ""
}

func findUse(list []engine.Use, id string) (int, bool) {
	return slices.BinarySearchFunc(list, id, func(u engine.Use, id string) int { return strings.Compare(u.ID, id) })
}

func (v *adminView) subscriptionList(page []engine.Use, next string) admin.SubscriptionList {
	names, now := v.identityNames(), time.Now()
	items := make([]admin.Subscription, len(page))
	for i, u := range page {
		items[i] = admin.Subscription{
			ID: u.ID, Client: names.of(u.Identity), Attached: u.Connected, Active: u.Active,
			LastActivity: lastActivity(u, now), IdleSeconds: u.Idle.Seconds(), Unsettled: u.Unsettled,
		}
	}
	return admin.SubscriptionList{Items: items, Next: next}
}

func (v *adminView) producerList(page []engine.Use, next string) admin.ProducerList {
	names, now := v.identityNames(), time.Now()
	items := make([]admin.Producer, len(page))
	for i, u := range page {
		items[i] = admin.Producer{
			ID: u.ID, Client: names.of(u.Identity), Connected: u.Connected,
			LastActivity: lastActivity(u, now), IdleSeconds: u.Idle.Seconds(), NextSeq: u.NextSeq, Messages: u.Messages,
		}
	}
	return admin.ProducerList{Items: items, Next: next}
}

func lastActivity(u engine.Use, now time.Time) string {
	if !u.Timed {
		return ""
	}
	return now.Add(-u.Idle).UTC().Format(time.RFC3339)
}

// identityNames maps the identities that queues record to names for people.
type identityNames map[endpoint.Fingerprint]string

func (v *adminView) identityNames() identityNames {
	names := identityNames{
		{}: "", v.cluster.SharedIdentity(): "(connector)", access.LoopbackKey: "(loopback)", access.MoverKey: "(mover)",
		access.ExchangeKey: "(exchange)",
	}
	for _, c := range v.registry.Copy().Clients {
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

// ledUsers are the subscriptions or the producer ids of a queue that this node leads.
type ledUsers struct {
	q    *engine.Queue
	term *engine.LeaderTerm
	kind admin.UserKind
}

func (l ledUsers) list() []engine.Use {
	if l.kind == admin.Subscriptions {
		return l.q.Subscriptions()
	}
	return l.q.Producers(l.term)
}

// confirmLeadership commits an entry. That proves that this node still leads, so its state is the latest.
func (l ledUsers) confirmLeadership(ctx context.Context) *wire.Error {
	switch _, err := l.ask(ctx, queue.Continue()); {
	case err == nil:
		return nil
	case retry.Is(err, retry.LeaderMoved):
		return notLeading()
	default:
		return &wire.Error{Code: wire.NotCommitted, Detail: causeOf(err)}
	}
}

// end returns the ids that it has ended. It keeps those for which sourceOf returns a name.
func (l ledUsers) end(ctx context.Context, r *admin.EndRequest, sourceOf func(engine.Use) string) (
	ids []string, err *wire.Error,
) {
	ctx, cancel := context.WithTimeout(ctx, endTimeout)
	defer cancel()
	if l.kind == admin.Producers {
		err = engine.CheckEndProducer(string(r.ID))
	}
	if err != nil {
		return nil, err
	}
	if err := l.confirmLeadership(ctx); err != nil {
		return nil, err
	}
	chosen := choose(l.list(), r)
	if len(r.ID) > 0 && len(chosen) > 0 && sourceOf(chosen[0]) != "" {
		return nil, &wire.Error{Code: wire.Unsafe, Detail: fmt.Sprintf("The id %.80q records which messages of the "+
			"connector %.80q are stored; it is removed with that connector", r.ID, sourceOf(chosen[0]))}
	}
	chosen = slices.DeleteFunc(chosen, func(u engine.Use) bool { return sourceOf(u) != "" })
	if !r.DryRun {
		chosen, err = l.endAll(ctx, chosen, engine.Ending{IfIdle: len(r.ID) == 0, Idle: r.Idle})
	}
	if err != nil {
		return nil, &wire.Error{Code: wire.MutationIndeterminate, Detail: fmt.Sprintf(
			"%d %s were deleted, and more may have been: %s", len(chosen), l.kind, causeOf(err))}
	}
	for _, u := range chosen {
		ids = append(ids, u.ID)
	}
	return ids, nil
}

// choose returns those of a sorted list that a request names.
func choose(list []engine.Use, r *admin.EndRequest) []engine.Use {
	if len(r.ID) == 0 {
		return slices.DeleteFunc(list, func(u engine.Use) bool { return !u.IdleFor(r.Idle) })
	}
	if i, found := findUse(list, string(r.ID)); found {
		return list[i : i+1]
	}
	return nil
}

// endAll returns those of the list that it has ended. It starts no further command after an error.
func (l ledUsers) endAll(ctx context.Context, list []engine.Use, how engine.Ending) ([]engine.Use, *wire.Error) {
	end := l.term.EndProducer
	if l.kind == admin.Subscriptions {
		end = l.term.EndSubscription
	}
	done := make([]bool, len(list))
	var taken atomic.Int64
	var failed atomic.Pointer[wire.Error]
	var enders sync.WaitGroup
	for range min(len(list), endersMax) {
		enders.Go(func() {
			for i := taken.Add(1) - 1; i < int64(len(list)) && failed.Load() == nil; i = taken.Add(1) - 1 {
				var err *wire.Error
				done[i], err = end(ctx, list[i], how, l.ask)
				failed.CompareAndSwap(nil, err)
			}
		})
	}
	enders.Wait()
	var ended []engine.Use
	for i := range list {
		if done[i] {
			ended = append(ended, list[i])
		}
	}
	return ended, failed.Load()
}

// ask is an engine.AskFunc that fails once the term has ended, because the next term has other connected producers.
func (l ledUsers) ask(ctx context.Context, c queue.Command) (queue.Effect, *wire.Error) {
	select {
	case <-l.term.Done():
		return queue.Effect{}, &wire.Error{Code: wire.LeaderChanged}
	default:
	}
	e, err := l.q.Ask(ctx, c)
	if err != nil && ctx.Err() != nil {
		err = &wire.Error{Code: wire.Uncommitted, Detail: "The queue did not commit in time"}
	}
	return e, err
}

// causeOf describes an error without the effect and the remedy of its code, which are about a message.
func causeOf(err *wire.Error) string {
	info, _ := wire.Lookup(err.Code)
	return cmp.Or(err.Detail, info.Meaning, err.Code.String())
}

// producerIDs lists the producer ids of a queue, so that a deleted source can remove its own.
func (v *adminView) producerIDs(ctx context.Context, uid uint64) (map[string]driver.Progress, error) {
	ids := make(map[string]driver.Progress)
	for page := (admin.UsersPage{Limit: admin.UsersPageMax}); ; {
		reply, err := v.askLeader(ctx, usersRequest{UID: uid, Kind: admin.Producers, Page: &page})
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
