package cluster

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"

	"weida/broker/api/status"
	"weida/broker/cluster/dormant"
	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/queue/pool"
	"weida/broker/queue/quota"
	"weida/internal/host/memory"
	"weida/internal/host/wait"
	"weida/internal/lists"
	"weida/raftstore"
)

// This file connects package pool to the node. The engine of an open member is listed in Queues, as that of any queue.
//
// A pool calls back with its lock held, and the callbacks lock the registry. The reconciler holds the registry's lock,
// so it calls only the methods that do not wait for the pool's.

// openMemberBytes is the memory of an open member that holds few messages.
const openMemberBytes = 16 << 10

// rolesAtOnce is how many members learn of a change of leader before the pool's group may run again.
const rolesAtOnce = 64

// poolReplica is this node's replica of a pool.
type poolReplica struct {
	*pool.Pool
	replicas *Replicas
	own      *engine.Queue // of the pool's record

	serving sync.Mutex // held while a member begins to lead, until it is ready

	mu     sync.Mutex
	open   map[uint64]*engine.Queue // guarded by mu; by uid
	closed map[uint64]*closedMember // guarded by mu; by uid; lacks those that have never been open
}

// closedMember is what a member has reported when it closed. It never changes.
type closedMember struct {
	name   string
	counts status.DormantReplica
	size   quota.Size
}

// newPoolReplica takes the engine of a pool's record, and the options with which that was made.
func (r *Replicas) newPoolReplica(own *countedMachine, o engine.Options) *poolReplica {
	p := &poolReplica{
		replicas: r, own: own.Queue(), open: make(map[uint64]*engine.Queue), closed: make(map[uint64]*closedMember),
	}
	o.Changed = func(uid uint64) {
		if p.Leads() {
			r.changed(uid)
		}
	}
	p.Pool = pool.New(pool.Options{
		Own: own,
		Open: func(uid uint64, name string) pool.Machine {
			q := engine.New(r.optionsFor(o, uid, name))
			return r.queues.flows.counted(engine.NewMachineBeside(q, own.Machine))
		},
		Opened: p.opened, MayClose: p.mayClose, Closed: p.summarize, Left: p.forget, Changed: r.registry.Wake,
		Later: func(f func()) { go f() }, RolesAtOnce: rolesAtOnce,
		LeaderChanged: func() {
			r.queues.changes.skip() // closed members change their leader too
			r.registry.WakeAll()
		},
	})
	return p
}

// opened lists a member. The registry's lock keeps the reconciler from passing a newer spec meanwhile.
func (p *poolReplica) opened(q *engine.Queue) {
	uid := uint64(q.ID())
	p.mu.Lock()
	p.open[uid] = q
	delete(p.closed, uid)
	p.mu.Unlock()
	p.replicas.registry.Read(func(s *control.State) {
		if k, exists := s.QueueOf(uid); exists {
			follow(q, &k)
		}
		p.replicas.queues.putMember(q)
	})
}

// follow gives a member that does not lead its spec.
func follow(q *engine.Queue, k *control.Queue) {
	if q.Leadership().Local == nil {
		q.SetSpec(k.Spec, false)
	}
	if k.Metadata.DeletionTimestamp != 0 {
		q.StopAdmission()
	}
}

// mayClose takes an idle member off the list, unless a request has found it. A leader stays open while it reports
// recent refusals or drops.
func (p *poolReplica) mayClose(q *engine.Queue) (unlisted bool) {
	if q.Leadership().Local == nil || len(q.Traffic().Bursts) == 0 {
		p.replicas.queues.removeUnused(q, func() { unlisted = true })
	}
	return unlisted
}

// summarize keeps the counts of a member whose engine has stopped.
func (p *poolReplica) summarize(q *engine.Queue) {
	uid := uint64(q.ID())
	m := &closedMember{name: q.Name(), size: SizeOf(q, engine.Leadership{})}
	m.counts = status.DormantReplica{UID: uid, Live: new(CountsOf(q)), At: p.now()}
	p.mu.Lock()
	p.closed[uid] = m
	delete(p.open, uid)
	p.mu.Unlock()
	p.replicas.queues.remove(q)
	p.replicas.queues.flows.update(q)
	p.replicas.queues.changes.add(uid)
}

func (p *poolReplica) now() int64 {
	now, _ := p.replicas.clocks.Fixed()
	return now.UnixMilli()
}

func (p *poolReplica) forget(uid uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.closed, uid)
}

// abandon takes the members of a pool whose log could not be opened off the list.
func (p *poolReplica) abandon() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, q := range p.open {
		p.replicas.queues.remove(q)
	}
}

// use returns the engine of a member, and opens it if it is closed. It leads if the pool does. use returns nil if the
// queue is no member here.
func (p *poolReplica) use(uid uint64) (*engine.Queue, error) {
	r := p.replicas
	q := p.Use(uid)
	if q == nil {
		return nil, p.rejoin(uid)
	}
	p.serving.Lock()
	defer p.serving.Unlock()
	var k control.Queue
	var exists bool
	r.registry.Read(func(s *control.State) {
		k, exists = s.QueueOf(uid)
		if exists {
			follow(q, &k)
		}
	})
	if !exists || k.Status.Destroying {
		return nil, nil
	}
	if p.Serve(uid) {
		if err := r.start(q); err != nil {
			return nil, err
		}
		r.served(uid)
	}
	if k.Status.ObservedGeneration > 0 {
		q.SetReady()
	}
	return q, nil
}

// rejoin proposes the join of a queue that has been ready, because a recovery has lost it. It does not wake the
// reconciler, which would make the waiting request ask again at once.
func (p *poolReplica) rejoin(uid uint64) (err error) {
	p.replicas.registry.Read(func(s *control.State) {
		if k, _ := s.QueueOf(uid); p.Leads() && k.Status.ObservedGeneration > 0 && !k.Status.Destroying {
			_, err = p.Join(uid, k.Metadata.Name, s.Version(), true)
		}
	})
	return err
}

// closeIdleMembers looks for idle members in all pools, until ctx ends. A member closes at the second look after its
// use. Opening one costs as much as ten messages, so the looks are rare while the open members fit the memory budget.
func (m *Manager) closeIdleMembers(ctx context.Context) {
	every := cmp.Or(m.c.CloseIdleAfter, dormant.CloseAfter) / 2
	most := int(m.c.Memory.Part(memory.OpenReplicasDivisor) / openMemberBytes)
	tick := min(every, dormant.CrowdedCloseAfter)
	for waited := tick; wait.Tick(ctx, tick); waited += tick {
		pools := m.Queues.allPools()
		if waited < every && lists.Sum(pools, (*poolReplica).openCount) <= most {
			continue
		}
		waited = 0
		for _, p := range pools {
			p.CloseIdle()
		}
	}
}

func (p *poolReplica) openCount() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.open)
}

// Pooled is this node's replica of a pooled queue. Exactly one of Open and Closed is set.
type Pooled struct {
	Pool   *engine.Queue // of the pool's record
	Open   *engine.Queue
	Closed *status.Live // its counts
}

// Pooled returns false if the queue is no member of a pool on this node. It opens nothing.
func (m *Manager) Pooled(k *control.Queue) (_ Pooled, ok bool) {
	p, uid := m.Queues.poolNamed(k.Spec.Pool), k.Metadata.UID
	if p == nil || !p.Has(uid) {
		return Pooled{}, false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.open[uid] != nil:
		return Pooled{Pool: p.own, Open: p.open[uid]}, true
	case p.closed[uid] != nil:
		return Pooled{Pool: p.own, Closed: new(p.closed[uid].counts.LiveAt(p.now()))}, true
	}
	return Pooled{Pool: p.own, Closed: &status.Live{Dormant: true}}, true
}

// members returns the open members, and the closed ones that have been open.
func (p *poolReplica) members() ([]*engine.Queue, []*closedMember) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Collect(maps.Values(p.open)), slices.Collect(maps.Values(p.closed))
}

func (p *poolReplica) appendOpen(list []*engine.Queue) []*engine.Queue {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.AppendSeq(slices.Grow(list, len(p.open)), maps.Values(p.open))
}

// hasAcknowledgedLosses reports whether the members have had data-loss events, and all of those are acknowledged. It
// ignores the members with some uids, which are sorted.
func (p *poolReplica) hasAcknowledgedLosses(ignored []uint64) (found bool) {
	losses := make(map[uint64]*status.DataLoss)
	open, closed := p.members()
	for _, q := range open {
		q.Read(func(s *queue.State) { losses[uint64(q.ID())] = DataLossOf(s) })
	}
	for _, m := range closed {
		losses[m.counts.UID] = m.counts.Live.DataLoss
	}
	for uid, loss := range losses {
		_, isIgnored := slices.BinarySearch(ignored, uid)
		if loss == nil || isIgnored {
			continue
		}
		if loss.Acknowledged < loss.Count {
			return false
		}
		found = true
	}
	return found
}

// HeldIn sums the messages that the queues of a pool hold. It returns false unless q is the engine of a pool's record.
func (t *Queues) HeldIn(q *engine.Queue) (sum status.Live, isPool bool) {
	p := t.pool(uint64(q.ID()))
	if p == nil {
		return sum, false
	}
	add := func(l *status.Live) {
		sum.In += l.Present()
		sum.Ready += l.Ready
		sum.Unsettled += l.Unsettled
		sum.Delayed += l.Delayed
		sum.Dead += l.Dead
		sum.Bytes += l.Bytes
		sum.Consumers += l.Consumers
	}
	open, closed := p.members()
	for _, member := range open {
		add(new(CountsOf(member)))
	}
	for _, member := range closed {
		add(member.counts.Live)
	}
	return sum, true
}

// HolderOf returns the open queue in the group of q that has a body, and the offset of that message. The queue is nil
// if there is none.
func (t *Queues) HolderOf(q *engine.Queue, body raftstore.BodyRef) (holder *engine.Queue, offset uint64) {
	candidates := []*engine.Queue{q}
	if p := t.pool(uint64(q.ID())); p != nil {
		candidates, _ = p.members()
	}
	var found bool
	for _, q := range candidates {
		q.Read(func(s *queue.State) { offset, found = s.OffsetOf(queue.Ref{Term: uint64(body.Term), Seq: body.Seq}) })
		if found {
			return q, offset
		}
	}
	return nil, 0
}

// ClosedLed counts the closed members of the pools that this node leads. used has the counts of those that have had a
// message, by uid.
func (t *Queues) ClosedLed() (used map[uint64]*status.Live, count int) {
	used = make(map[uint64]*status.Live)
	for _, p := range t.allPools() {
		if !p.Leads() {
			continue
		}
		open, closed := p.members()
		count += max(p.Len()-len(open), 0)
		for _, m := range closed {
			if m.counts.Live.In > 0 {
				used[m.counts.UID] = m.counts.Live
			}
		}
	}
	return used, count
}

// closedSizes returns the sizes of the closed members that a quota covers, of those with some uids or else of all.
func (p *poolReplica) closedSizes(uids []uint64, all bool, covered func(string) bool) (sizes []quota.Size) {
	l := p.own.Leadership()
	if !reportsSize(l) {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if all {
		uids = slices.Collect(maps.Keys(p.closed))
	}
	for _, uid := range uids {
		if m := p.closed[uid]; m != nil && covered(m.name) {
			size := m.size
			size.Term = sizeTerm(l)
			sizes = append(sizes, size)
		}
	}
	return sizes
}
