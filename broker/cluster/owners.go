package cluster

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"weida/broker/cluster/registry"
	"weida/broker/control"
	"weida/broker/queue/engine"
	"weida/internal/host/wait"
)

// ownersRetry is the time between two looks at the ownerless queues of the registry, and after a failed proposal.
const ownersRetry = 250 * time.Millisecond

// owners tells the registry which of the auto-delete queues that this node leads are ownerless.
type owners struct {
	registry  *registry.Registry
	queues    *Queues
	handOvers *handOvers
	added     chan struct{} // has room for one signal

	mu      sync.Mutex
	changed map[uint64]bool // guarded by mu; the uids of the queues to look at
}

func newOwners(r *registry.Registry, queues *Queues, movers *Movers) *owners {
	o := &owners{registry: r, queues: queues, added: make(chan struct{}, 1), changed: make(map[uint64]bool)}
	o.handOvers = &handOvers{
		movers: movers, ended: func(uid uint64) { o.add([]uint64{uid}) }, last: make(map[*engine.Queue]*handOverRun),
	}
	return o
}

// watch is called when a queue may have lost its owner, or got one. It does not block.
func (o *owners) watch(q *engine.Queue) {
	if q.Spec().Lifetime.AutoDelete {
		o.add([]uint64{uint64(q.ID())})
	}
}

func (o *owners) add(uids []uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, uid := range uids {
		o.changed[uid] = true
	}
	wait.Notify(o.added)
}

func (o *owners) take() []uint64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	uids := slices.Sorted(maps.Keys(o.changed))
	clear(o.changed)
	return uids
}

// review looks at the ownerless queues while the registry has any. An earlier leader may have named one too late.
func (o *owners) review(ctx context.Context) {
	var uids []uint64
	some := func(s *control.State) bool {
		uids = control.RoutesOf(s).Ownerless()
		return len(uids) > 0
	}
	for o.registry.Await(ctx, some) == nil {
		o.add(uids)
		if !wait.Sleep(ctx, ownersRetry) {
			return
		}
	}
}

func (o *owners) run(ctx context.Context) {
	defer o.handOvers.running.Wait()
	for wait.For(ctx, o.added) {
		o.handOvers.forget()
		uids := o.take()
		c := o.compare(ctx, uids)
		if len(c.Gone)+len(c.Back) == 0 {
			continue
		}
		attempt, cancel := context.WithTimeout(ctx, registry.CommitTimeout)
		_, err := o.registry.Propose(attempt, control.Command{Owners: &c})
		cancel()
		if err != nil && wait.Sleep(ctx, ownersRetry) {
			o.add(uids)
		}
	}
}

// compare returns what the registry lacks of the queues that this node leads. It leaves out those that first hand
// their messages over.
func (o *owners) compare(ctx context.Context, uids []uint64) (c control.Owners) {
	for _, uid := range uids {
		q := o.queues.byGroup(uid)
		if q == nil || servedTerm(q) == nil || o.handOvers.advance(ctx, q) {
			continue
		}
		ownerless := q.Ownerless()
		o.registry.Read(func(s *control.State) {
			k, exists := s.QueueOf(uid)
			ownerless = ownerless && !s.CollectsResults(&k)
			switch {
			case !exists || k.Metadata.DeletionTimestamp != 0:
			case ownerless == control.RoutesOf(s).IsOwnerless(uid):
			case ownerless:
				c.Gone = append(c.Gone, uid)
			default:
				c.Back = append(c.Back, uid)
			}
		})
	}
	return c
}
