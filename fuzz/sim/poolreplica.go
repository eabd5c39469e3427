package main

import (
	"maps"
	"slices"

	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/queue/pool"
	"weida/raftstore"
)

// poolReplica is the real pool on one node. It sits between raftstore and pool.Pool only to show their calls to the
// checker. The replica of the pool's record has it, and each open member is a replica too.
type poolReplica struct {
	*pool.Pool
	own    *replica
	closed map[uint64]*replica        // the last engine of each member
	live   map[raftstore.BodyRef]bool // the bodies that it has been given, and has not released
	// written is Batch.Written by tag, until the batch is appended.
	written map[uint64]bool
}

func newPoolReplica(own *replica) *poolReplica {
	p := &poolReplica{own: own, closed: map[uint64]*replica{}, live: map[raftstore.BodyRef]bool{}}
	p.written = map[uint64]bool{}
	p.Pool = pool.New(pool.Options{
		Own: own, Open: p.openMember, Closed: p.closeMember, Changed: func(uid uint64) { own.n.controller.wakeQueue(uid) },
		Opened: func(*engine.Queue) {}, MayClose: func(*engine.Queue) bool { return true }, Left: func(uint64) {},
		LeaderChanged: func() {}, RolesAtOnce: 1,
		Later: func(f func()) { own.n.schedule(own.n.between(0, 50*millisecond), f) },
	})
	p.closeLater()
	return p
}

func (p *poolReplica) closeLater() {
	n := p.own.n
	n.schedule(n.between(20*millisecond, 400*millisecond), func() {
		if n.replicas[p.own.id] == p.own {
			p.CloseIdle()
			p.closeLater()
		}
	})
}

func (p *poolReplica) openMember(uid uint64, name string) pool.Machine {
	n := p.own.n
	record := control.Queue{Metadata: control.Metadata{Name: name, UID: uid}}
	r := newReplica(n, record, control.Replica{Replica: p.own.queue.Replica(), Owner: p.own.queue.Owned()})
	r.Machine = engine.NewMachineBeside(r.queue, p.own.Machine)
	r.first = p.own
	if last := p.closed[uid]; last != nil {
		n.stats.rule(memberOpened)
		if last.queue.Counts().Present() > 0 {
			n.stats.rule(memberOpenedLoaded)
		}
		r.time = last.time
		r.ledTerm = last.ledTerm
		r.continues = true
	}
	n.replicas[r.id] = r
	return r
}

func (p *poolReplica) closeMember(q *engine.Queue) {
	n, uid := p.own.n, uint64(q.ID())
	r := n.replicas[raftstore.GroupID(uid)]
	n.note("%v closes", r)
	if !n.check.ledger(r.id).deleted {
		n.stats.rule(memberClosed)
	} else if r.queue.Counts().Present() > 0 {
		n.stats.rule(memberLeftLoaded)
	}
	p.closed[uid] = r
	delete(n.replicas, r.id)
	n.closing = append(n.closing, r)
}

// forgetMembers removes the members of a pool whose log could not be opened.
func (p *poolReplica) forgetMembers() {
	maps.DeleteFunc(p.own.n.replicas, func(_ raftstore.GroupID, r *replica) bool { return r.first == p.own })
}

// Attach implements raftstore.Machine.
func (p *poolReplica) Attach(g raftstore.Group) { p.Pool.Attach(poolGroup{g, p}) }

// Restore implements raftstore.Machine.
func (p *poolReplica) Restore(s raftstore.Source) error {
	err := p.Pool.Restore(s)
	clear(p.live)
	held := p.Snapshot()
	for first, n := range held.Bodies {
		for seq := first.Seq; seq < first.Seq+n; seq++ {
			p.live[raftstore.BodyRef{Term: first.Term, Seq: seq}] = true
		}
	}
	for c := range held.LargeBodies {
		p.live[c.Ref] = true
	}
	return err
}

// Apply implements raftstore.Machine.
func (p *poolReplica) Apply(t raftstore.Term, i raftstore.Index, items []raftstore.Item) {
	if p.own.n.o.bug == "wrongQueue" {
		items = p.misdirected(items)
	}
	for _, item := range items {
		if item.HasBody {
			p.live[item.Body.Ref] = true
		}
	}
	p.Pool.Apply(t, i, items)
	if l := p.own.n.check.ledger(p.own.id); l.entries[i].term == t { // the pool's record has seen only its own items
		sum := l.entries[i]
		sum.items = len(items)
		l.entries[i] = sum
	}
	var queues int
	for _, r := range p.own.n.replicas {
		if r.isMember() && r.applied == i {
			queues++
		}
	}
	if queues > 1 {
		p.own.n.stats.rule(entryShared)
	}
}

// Appended implements raftstore.Machine.
func (p *poolReplica) Appended(tag uint64, t raftstore.Term, i raftstore.Index) {
	p.own.n.check.ledger(p.own.id).noteWritten(raftstore.Mark{Term: t, Index: i}, p.written[tag])
	delete(p.written, tag)
	p.Pool.Appended(tag, t, i)
}

// misdirected gives the first proposal of an entry to the first member, if its body is long. Its head names the queue.
func (p *poolReplica) misdirected(items []raftstore.Item) []raftstore.Item {
	const longBody = 10_000
	if len(items) < 2 || items[1].Body.Length < longBody {
		return items
	}
	items = slices.Clone(items)
	items[0].Command = slices.Clone(items[0].Command)
	items[0].Command[1] = byte(p.Members()[0])
	return items
}

// poolGroup shows the checker what a pool proposes, and which bodies it releases.
type poolGroup struct {
	raftstore.Group
	p *poolReplica
}

// Propose implements raftstore.Group.
func (g poolGroup) Propose(b *raftstore.Batch) error {
	g.p.written[b.Tag] = b.Written
	return g.Group.Propose(b)
}

// Release implements raftstore.Group.
func (g poolGroup) Release(ref raftstore.BodyRef) { g.ReleaseRun(ref, 1) }

// ReleaseRun implements raftstore.Group.
func (g poolGroup) ReleaseRun(first raftstore.BodyRef, n uint64) {
	k := g.p.own.n.check
	for seq := first.Seq; seq < first.Seq+n; seq++ {
		b, stored := k.bodies[queue.Ref{Term: uint64(first.Term), Seq: seq}]
		if stored && !k.ledger(b.queue).deleted && !k.hasLeft(b.queue, b.offset) && !k.outdated(g.p.own) {
			k.fail("G1 %v releases the body of g%d at offset %d, which is still there", g.p.own, b.queue, b.offset)
			return
		}
		delete(g.p.live, raftstore.BodyRef{Term: first.Term, Seq: seq})
	}
	g.Group.ReleaseRun(first, n)
}

// storedBody says whose a body of a pool is.
type storedBody struct {
	queue  raftstore.GroupID
	offset uint64
}

// ReleaseRun implements raftstore.Group.
func (g watchedGroup) ReleaseRun(first raftstore.BodyRef, n uint64) {
	k := g.r.n.check
	next, stored := k.bodies[queue.Ref{Term: uint64(first.Term), Seq: first.Seq + n}]
	if k.o.bug == "releaseNeighbour" && stored && next.queue != g.r.id && !k.hasLeft(next.queue, next.offset) &&
		!k.ledger(next.queue).deleted {
		n++
	}
	g.Group.ReleaseRun(first, n)
}

// poolOf returns the node's replica of the run's pool, or nil.
func (n *node) poolOf() *poolReplica {
	if n.pool == nil || n.replicas[n.pool.id] == nil {
		return nil
	}
	return n.replicas[n.pool.id].pool
}

// requestMember does what a request for a queue does at the leader of its pool.
func (n *node) requestMember(id raftstore.GroupID) {
	k, found := n.controller.state.QueueOf(uint64(id))
	p := n.poolOf()
	if r := n.replicas[id]; !found || p == nil || !p.Leads() || k.Status.ObservedGeneration == 0 ||
		k.Status.Destroying || (r != nil && r.leads()) {
		return
	}
	_, _ = n.controller.Ensure(k) // the reconciler repeats it
	n.wake()
}

// ensureMember is controller.Ensure for a queue of a pool.
func (c *controller) ensureMember(k control.Queue) (bool, error) {
	p := c.n.poolOf()
	q := p.Use(k.Metadata.UID)
	if q == nil {
		return false, nil
	}
	if q.Leadership().Local == nil {
		q.SetSpec(k.Spec, false)
		if !p.Serve(k.Metadata.UID) {
			return false, nil
		}
		if q.Owned() {
			c.n.stats.rule(memberOwned)
		}
		if err := q.Start(c.n.store.Identity().Incarnation << 32); err != nil {
			return false, err
		}
	}
	return c.adopt(c.replica(k), k)
}

// Leads implements control.PoolRuntime.
func (c *controller) Leads(uint64) bool { return c.n.poolOf() != nil && c.n.poolOf().Leads() }

// IsClosed implements control.PoolRuntime.
func (c *controller) IsClosed(_, uid uint64) bool { return c.n.poolOf().IsClosed(uid) }

// Follow implements control.PoolRuntime.
func (c *controller) Follow(k *control.Queue) {
	if r := c.replica(*k); r != nil && !r.leads() {
		r.queue.SetSpec(k.Spec, false)
	}
}

// Join implements control.PoolRuntime.
func (c *controller) Join(_ uint64, k control.Queue, version uint64) (bool, error) {
	return c.n.poolOf().Join(k.Metadata.UID, k.Metadata.Name, version, k.Status.ObservedGeneration > 0)
}

// Leave implements control.PoolRuntime.
func (c *controller) Leave(_ uint64, k control.Queue) (bool, error) {
	return c.n.poolOf().Leave(k.Metadata.UID, k.Metadata.ResourceVersion)
}

// LeaveAll implements control.PoolRuntime.
func (c *controller) LeaveAll(_ uint64, deleted func(uint64) bool, version uint64) (bool, error) {
	return c.n.poolOf().LeaveAll(deleted, version)
}
