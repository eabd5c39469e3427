// Package pool runs many queues in one group of package raftstore. To raftstore, a [Pool] is one Machine. To the
// engine of each queue, it is a Group of its own.
//
// A queue joins and leaves by an entry of the group's log, and is then a member. A member is open while this node
// needs its engine. Otherwise it is closed, and is only its encoded state. docs/internals/design.md has the invariants.
//
// Begin with [Pool.Apply], which passes the items of an entry to their queues. membership.go has the joins and leaves,
// member.go opens and closes members, role.go passes on a change of leader, and proposals.go has the way of a proposal.
// The package starts no goroutine.
package pool

import (
	"maps"
	"slices"
	"sync"

	"weida/broker/queue/engine"
	"weida/raftstore"
)

// Machine is an engine.Machine, or a wrapper of one.
type Machine interface {
	raftstore.Machine
	Queue() *engine.Queue
	AwaitsMarks() bool
}

// Options connect a pool with its node. All are required. The functions must not block. Of the Pool, they may call
// only the methods of the roster.
type Options struct {
	// Own is the machine of the pool's own record. It gets every call that the pool gets, with its own items. Stopping
	// its queue stops the pool.
	Own Machine
	// Open returns the machine of a new engine for a member. It is from engine.NewMachineBeside, with that of Own.
	Open func(uid uint64, name string) Machine
	// Opened says that the engine of a member has its state. Other goroutines may use it from then on.
	Opened func(*engine.Queue)
	// MayClose is asked before an idle member closes. After true, the node must give no request that engine.
	MayClose func(*engine.Queue) bool
	// Closed says that the engine of a member has stopped. Opened may not have been called for it.
	Closed func(*engine.Queue)
	// Left says that a queue is no member any more.
	Left func(uid uint64)
	// Changed says that a queue may have joined or left, or waits for Serve.
	Changed func(uid uint64)
	// LeaderChanged says that the pool has another leader, or none.
	LeaderChanged func()
	// Later calls f on another goroutine.
	Later func(f func())
	// RolesAtOnce is how many members learn of a new role in one step.
	RolesAtOnce int
}

// Pool is this node's replica of a pool. Any goroutine may call the methods that are not of raftstore.Machine.
type Pool struct {
	roster
	o         Options
	group     raftstore.Group
	proposals proposalTable
	closing   sync.Mutex // held during CloseIdle, before mu

	// mu is held during every call of a machine, so a member can be opened on any goroutine.
	mu sync.Mutex
	// guarded by mu
	own       *instance
	open      map[uint64]*instance // by uid; without own
	awaiting  []*instance          // get the next marks
	unflushed []change             // the joins and leaves that an owner has applied, and has yet to flush
	role      *role                // nil until the first
	marks     *raftstore.Marks     // nil until the first
	halted    error
	stopped   bool

	collected []*instance // have items in the entry that is being applied
}

var _ raftstore.Machine = (*Pool)(nil)

// New returns an empty pool. The caller opens the group with it.
func New(o Options) *Pool {
	own := &instance{uid: ownUID, machine: o.Own}
	own.served.Store(true) // it gets the role of the group
	p := &Pool{o: o, own: own, open: make(map[uint64]*instance)}
	p.changing = make(map[uint64]bool)
	p.proposals.byTag = make(map[uint64]proposal)
	return p
}

// Attach implements raftstore.Machine.
func (p *Pool) Attach(g raftstore.Group) {
	p.group = g
	p.o.Own.Attach(&memberGroup{g, p, p.own})
}

// Apply implements raftstore.Machine. A queue gets all its items of the entry in one call. A leave takes effect after
// those.
func (p *Pool) Apply(t raftstore.Term, i raftstore.Index, items []raftstore.Item) {
	p.mu.Lock()
	defer p.mu.Unlock()
	var leaving []uint64
	for len(items) > 0 {
		c, err := decode(items[0].Command)
		if err != nil { // skipping it would let the replicas diverge
			panic("bug: pool: " + err.Error())
		}
		switch c.kind {
		case kindHead:
			p.collectLocked(c.uid, items[1:1+c.items])
		case kindJoin:
			p.joinLocked(&c, raftstore.Mark{Term: t, Index: i})
			p.changedLocked(change{c.uid, i})
		case kindLeave:
			p.noteLeave(c.version)
			leaving = append(leaving, c.uid)
		}
		items = items[1+c.items:]
	}
	p.own.apply(t, i)
	for _, in := range p.collected {
		in.apply(t, i)
		p.awaitLocked(in)
	}
	clear(p.collected)
	p.collected = p.collected[:0]
	for _, uid := range leaving {
		p.leaveLocked(uid)
		p.changedLocked(change{uid, i})
	}
}

// collectLocked keeps the items of a proposal for their queue. It releases the bodies of a queue that is no member.
func (p *Pool) collectLocked(uid uint64, items []raftstore.Item) {
	in := p.own
	if uid != ownUID {
		in = p.useLocked(uid)
	}
	if in == nil {
		for k := range items {
			if items[k].HasBody {
				p.group.Release(items[k].Body.Ref)
			}
		}
		return
	}
	if in != p.own && !in.collected {
		in.collected = true
		p.collected = append(p.collected, in)
	}
	in.items = append(in.items, items...)
}

// awaitLocked gives a member the next marks.
func (p *Pool) awaitLocked(in *instance) {
	if !in.awaits && in != p.own {
		in.awaits = true
		p.awaiting = append(p.awaiting, in)
	}
}

// Moved implements raftstore.Machine.
func (p *Pool) Moved(marks raftstore.Marks) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.marks = &marks
	p.o.Own.Moved(marks)
	p.flushedLocked(marks.Flushed)
	p.awaiting = slices.DeleteFunc(p.awaiting, func(in *instance) bool {
		if in.stopped.Load() {
			return true
		}
		in.machine.Moved(marks)
		in.awaits = in.machine.AwaitsMarks()
		return !in.awaits
	})
}

// openLocked returns the open members in order of uid.
func (p *Pool) openLocked() []*instance {
	list := make([]*instance, 0, len(p.open))
	for _, uid := range slices.Sorted(maps.Keys(p.open)) {
		list = append(list, p.open[uid])
	}
	return list
}

// Lost implements raftstore.Machine. Each member records the event.
func (p *Pool) Lost(after raftstore.Mark, term raftstore.Term) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.o.Own.Lost(after, term)
	for _, m := range p.members {
		in := p.useLocked(m.uid)
		in.changingLocked().Lost(after, term)
		p.awaitLocked(in)
	}
}

// DiscardAbsent implements raftstore.Machine.
func (p *Pool) DiscardAbsent(log *raftstore.LogReader) (n uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, m := range p.members {
		n += p.useLocked(m.uid).changingLocked().DiscardAbsent(log)
	}
	return n
}

// Halted implements raftstore.Machine.
func (p *Pool) Halted(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.halted = err
	p.updateLeadsLocked()
	p.o.Own.Halted(err)
	for _, in := range p.openLocked() {
		in.machine.Halted(err)
	}
}

// Overdue implements raftstore.Machine.
func (p *Pool) Overdue(last raftstore.Index, why error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.o.Own.Overdue(last, why)
	for _, in := range p.awaiting {
		in.machine.Overdue(last, why)
	}
}

// LeaderCommitted implements raftstore.Machine. The members share what Options.Own learns from it.
func (p *Pool) LeaderCommitted(commit raftstore.Index) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.o.Own.LeaderCommitted(commit)
}

// ListedBodies implements raftstore.Machine. No member has a history.
func (*Pool) ListedBodies() (n uint64, history bool) { return 0, false }

// stop ends the group, and then the engines of the members.
func (p *Pool) stop() {
	p.group.Stop()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.stopped = true
	p.updateLeadsLocked()
	for _, in := range p.openLocked() {
		p.stopLocked(in)
	}
}
