package admin

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"weida/broker/api/status"
	"weida/broker/cluster"
	"weida/broker/control"
	"weida/broker/queue/engine"
	"weida/broker/wire"
	"weida/broker/wire/copies"
)

// endersMax is how many commands of one request are in the queue's log at a time, so that they share flushes.
const endersMax = engine.BatchMax

var endSubscriptions, endProducers = declareEnd("endSubscriptions"), declareEnd("endProducers")

func declareEnd(name string) leaderCall[status.EndRequest, []string] {
	return declareOnLeader(leaderCall[status.EndRequest, []string]{
		name: name, serve: ledQueue.end,
		changes: func(r status.EndRequest) bool { return !r.DryRun },
	})
}

// End implements queueUsers.
func (o *Operations) End(ctx context.Context, uid uint64, r status.EndRequest) ([]string, error) {
	if r.Kind == status.Subscriptions {
		return endSubscriptions.onLeader(ctx, o, uid, r)
	}
	return endProducers.onLeader(ctx, o, uid, r)
}

// end returns the ids that it has ended. It keeps those of connectors.
func (l ledQueue) end(ctx context.Context, r status.EndRequest) (ids []string, err *wire.Error) {
	list, end := l.Queue.Subscriptions, l.Term.EndSubscription
	if r.Kind == status.Producers {
		list, end = func() []engine.Use { return l.Queue.Producers(l.Term) }, l.Term.EndProducer
		if err := engine.CheckEndProducer(string(r.ID)); err != nil {
			return nil, err
		}
	}
	if err := l.ConfirmLeadership(ctx); err != nil {
		return nil, err
	}
	chosen := choose(list(), &r)
	sourceOf := func(u engine.Use) string { return l.node.sourceOf(l.Queue, r.Kind, u) }
	if len(r.ID) > 0 && len(chosen) > 0 && sourceOf(chosen[0]) != "" {
		return nil, &wire.Error{Code: wire.Unsafe, Detail: fmt.Sprintf("The id %.80q records which messages of the "+
			"connector %.80q are stored; it is removed with that connector", r.ID, sourceOf(chosen[0]))}
	}
	chosen = slices.DeleteFunc(chosen, func(u engine.Use) bool { return sourceOf(u) != "" })
	if !r.DryRun {
		how := engine.Ending{IfIdle: len(r.ID) == 0, Idle: r.Idle}
		chosen, err = endAll(chosen, func(u engine.Use) (bool, *wire.Error) { return end(ctx, u, how, l.Ask) })
	}
	if err != nil {
		return nil, &wire.Error{Code: wire.MutationIndeterminate, Detail: fmt.Sprintf(
			"%d %s were deleted, and more may have been: %s", len(chosen), r.Kind, cluster.CauseOf(err))}
	}
	for _, u := range chosen {
		ids = append(ids, u.ID)
	}
	return ids, nil
}

// choose returns those of a sorted list that a request names.
func choose(list []engine.Use, r *status.EndRequest) []engine.Use {
	if len(r.ID) == 0 {
		return slices.DeleteFunc(list, func(u engine.Use) bool { return !u.IdleFor(r.Idle) })
	}
	if i, found := findUse(list, string(r.ID)); found {
		return list[i : i+1]
	}
	return nil
}

// endAll returns those of the list that it has ended. It starts no further command after an error.
func endAll(list []engine.Use, end func(engine.Use) (bool, *wire.Error)) ([]engine.Use, *wire.Error) {
	done := make([]bool, len(list))
	var taken atomic.Int64
	var failed atomic.Pointer[wire.Error]
	var enders sync.WaitGroup
	for range min(len(list), endersMax) {
		enders.Go(func() {
			for i := taken.Add(1) - 1; i < int64(len(list)) && failed.Load() == nil; i = taken.Add(1) - 1 {
				var err *wire.Error
				done[i], err = end(list[i])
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

// sourceOf returns the name of the connector that publishes to a queue with a producer id, or "". A deleted id forgets
// which of its last sequences are stored. The source would take all of them for stored, and skip the refused ones.
func (o *Operations) sourceOf(q *engine.Queue, kind status.UserKind, u engine.Use) string {
	if kind != status.Producers {
		return ""
	}
	uid, routed := copies.ConnectorOf(u.ID)
	if !routed && u.Identity == o.cluster.SharedIdentity() {
		_, _ = fmt.Sscanf(u.ID, "connector-%d", &uid) // no connector has the uid 0
	}
	if uid == 0 {
		return ""
	}
	var connectors []control.Connector
	o.registry.Read(func(s *control.State) { connectors = s.Connectors() })
	for _, k := range connectors {
		uses := k.Spec.Exchange != "" || !routed && k.Spec.Queue == q.Name()
		if k.Metadata.UID == uid && k.Metadata.DeletionTimestamp == 0 && uses {
			return k.Metadata.Name
		}
	}
	return ""
}
