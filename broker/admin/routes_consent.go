package admin

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"weida/broker/admin/httpapi"
	"weida/broker/api/harm"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/broker/wire/routing"
	"weida/internal/host/wait"
)

// This file asks package harm about a request, and refuses what lacks the caller's consent.

var (
	paramYes = httpapi.Param{Name: "yes", Doc: "1 makes the change although it destroys or weakens something"}
	// paramReview needs no copy of the registry, unlike a dry run, so a client can ask about thousands of changes.
	paramReview = httpapi.Param{Name: "review", Doc: "1 only lists what the change would destroy or weaken"}
)

// judge returns what a change would cost. A request from AMQP or RabbitMQ's API is its own consent, and is not judged.
func (o *observer) judge(c *httpapi.Call, change harm.Change) (v harm.Verdict, _ error) {
	err := o.withCounts(c, func(facts harm.Facts) {
		o.node.ReadState(func(state *control.State) {
			facts.State = state
			v = harm.Judge(change, facts)
		})
	})
	return v, err
}

// withCounts calls pass with facts that lack the registry. That must not stay locked while other nodes are asked, so a
// first pass only collects the queues whose counts matter.
func (o *observer) withCounts(c *httpapi.Call, pass func(harm.Facts)) error {
	who, err := c.Principal()
	if err != nil || isInProcess(c) {
		return err
	}
	counts := make(map[uint64]*status.Live)
	facts := harm.Facts{
		Sees: func(end routing.End) bool { return maySeeEnd(who, end) },
		Live: func(q *control.Queue) *status.Live {
			if q.Status.Destroying || (q.HasGroup() && q.Status.Epoch == 0 && len(q.Status.Placement) == 0) ||
				(!q.HasGroup() && q.Status.ObservedGeneration == 0) { // it has no replica
				return new(status.Live)
			}
			live := counts[q.Metadata.UID]
			counts[q.Metadata.UID] = live
			return live
		},
	}
	pass(facts)
	if len(counts) > 0 {
		counts = o.countsOf(c, slices.Collect(maps.Keys(counts)))
		pass(facts)
	}
	return nil
}

// countsOf returns the counts of the leaders of some queues. It leaves out a queue whose leader does not answer.
func (o *observer) countsOf(c *httpapi.Call, uids []uint64) map[uint64]*status.Live {
	const parallelMax = 16
	counts := make(map[uint64]*status.Live)
	var mu sync.Mutex
	for some := range slices.Chunk(uids, parallelMax) {
		var all sync.WaitGroup
		for _, uid := range some {
			all.Go(func() {
				live := o.awaitLive(c, uid)
				mu.Lock()
				defer mu.Unlock()
				counts[uid] = live
			})
		}
		all.Wait()
	}
	return counts
}

// awaitLive is liveOf, and waits for a queue that is new or elects a leader. Without counts it would be taken for full.
func (o *observer) awaitLive(c *httpapi.Call, uid uint64) *status.Live {
	const patience, pause = 3 * time.Second, 50 * time.Millisecond
	for start := time.Now(); ; wait.Sleep(c.Context(), pause) {
		if live := o.liveOf(c, uid); live != nil || time.Since(start) > patience || c.Context().Err() != nil {
			return live
		}
	}
}

// liveOf returns the counts of a queue's leader, or nil if it does not answer.
func (o *observer) liveOf(c *httpapi.Call, uid uint64) (live *status.Live) {
	ctx, cancel := context.WithTimeout(c.Context(), factsTimeout)
	defer cancel()
	consider := func(id uint64, l *status.Live) {
		if id == uid && l != nil && (live == nil || l.Term > live.Term) {
			live = l
		}
	}
	for _, facts := range o.node.GroupFacts(ctx, uid) {
		for _, g := range facts.Groups {
			consider(g.ID, g.Live)
		}
		for _, q := range facts.Pooled {
			consider(q.UID, &q.Live)
		}
	}
	return live
}

// requireConsent refuses harms unless the request has yes=1. The audit log gets those that it lets pass.
func requireConsent(c *httpapi.Call, harms []status.Harm) error {
	yes, err := c.Flag(paramYes.Name)
	if err != nil || len(harms) == 0 {
		return err
	}
	const shownMax = 3
	text := strings.Join(harm.Verdict{Harms: harms[:min(len(harms), shownMax)]}.Sentences(), "; ")
	if more := len(harms) - shownMax; more > 0 {
		text += fmt.Sprintf("; and %d more", more)
	}
	if yes {
		c.Note("harms", text)
		return nil
	}
	no := httpapi.Refuse(http.StatusConflict, wire.NeedsConsent, "%s", text)
	no.Harms = harms
	return no
}

// admitTransfer is requireConsent for a move or a redrive into a named queue.
func (o *observer) admitTransfer(c *httpapi.Call, isMove, allowDrops bool) error {
	var from, to control.Queue
	o.node.ReadState(func(state *control.State) {
		from, _ = state.Queue(c.Name)
		to, _ = state.Queue(c.Query["to"])
	})
	transfer := &harm.Transfer{Target: &to, Source: from.Spec.Durability, AllowDrops: allowDrops}
	if !isMove { // the mover refuses a move to fewer replicas
		transfer.Replicas = from.Spec.Replicas
	}
	v, err := o.judge(c, harm.Change{Transfer: transfer})
	return cmp.Or(err, requireConsent(c, v.Harms))
}

// catchUp lets this node judge by all changes that were committed before a request.
func (o *observer) catchUp(c *httpapi.Call) error {
	if isInProcess(c) || o.node.CatchUp(c.Context()) {
		return nil
	}
	return httpapi.Refuse(http.StatusServiceUnavailable, wire.NotCommitted, "The control group has no leader that this "+
		"node can reach: a majority of its members is unavailable. Queues keep serving; try again when more nodes are up")
}
