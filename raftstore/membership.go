package raftstore

import (
	"maps"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"weida/raftstore/internal/codec"
	"weida/segment"
	"weida/wal"
)

// routesMax bounds membership.routes.
const routesMax = 64

// membership tracks a group's configuration: the applied one, the changes in the log after it, and the node of each
// replica.
type membership struct {
	self ReplicaID
	node NodeID // of self

	conf    *config         // applied
	pending []pendingConfig // in the log and not applied, oldest first
	removed bool            // conf does not include self
	// recorded is false from the end of a joint configuration until its commit index is written (recordJointEnd).
	recorded bool
	// routes holds the nodes of senders that no known configuration names. A replica that was down for long may hear
	// only from members that were added since.
	routes    map[ReplicaID]NodeID
	misplaced uint64 // messages that checkAddress rejected
}

// appended notes an entry of the log, if it is a configuration change.
func (ms *membership) appended(e *segment.Entry) error {
	if e.Type == segment.EntryNormal {
		return nil
	}
	c, err := codec.ParseConfChange(e.Data)
	if err != nil {
		return err
	}
	ms.pending = append(ms.pending, pendingConfig{index: e.Index, members: c.Members})
	return nil
}

// truncated forgets the changes at or after an index.
func (ms *membership) truncated(from Index) {
	ms.pending = slices.DeleteFunc(ms.pending, func(c pendingConfig) bool { return c.index >= from })
}

// apply makes a committed change the configuration. state is raft's result, and members is the list in the entry.
func (ms *membership) apply(entry wal.Mark, state *raftpb.ConfState, members []Member) {
	ms.conf = ms.conf.next(entry.Index, state, members)
	ms.conf.term = entry.Term
	ms.pending = slices.DeleteFunc(ms.pending, func(c pendingConfig) bool { return c.index <= entry.Index })
	_, in := ms.conf.find(ms.self)
	ms.removed, ms.recorded = !in, ms.conf.joint() || off.recordJointEnd
}

// impliedCommit is the index of the last change that must be committed because another change follows it: a leader
// proposes a change only after it has applied the previous one. The stored commit index may be lower. A replica that
// restarted with an older configuration than one it had acted on could be elected by an outdated majority.
func (ms *membership) impliedCommit() Index {
	if n := len(ms.pending); n > 1 && !off.decided {
		return ms.pending[n-2].index
	}
	return 0
}

// changing reports whether a configuration change is in progress.
func (ms *membership) changing() bool { return ms.conf.joint() || len(ms.pending) > 0 }

// nodeOf returns the node that holds a replica.
func (ms *membership) nodeOf(id ReplicaID) (NodeID, bool) {
	if m, ok := ms.conf.find(id); ok {
		return m.Node, true
	}
	for _, c := range slices.Backward(ms.pending) {
		for _, m := range c.members {
			if m.Replica == id {
				return m.Node, true
			}
		}
	}
	n, ok := ms.routes[id]
	return n, ok
}

// replicaOn returns the newest replica on a node, other than this one.
func (ms *membership) replicaOn(n NodeID) (id ReplicaID, ok bool) {
	search := func(list []Member) {
		for _, m := range list {
			if m.Node == n && m.Replica != ms.self {
				id = max(id, m.Replica)
			}
		}
	}
	search(ms.conf.members)
	for _, c := range ms.pending {
		search(c.members)
	}
	return id, id != 0
}

// checkSender reports whether a message of a replica may come from a node. A replica that no known configuration names
// is bound to the first node from which it is heard.
func (ms *membership) checkSender(id ReplicaID, from NodeID) bool {
	if n, ok := ms.nodeOf(id); ok {
		return n == from
	}
	if ms.routes == nil || len(ms.routes) >= routesMax {
		ms.routes = make(map[ReplicaID]NodeID)
	}
	ms.routes[id] = from
	return true
}

// heardFrom reports whether a replica that no known configuration names has sent messages from a node.
func (ms *membership) heardFrom(n NodeID) bool {
	return slices.Contains(slices.Collect(maps.Values(ms.routes)), n)
}

// checkAddress reports whether a message is for this replica and passes checkSender.
func (ms *membership) checkAddress(to, sender ReplicaID, from NodeID) bool {
	ok := to == ms.self && ms.checkSender(sender, from)
	if !ok {
		ms.misplaced++
	}
	return ok
}

// checkMessage is checkAddress for a Raft message.
func (ms *membership) checkMessage(m *raftpb.Message, from NodeID) bool {
	return ms.checkAddress(ReplicaID(m.GetTo()), ReplicaID(m.GetFrom()), from)
}

// otherNodes calls fn for each other node that has a member, in order of replica, and then for the nodes that pending
// changes add.
func (ms *membership) otherNodes(fn func(NodeID)) {
	known := ms.conf.members
	for i, m := range known {
		if m.Replica != ms.self && m.Node != ms.node && !hasNode(known[:i], m.Node) {
			fn(m.Node)
		}
	}
	for _, c := range ms.pending {
		for i, m := range c.members {
			if m.Node != ms.node && !hasNode(known, m.Node) && !hasNode(c.members[:i], m.Node) {
				fn(m.Node)
			}
		}
	}
}

func hasNode(list []Member, n NodeID) bool {
	return slices.ContainsFunc(list, func(m Member) bool { return m.Node == n })
}

// alone reports whether no other node has a member.
func (ms *membership) alone() bool {
	alone := true
	ms.otherNodes(func(NodeID) { alone = false })
	return alone
}

// describe returns the membership as Status shows it at a commit index.
func (ms *membership) describe(commit Index) Replication {
	rep := Replication{
		Self: ms.self, Committed: ms.conf.members, Current: ms.conf.target(), Joint: ms.conf.joint() || !ms.recorded,
	}
	for _, c := range ms.pending {
		if c.members == nil {
			continue
		}
		if c.index <= commit {
			rep.Committed, rep.Joint = union(ms.conf.members, c.members), true
		}
		rep.Current = newConfig(0, c.members).members
	}
	return rep
}

// union returns the members of both lists. A member that votes in either is a voter.
func union(a, b []Member) []Member {
	list := slices.Clone(a)
	for _, m := range b {
		i := slices.IndexFunc(list, func(o Member) bool { return o.Replica == m.Replica })
		if i < 0 {
			list = append(list, m)
		} else if !m.Learner {
			list[i].Learner = false
		}
	}
	sortMembers(list)
	return list
}

// changing reports whether a configuration change is in progress.
func (rep *Replication) changing() bool {
	return rep.Joint || !slices.Equal(rep.Committed, rep.Current)
}
