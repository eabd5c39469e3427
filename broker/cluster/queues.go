package cluster

import (
	"maps"
	"slices"
	"strings"
	"sync"

	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/queue/engine"
)

// Queues lists the queues that are open on this node. The zero value is empty. Any goroutine may call it.
type Queues struct {
	mu     sync.RWMutex
	byName map[string]*engine.Queue // guarded by mu; the newest queue of each name
	byUID  map[uint64]*engine.Queue // guarded by mu
	groups map[uint64]*engine.Queue // guarded by mu; those that are no members of pools
	pools  map[uint64]*poolReplica  // guarded by mu; by the uid of the record

	changes changeJournal
	flows   flowCounter
}

// Lookup returns the open queue with a name, or nil.
func (t *Queues) Lookup(name string) *engine.Queue {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.byName[name]
}

// Of returns the open queue of a resource, or nil. An older or newer queue of the same name does not match.
func (t *Queues) Of(k *control.Queue) *engine.Queue { return t.byGroup(k.Metadata.UID) }

// All returns the open queues, sorted by name.
func (t *Queues) All() []*engine.Queue {
	list := t.Unsorted()
	slices.SortFunc(list, func(a, b *engine.Queue) int { return strings.Compare(a.Name(), b.Name()) })
	return list
}

// Unsorted returns the open queues in no order.
func (t *Queues) Unsorted() []*engine.Queue {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return slices.Collect(maps.Values(t.byName))
}

// Groups returns one open queue for each group, in no order. For a pool, that is the queue of its record.
func (t *Queues) Groups() []*engine.Queue {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return slices.Collect(maps.Values(t.groups))
}

// Len counts the open groups.
func (t *Queues) Len() int {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return len(t.groups)
}

// Led returns the open queues that this node serves, in no order.
func (t *Queues) Led() []*engine.Queue {
	list := t.Groups()
	for _, p := range t.allPools() {
		if p.Leads() {
			list = p.appendOpen(list)
		}
	}
	return slices.DeleteFunc(list, func(q *engine.Queue) bool { return q.Leadership().Local == nil })
}

// Put lists an open queue that has a group of its own, in place of any older one of its name.
func (t *Queues) Put(q *engine.Queue) { t.putGroup(q, nil) }

// putGroup is Put. p is nil unless q is the engine of that pool's record.
func (t *Queues) putGroup(q *engine.Queue, p *poolReplica) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.putLocked(q)
	t.groups[uint64(q.ID())] = q
	if p != nil {
		t.pools[uint64(q.ID())] = p
		t.changes.skip() // its members have closed while it was not listed
	}
}

// putMember is Put for a member of a pool.
func (t *Queues) putMember(q *engine.Queue) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.putLocked(q)
}

// pool returns the open replica of the pool with a uid, or nil.
func (t *Queues) pool(uid uint64) *poolReplica {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.pools[uid]
}

// poolNamed is pool by name.
func (t *Queues) poolNamed(name string) *poolReplica {
	if q := t.Lookup(control.PoolRecord(name)); q != nil {
		return t.pool(uint64(q.ID()))
	}
	return nil
}

func (t *Queues) allPools() []*poolReplica {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return slices.Collect(maps.Values(t.pools))
}

func (t *Queues) putLocked(q *engine.Queue) {
	if t.byName == nil {
		t.byName = make(map[string]*engine.Queue)
		t.byUID = make(map[uint64]*engine.Queue)
		t.groups = make(map[uint64]*engine.Queue)
		t.pools = make(map[uint64]*poolReplica)
	}
	t.byUID[uint64(q.ID())] = q
	t.changes.add(uint64(q.ID()))
	if other := t.byName[q.Name()]; other == nil || other.ID() <= q.ID() {
		t.byName[q.Name()] = q
	}
}

// byGroup returns the open queue with a uid, or nil.
func (t *Queues) byGroup(group uint64) *engine.Queue {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.byUID[group]
}

// close stops a queue and removes it from the list. q may be nil.
func (t *Queues) close(q *engine.Queue) {
	if q == nil {
		return
	}
	t.stop(q)
	t.remove(q)
}

func (t *Queues) remove(q *engine.Queue) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.removeLocked(q)
}

// stop stops a queue, and counts what has passed through it.
func (t *Queues) stop(q *engine.Queue) {
	q.Stop()
	t.flows.update(q)
}

// Flows returns what has passed through the queues while this node led them. The counts never decrease.
func (t *Queues) Flows() status.Flows { return t.flows.read() }

// use is byGroup for a request. The queue is not closed as idle for some seconds after that.
func (t *Queues) use(group uint64) *engine.Queue {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return used(t.byUID[group])
}

// useNamed is use by name. It does not find the record of a pool, or a member that this node does not lead.
func (t *Queues) useNamed(name string) *engine.Queue {
	t.mu.RLock()
	defer t.mu.RUnlock()
	q := t.byName[name]
	if q == nil {
		return nil
	}
	if uid := uint64(q.ID()); t.pools[uid] != nil || (t.groups[uid] == nil && q.Leadership().Local == nil) {
		return nil
	}
	return used(q)
}

func used(q *engine.Queue) *engine.Queue {
	if q != nil {
		q.MarkUsed()
	}
	return q
}

// removeUnused calls removing and removes a queue from the list, unless it is not listed or a request has found it.
func (t *Queues) removeUnused(q *engine.Queue, removing func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if q.TakeUsed() {
		q.MarkUsed() // for the next look
	} else if t.byUID[uint64(q.ID())] == q {
		removing()
		t.removeLocked(q)
	}
}

func (t *Queues) removeLocked(q *engine.Queue) {
	if t.byName[q.Name()] == q {
		delete(t.byName, q.Name())
	}
	if uid := uint64(q.ID()); t.byUID[uid] == q {
		delete(t.byUID, uid)
		delete(t.groups, uid)
		delete(t.pools, uid)
	}
}

// markReady lets streams into a queue if the registry says that it is ready, and reports whether it says so. Lookups
// call it too: a client that has seen the queue ready in the registry must find it ready before the reconciler runs.
func markReady(q *engine.Queue, k *control.Queue) bool {
	ready := k.Status.ObservedGeneration > 0 && k.Metadata.DeletionTimestamp == 0
	if ready {
		q.SetReady()
	}
	return ready
}
