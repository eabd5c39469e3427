package pool

import (
	"cmp"
	"slices"

	"weida/broker/queue"
	"weida/raftstore"
)

// emptyState is the state of a queue that has just joined.
var emptyState = &closedState{encoded: new(queue.State).Snapshot()}

// Join reports whether a queue is a member, and otherwise proposes that. Options.Changed is called when the entry is
// durable. version is that of a registry in which the queue is not being destroyed. wasReady says that it has been
// a member, so a recovery must have lost it.
func (p *Pool) Join(uid uint64, name string, version uint64, wasReady bool) (done bool, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.memberLocked(uid) != nil {
		return !p.changing[uid], nil
	}
	if version < p.leftAt {
		return false, nil // the join would be void until the caller's registry has caught up
	}
	return false, p.changeLocked(&command{kind: kindJoin, uid: uid, name: name, version: version, lost: wasReady})
}

// Leave reports whether a queue is no member and cannot become one, and otherwise proposes that. version is that of a
// registry in which the queue is being destroyed. A join that is still under way has a lower one.
func (p *Pool) Leave(uid, version uint64) (done bool, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.memberLocked(uid) == nil && p.leftAt >= version {
		return !p.changing[uid], nil
	}
	return false, p.changeLocked(&command{kind: kindLeave, uid: uid, version: version})
}

// changeLocked proposes a join or a leave, unless one for that queue is under way.
func (p *Pool) changeLocked(c *command) error {
	if !p.leadsLocked() {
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
	switch {
	case !p.changing[c.uid]:
	case p.role.role == raftstore.Owner:
		p.unflushed = append(p.unflushed, c)
	default:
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
	delete(p.changing, uid)
	p.o.Changed(uid)
}

// joinLocked applies a join. One from an older registry than a leave is void, because its queue may be the one that
// has left.
func (p *Pool) joinLocked(c *command, entry raftstore.Mark) {
	k, found := p.findLocked(c.uid)
	if found || c.version < p.leftAt {
		return
	}
	p.members = slices.Insert(p.members, k, &member{uid: c.uid, name: c.name, closed: emptyState})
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
	state := p.stateLocked(p.members[k])
	if in := p.open[uid]; in != nil {
		p.stopLocked(in)
	}
	p.members = slices.Delete(p.members, k, k+1)
	for first, n := range state.Bodies {
		p.group.ReleaseRun(first, n)
	}
	for c := range state.LargeBodies {
		p.group.Release(c.Ref)
	}
}

func (p *Pool) findLocked(uid uint64) (place int, found bool) {
	return slices.BinarySearchFunc(p.members, uid, func(m *member, uid uint64) int { return cmp.Compare(m.uid, uid) })
}

// memberLocked returns nil if the queue is no member.
func (p *Pool) memberLocked(uid uint64) *member {
	if k, found := p.findLocked(uid); found {
		return p.members[k]
	}
	return nil
}

// Members returns the uids of the members, in rising order.
func (p *Pool) Members() []uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	uids := make([]uint64, len(p.members))
	for k, m := range p.members {
		uids[k] = m.uid
	}
	return uids
}
