package raftstore

import (
	"cmp"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"weida/raftstore/internal/codec"
)

// config is a group's configuration as of one entry: its voters and learners, and their nodes. It is immutable.
type config struct {
	index   Index // of the entry or snapshot that holds it
	term    Term  // of that entry; 0 if it is not known
	state   codec.ConfState
	members []Member // every replica in state, sorted by ID
}

// pendingConfig is a configuration change that is in the log but not yet applied.
type pendingConfig struct {
	index   Index
	members []Member // nil if the change leaves joint consensus
}

func (c *config) joint() bool { return len(c.state.VotersOutgoing) > 0 }

// find returns the member with the given ID.
func (c *config) find(id ReplicaID) (Member, bool) {
	for _, m := range c.members {
		if m.Replica == id {
			return m, true
		}
	}
	return Member{}, false
}

// votes reports whether a replica is a voter. During joint consensus, outgoing voters count too.
func (c *config) votes(id ReplicaID) bool {
	return slices.Contains(c.state.Voters, id) || slices.Contains(c.state.VotersOutgoing, id)
}

// covers reports whether every member of o is in c.
func (c *config) covers(o *config) bool {
	for _, m := range o.members {
		if _, ok := c.find(m.Replica); !ok {
			return false
		}
	}
	return true
}

// target returns the members that remain after joint consensus. Outside of it, those are the current ones.
func (c *config) target() []Member {
	if !c.joint() {
		return c.members
	}
	var list []Member
	for _, m := range c.members {
		switch {
		case slices.Contains(c.state.Voters, m.Replica):
			list = append(list, Member{Replica: m.Replica, Node: m.Node, Learner: false})
		case slices.Contains(c.state.Learners, m.Replica), slices.Contains(c.state.LearnersNext, m.Replica):
			list = append(list, Member{Replica: m.Replica, Node: m.Node, Learner: true})
		}
	}
	return list
}

// head returns the head of a snapshot with this configuration.
func (c *config) head() codec.SnapshotHead {
	return codec.SnapshotHead{Conf: c.state, Members: c.members}
}

// next returns the configuration after the change at index i. state is Raft's result. The members' nodes come from
// rows, the change's table, or else from c.
func (c *config) next(i Index, state *raftpb.ConfState, rows []Member) *config {
	n := &config{index: i, state: fromRaft(state)}
	add := func(list []ReplicaID) {
		for _, id := range list {
			if _, ok := n.find(id); ok {
				continue
			}
			k := slices.IndexFunc(rows, func(m Member) bool { return m.Replica == id })
			var row Member
			if k >= 0 {
				row = rows[k]
			} else if m, ok := c.find(id); ok {
				row = m
			} else {
				panic(fmt.Sprintf("bug: raftstore: replica %d is in no member table", uint64(id)))
			}
			row.Learner = !n.votes(id)
			n.members = append(n.members, row)
			sortMembers(n.members)
		}
	}
	for _, list := range n.state.Lists() {
		add(*list)
	}
	return n
}

func sortMembers(list []Member) {
	slices.SortFunc(list, func(a, b Member) int { return cmp.Compare(a.Replica, b.Replica) })
}

// newConfig returns the configuration with exactly these members.
func newConfig(i Index, members []Member) *config {
	c := &config{index: i, members: slices.Clone(members)}
	sortMembers(c.members)
	for _, m := range c.members {
		if m.Learner {
			c.state.Learners = append(c.state.Learners, m.Replica)
		} else {
			c.state.Voters = append(c.state.Voters, m.Replica)
		}
	}
	return c
}

func fromRaft(s *raftpb.ConfState) codec.ConfState {
	return codec.ConfState{
		Voters:         idsOf(s.GetVoters()),
		Learners:       idsOf(s.GetLearners()),
		VotersOutgoing: idsOf(s.GetVotersOutgoing()),
		LearnersNext:   idsOf(s.GetLearnersNext()),
		AutoLeave:      s.GetAutoLeave(),
	}
}

func idsOf(list []uint64) []ReplicaID {
	ids := make([]ReplicaID, 0, len(list))
	for _, id := range list {
		ids = append(ids, ReplicaID(id))
	}
	slices.Sort(ids)
	return ids
}

// changeTo returns the change that enters joint consensus between a configuration and the given members. The leader
// proposes a second entry to leave it.
func changeTo(from *config, members []Member) *raftpb.ConfChangeV2 {
	cc := &raftpb.ConfChangeV2{
		Transition: raftpb.ConfChangeTransition_ConfChangeTransitionJointExplicit.Enum(),
		Context:    codec.AppendMembers(nil, members),
	}
	add := func(k raftpb.ConfChangeType, id ReplicaID) {
		cc.Changes = append(cc.Changes, &raftpb.ConfChangeSingle{Type: k.Enum(), NodeId: new(uint64(id))})
	}
	for _, m := range members {
		was, ok := from.find(m.Replica)
		switch {
		case ok && was.Learner == m.Learner:
		case m.Learner:
			add(raftpb.ConfChangeAddLearnerNode, m.Replica)
		default:
			add(raftpb.ConfChangeAddNode, m.Replica)
		}
	}
	for _, m := range from.members {
		if !slices.ContainsFunc(members, func(n Member) bool { return n.Replica == m.Replica }) {
			add(raftpb.ConfChangeRemoveNode, m.Replica)
		}
	}
	return cc
}
