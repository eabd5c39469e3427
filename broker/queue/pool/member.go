package pool

import (
	"sync"
	"sync/atomic"

	"weida/broker/queue/engine"
	"weida/raftstore"
)

// member is a queue that has joined.
type member struct {
	uid    uint64
	name   string
	closed atomic.Pointer[closedState] // nil while it is open; it changes under Pool.mu
	past   *engine.Past                // of its last engine; may be nil
}

func newMember(uid uint64, name string) *member {
	m := &member{uid: uid, name: name}
	m.closed.Store(emptyState)
	return m
}

// instance is the engine of a member, from its opening until it stops.
type instance struct {
	uid     uint64
	machine Machine

	// proposing is held during a proposal, and while stopped is set.
	proposing sync.Mutex
	stopped   atomic.Bool
	served    atomic.Bool // it knows that it leads; it changes under Pool.mu
	pending   share       // guarded by proposalTable.mu

	// guarded by Pool.mu
	large     bool // its state has exceeded closedBytesMax, and has had no entry since
	used      bool // since the last CloseIdle
	awaits    bool // it is in Pool.awaiting
	collected bool // it is in Pool.collected
	staleRole bool // it has not been told the pool's latest role
	items     []raftstore.Item
	state     *lazyState // of the latest snapshot; nil after a change
}

// closedBytesMax is the largest state of a closed member. Opening a larger one would hold up the other members.
const closedBytesMax = 64 << 10

// itemsKept is the largest capacity that an instance keeps for the items of its next entry.
const itemsKept = 16

// apply passes the collected items to the machine.
func (in *instance) apply(t raftstore.Term, i raftstore.Index) {
	in.changingLocked().Apply(t, i, in.items)
	clear(in.items)
	in.items = in.items[:0]
	in.collected = false
	in.large = false
	if cap(in.items) > itemsKept {
		in.items = nil
	}
}

// Use returns the engine of a member, and opens it if it is closed. It returns nil for any other queue. The engine
// stays open through the next CloseIdle. Only the pool may stop it.
func (p *Pool) Use(uid uint64) *engine.Queue {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.stopped {
		return nil
	}
	if in := p.useLocked(uid); in != nil {
		return in.machine.Queue()
	}
	return nil
}

// Serve tells an open member that it leads, if the pool does. The caller has given the member its present spec. Serve
// reports whether the member has begun to lead.
func (p *Pool) Serve(uid uint64) (begun bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	in := p.open[uid]
	if in == nil || in.served.Load() || !p.Leads() {
		return false
	}
	p.updateRoleLocked(in)
	in.served.Store(true)
	p.tellRoleLocked(in)
	p.tellMarksLocked(in) // a leader looks for work when the marks move
	return true
}

// tellMarksLocked gives a member the latest marks.
func (p *Pool) tellMarksLocked(in *instance) {
	if p.marks == nil {
		p.awaitLocked(in)
		return
	}
	in.machine.Moved(*p.marks)
	if in.machine.AwaitsMarks() {
		p.awaitLocked(in)
	}
}

// useLocked returns the instance of a member, which it opens if necessary, or nil for any other queue.
func (p *Pool) useLocked(uid uint64) *instance {
	if in := p.open[uid]; in != nil {
		in.used = true
		p.updateRoleLocked(in)
		return in
	}
	m := p.memberLocked(uid)
	if m == nil {
		return nil
	}
	in, err := p.startLocked(m, m.closed.Load())
	if err != nil {
		panic("bug: pool: a closed queue cannot be opened: " + err.Error())
	}
	p.informLocked(in)
	return in
}

// startLocked opens a closed member with a state.
func (p *Pool) startLocked(m *member, state raftstore.Source) (*instance, error) {
	in := &instance{uid: m.uid, machine: p.o.Open(m.uid, m.name), used: true}
	if m.past != nil {
		in.machine.Queue().Continue(m.past)
	}
	in.machine.Attach(&memberGroup{p.group, p, in})
	p.open[m.uid] = in
	m.closed.Store(nil)
	m.past = nil
	if state == raftstore.Source(emptyState) {
		return in, nil
	}
	return in, in.machine.Restore(state)
}

// informLocked tells a member that has just been opened what the group has told the pool.
func (p *Pool) informLocked(in *instance) {
	p.o.Opened(in.machine.Queue())
	p.tellRoleLocked(in)
	p.tellMarksLocked(in)
	if p.halted != nil {
		in.machine.Halted(p.halted)
	}
}

// CloseIdle closes the members that are idle, and have not been used since the last call.
func (p *Pool) CloseIdle() {
	p.closing.Lock() // another call would clear instance.used while this one has an old state
	defer p.closing.Unlock()
	p.mu.Lock()
	open := p.openLocked()
	p.mu.Unlock()
	for _, in := range open {
		p.closeIfUnused(in)
	}
}

// closeIfUnused encodes the state without the lock, because a large one would hold up the other members.
func (p *Pool) closeIfUnused(in *instance) {
	p.mu.Lock()
	unused := in.isUnusedLocked()
	in.used = false
	var state raftstore.BodySource
	if unused {
		state = in.machine.Snapshot()
	}
	p.mu.Unlock()
	if !unused {
		return
	}
	closed := encodeState(state)
	p.mu.Lock()
	defer p.mu.Unlock()
	in.large = len(closed.encoded) > closedBytesMax
	if in.isUnusedLocked() && p.mayStopLocked(in) {
		p.closeLocked(in, closed)
	}
}

func (in *instance) isUnusedLocked() bool {
	requested := in.machine.Queue().TakeUsed()
	return !requested && !in.used && !in.large && !in.staleRole && !in.stopped.Load() && in.isIdleLocked()
}

// isIdleLocked reports whether nothing but a request can change the queue.
func (in *instance) isIdleLocked() bool {
	q := in.machine.Queue()
	idleness, policy := q.Idleness(), q.Policy()
	return idleness.Idle && !idleness.Timed && policy.AutoDelete == 0 && policy.Expires == 0 && !in.machine.AwaitsMarks()
}

// mayStopLocked keeps an idle member from proposing, unless it has just done so, or a request has found it.
func (p *Pool) mayStopLocked(in *instance) bool {
	in.proposing.Lock()
	defer in.proposing.Unlock()
	in.stopped.Store(p.proposals.shareOf(in).proposals == 0 && p.o.MayClose(in.machine.Queue()))
	return in.stopped.Load()
}

// closeLocked replaces the engine of a member by its state.
func (p *Pool) closeLocked(in *instance, state *closedState) {
	p.stopLocked(in)
	m := p.memberLocked(in.uid)
	m.closed.Store(state)
	m.past = in.machine.Queue().Past()
}

// stopLocked stops the engine of a member. It still gets the answers to its proposals.
func (p *Pool) stopLocked(in *instance) {
	in.stopped.Store(true)
	delete(p.open, in.uid)
	in.machine.Queue().Stop()
	p.o.Closed(in.machine.Queue())
}
