package cluster

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"weida/broker/access"
	"weida/broker/cluster/dormant"
	"weida/broker/cluster/registry"
	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/wire/copies"
	"weida/internal/host/wait"
	"weida/internal/lists"
)

const (
	// sweepPause is the least time between two sweeps.
	sweepPause = time.Second
	// sweepEvery is the most. A queue may have had no leader at a deletion, or a stream of a node that has died.
	sweepEvery = time.Minute
)

// orphans removes what deleted queues and connectors have left in the queues that this node leads. A connector normally
// does that itself, but its node may be down, or its spec may have named another queue before. A dormant queue is swept
// when it opens.
type orphans struct {
	registry   *registry.Registry
	queues     *Queues
	connectors endpoint.Fingerprint // their identity

	mu     sync.Mutex
	opened []uint64 // guarded by mu; the uids of the replicas that have opened and may need a sweep
}

// queueOpened has a replica that was closed swept, if this node becomes its leader.
func (o *orphans) queueOpened(uid uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.opened = append(o.opened, uid)
}

// sweepOpened sweeps the replicas that have opened, until ctx ends.
func (o *orphans) sweepOpened(ctx context.Context) {
	for wait.Tick(ctx, sweepPause) {
		o.mu.Lock()
		uids := o.opened
		o.opened = nil
		o.mu.Unlock()
		for _, uid := range uids {
			if q := o.queues.byGroup(uid); q != nil && q.Leadership().Local != nil {
				o.sweepQueue(ctx, q)
			} else if !dormant.Rests(q) { // its election may be under way
				o.queueOpened(uid)
			}
		}
	}
}

// run sweeps after each deletion, and periodically.
func (o *orphans) run(ctx context.Context) {
	var seen uint64
	o.registry.Read(func(s *control.State) { seen = s.Version() })
	periodic := time.NewTicker(sweepEvery)
	defer periodic.Stop()
	for {
		changed, due := o.registry.Changed(), false
		o.registry.Read(func(s *control.State) {
			list, held := s.Changes(seen, control.HistoryMax)
			due = !held || slices.ContainsFunc(list, func(c control.Change) bool { return c.Event == control.Deleted })
			seen = s.Version()
		})
		if due {
			o.sweep(ctx)
		}
		select {
		case <-changed:
		case <-periodic.C:
			o.sweep(ctx)
		case <-ctx.Done():
			return
		}
		if !wait.Sleep(ctx, sweepPause) {
			return
		}
	}
}

func (o *orphans) sweep(ctx context.Context) {
	for _, q := range o.queues.All() {
		o.sweepQueue(ctx, q)
	}
	for _, p := range o.queues.allPools() {
		if p.Leads() {
			o.sweepPool(p)
		}
	}
}

// sweepPool removes the members whose records a recovery of the cluster has lost. Their messages can be read only from
// the log. They stay there until the operator has acknowledged the data-loss events of the pool's other queues.
func (o *orphans) sweepPool(p *poolReplica) {
	var lost []uint64
	o.registry.Read(func(s *control.State) { lost = lists.Filter(p.Members(), s.MayHaveLost) })
	if len(lost) == 0 || !p.hasAcknowledgedLosses(lost) {
		return
	}
	p.own.Log().Warn("removing the messages of queues that a recovery has lost", "queues", len(lost))
	o.registry.Read(func(s *control.State) {
		_, _ = p.LeaveAll(s.MayHaveLost, s.Version()) // the next sweep tries again
	})
}

func (o *orphans) sweepQueue(ctx context.Context, q *engine.Queue) {
	if term := servedTerm(q); term != nil {
		o.end(ctx, q, append(q.EndOrphanedMovers(o.registry.Read), o.ofConnectors(q, term)...))
	}
}

func (o *orphans) end(ctx context.Context, q *engine.Queue, commands []queue.Command) {
	ctx, cancel := context.WithTimeout(ctx, registry.CommitTimeout)
	defer cancel()
	for _, c := range commands {
		if _, err := q.Ask(ctx, c); err != nil {
			q.Log().Debug("the id of a deleted queue or connector stays", "id", c.Producer+c.Subscription, "err", err)
			return
		}
	}
}

// ofConnectors returns the commands that remove the producers and subscriptions of deleted connectors.
//
// A node that is cut off from the control group may still run such a connector. A producer therefore leaves no
// tombstone, which would make that connector count a refused message as stored.
func (o *orphans) ofConnectors(q *engine.Queue, term *engine.LeaderTerm) (commands []queue.Command) {
	for _, u := range q.Producers(term) {
		if o.isOrphan(&u) {
			commands = append(commands, term.Retire(u.ID, u.Identity))
		}
	}
	for _, u := range q.Subscriptions() {
		if o.isOrphan(&u) {
			commands = append(commands, queue.Command{Kind: queue.Unsubscribe, Subscription: u.ID})
		}
	}
	return commands
}

// isOrphan reports whether u is unused, and belongs to a deleted connector.
func (o *orphans) isOrphan(u *engine.Use) (deleted bool) {
	if uid, ok := o.connectorOf(u); ok && !u.Connected {
		o.registry.Read(func(s *control.State) { deleted = s.GroupRetired(uid) }) // all kinds share the uids
	}
	return deleted
}

// connectorOf returns the uid of the connector that u belongs to. Its id is connector-UID[-PARTITION], or that of the
// copies that an exchange makes for the connector.
func (o *orphans) connectorOf(u *engine.Use) (uint64, bool) {
	if u.Identity == access.ExchangeKey {
		return copies.ConnectorOf(u.ID)
	}
	rest, ok := strings.CutPrefix(u.ID, "connector-")
	number, _, _ := strings.Cut(rest, "-")
	uid, err := strconv.ParseUint(number, 10, 64)
	return uid, ok && err == nil && u.Identity == o.connectors
}
