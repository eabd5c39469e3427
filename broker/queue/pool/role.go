package pool

import "weida/raftstore"

// role is the argument of a call of Role.
type role struct {
	role   raftstore.Role
	term   raftstore.Term
	leader raftstore.Leader
}

// Role implements raftstore.Machine. A member leads only from Serve to the end of that term.
func (p *Pool) Role(r raftstore.Role, term raftstore.Term, leader raftstore.Leader) {
	p.mu.Lock()
	defer p.mu.Unlock()
	continues := p.Leads() && p.role.role == r && p.role.term == term
	isNew := p.role == nil || p.role.role != r || p.role.leader != leader
	p.role = &role{r, term, leader}
	if !continues {
		p.endChanges()
	}
	p.updateLeadsLocked()
	p.o.Own.Role(r, term, leader)
	if isNew {
		p.o.LeaderChanged()
	}
	open := p.openLocked()
	for _, in := range open {
		in.served.Store(in.served.Load() && continues)
		in.staleRole = true
	}
	for _, in := range p.awaiting {
		p.updateRoleLocked(in)
	}
	p.updateRolesLocked(open)
}

// updateRolesLocked tells the first members of a list the pool's role, and the others later. Telling all at once would
// stop the group for longer than an election timeout. Meanwhile a member is told before its next entry or answer.
func (p *Pool) updateRolesLocked(list []*instance) {
	n := min(len(list), p.o.RolesAtOnce)
	for _, in := range list[:n] {
		p.updateRoleLocked(in)
	}
	if n == len(list) {
		return
	}
	latest := p.role
	p.o.Later(func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.role == latest {
			p.updateRolesLocked(list[n:])
		}
	})
}

// updateRoleLocked tells a member the pool's role, unless it knows it.
func (p *Pool) updateRoleLocked(in *instance) {
	if in.staleRole && !in.stopped.Load() {
		in.staleRole = false
		p.tellRoleLocked(in)
	}
}

// tellRoleLocked gives a member the pool's role. One that is not served follows, or has no role in a group of one.
func (p *Pool) tellRoleLocked(in *instance) {
	switch r := p.role; {
	case r == nil:
	case in.served.Load() || (r.role != raftstore.LeaderRole && r.role != raftstore.Owner):
		in.machine.Role(r.role, r.term, r.leader)
	case r.role == raftstore.LeaderRole:
		in.machine.Role(raftstore.Follower, r.term, r.leader)
		p.o.Changed(in.uid)
	default:
		p.o.Changed(in.uid)
	}
}

func (p *Pool) updateLeadsLocked() {
	p.leads.Store(p.role != nil && !p.stopped &&
		(p.role.role == raftstore.Owner || (p.role.role == raftstore.LeaderRole && p.halted == nil)))
}
