package pool

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"

	"weida/broker/queue"
	"weida/internal/lists"
	"weida/raftstore"
)

// emptyState is the state of a queue that has just joined.
var emptyState = &closedState{encoded: new(queue.State).Snapshot()}

// roster says who the members are. Its exported methods, and those of Pool that join and leave, never wait for a
// machine. Their caller may therefore hold a lock that a machine takes.
type roster struct {
	leads atomic.Bool // changes under Pool.mu

	rosterMu sync.Mutex
	// These two change under both rosterMu and Pool.mu.
	members []*member // in order of uid
	leftAt  uint64    // the highest registry version of a leave

	changing map[uint64]bool // guarded by rosterMu; the uids whose join or leave this node has proposed
}

// Leads reports whether this replica is the pool's leader or its owner.
func (r *roster) Leads() bool { return r.leads.Load() }

// Has reports whether a queue is a member.
func (r *roster) Has(uid uint64) bool {
	r.rosterMu.Lock()
	defer r.rosterMu.Unlock()
	return r.memberLocked(uid) != nil
}

// Len counts the members.
func (r *roster) Len() int {
	r.rosterMu.Lock()
	defer r.rosterMu.Unlock()
	return len(r.members)
}

// IsClosed reports whether a queue is a member, and is closed.
func (r *roster) IsClosed(uid uint64) bool {
	r.rosterMu.Lock()
	defer r.rosterMu.Unlock()
	m := r.memberLocked(uid)
	return m != nil && m.closed.Load() != nil
}

func (r *roster) setMembers(change func()) {
	r.rosterMu.Lock()
	defer r.rosterMu.Unlock()
	change()
}

func (r *roster) noteLeave(version uint64) {
	r.setMembers(func() { r.leftAt = max(r.leftAt, version) })
}

func (r *roster) endChange(uid uint64) { r.setMembers(func() { delete(r.changing, uid) }) }

func (r *roster) endChanges() { r.setMembers(func() { clear(r.changing) }) }

// Join reports whether a queue is a member, and otherwise proposes that. Options.Changed is called when the entry is
// durable. version is that of a registry in which the queue is not being destroyed. wasReady says that it has been
// a member, so a recovery must have lost it.
func (p *Pool) Join(uid uint64, name string, version uint64, wasReady bool) (done bool, err error) {
	p.rosterMu.Lock()
	defer p.rosterMu.Unlock()
	if p.memberLocked(uid) != nil {
		return !p.changing[uid], nil
	}
	if version < p.leftAt {
		return false, nil // the join would be void until the caller's registry has caught up
	}
	return false, p.proposeChange(&command{kind: kindJoin, uid: uid, name: name, version: version, lost: wasReady})
}

// Leave reports whether a queue is no member and cannot become one, and otherwise proposes that. version is that of a
// registry in which the queue is being destroyed. A join that is still under way has a lower one.
func (p *Pool) Leave(uid, version uint64) (done bool, err error) {
	p.rosterMu.Lock()
	defer p.rosterMu.Unlock()
	if p.memberLocked(uid) == nil && p.leftAt >= version {
		return !p.changing[uid], nil
	}
	return false, p.proposeChange(&command{kind: kindLeave, uid: uid, version: version})
}

// LeaveAll is Leave for the members that a registry with a version has deleted.
func (p *Pool) LeaveAll(deleted func(uid uint64) bool, version uint64) (done bool, err error) {
	p.rosterMu.Lock()
	defer p.rosterMu.Unlock()
	for _, m := range p.members {
		if err == nil && deleted(m.uid) {
			err = p.proposeChange(&command{kind: kindLeave, uid: m.uid, version: version})
		}
	}
	return err == nil && len(p.changing) == 0, err
}

// proposeChange proposes a join or a leave, unless one for that queue is under way. The caller holds rosterMu.
func (p *Pool) proposeChange(c *command) error {
	if !p.Leads() {
		return &raftstore.NotLeaderError{Group: p.o.Own.Queue().ID()}
	}
	if p.changing[c.uid] {
		return nil
	}
	err := p.propose(proposal{uid: c.uid}, raftstore.Batch{Items: []raftstore.Item{{Command: c.encode()}}, Urgent: true})
	if err == nil {
		p.changing[c.uid] = true
	}
	return err
}

// change is an applied join or leave.
type change struct {
	uid   uint64
	index raftstore.Index
}

// changedLocked ends the wait for a join or a leave. An owner applies an entry before its flush, and waits for that.
func (p *Pool) changedLocked(c change) {
	if p.role != nil && p.role.role == raftstore.Owner {
		p.unflushed = append(p.unflushed, c)
	} else {
		p.endChangeLocked(c.uid)
	}
}

func (p *Pool) flushedLocked(flushed raftstore.Index) {
	for len(p.unflushed) > 0 && p.unflushed[0].index <= flushed {
		p.endChangeLocked(p.unflushed[0].uid)
		p.unflushed = p.unflushed[1:]
	}
}

func (p *Pool) endChangeLocked(uid uint64) {
	p.endChange(uid)
	p.o.Changed(uid)
}

// joinLocked applies a join. One from an older registry than a leave is void, because its queue may be the one that
// has left.
func (p *Pool) joinLocked(c *command, entry raftstore.Mark) {
	k, found := p.findLocked(c.uid)
	if found || c.version < p.leftAt {
		return
	}
	p.setMembers(func() { p.members = slices.Insert(p.members, k, newMember(c.uid, c.name)) })
	if c.lost {
		in := p.useLocked(c.uid)
		in.machine.Lost(raftstore.Mark{Term: entry.Term, Index: entry.Index - 1}, entry.Term)
		p.awaitLocked(in)
	}
}

// leaveLocked removes a queue, and releases its bodies.
func (p *Pool) leaveLocked(uid uint64) {
	k, found := p.findLocked(uid)
	if !found {
		return
	}
	var state raftstore.BodySource = p.members[k].closed.Load()
	if in := p.open[uid]; in != nil {
		state = in.machine.Snapshot()
		p.stopLocked(in)
	}
	p.setMembers(func() { p.members = slices.Delete(p.members, k, k+1) })
	p.o.Left(uid)
	for first, n := range state.Bodies {
		p.group.ReleaseRun(first, n)
	}
	for c := range state.LargeBodies {
		p.group.Release(c.Ref)
	}
}

// findLocked needs either lock.
func (r *roster) findLocked(uid uint64) (place int, found bool) {
	return slices.BinarySearchFunc(r.members, uid, func(m *member, uid uint64) int { return cmp.Compare(m.uid, uid) })
}

// memberLocked returns nil if the queue is no member.
func (r *roster) memberLocked(uid uint64) *member {
	if k, found := r.findLocked(uid); found {
		return r.members[k]
	}
	return nil
}

// Members returns the uids of the members, in rising order.
func (r *roster) Members() []uint64 {
	r.rosterMu.Lock()
	defer r.rosterMu.Unlock()
	return lists.Map(r.members, func(m *member) uint64 { return m.uid })
}
