package raftstore

import (
	"cmp"
	"slices"

	"weida/raftstore/internal/base"
)

// ranking orders the voters of a group for an election. Every voter computes the same order from the same facts. If
// their facts differ, two campaign or one waits longer, and the election still ends.
type ranking struct {
	group   GroupID
	members *membership
	nodes   nodeView

	preferred ReplicaID // ReplicaOptions.Preferred; 0 once a leader was known
	former    ReplicaID // the last leader that was known; 0 for none
	idle      bool      // nobody waits for the election, so a node that opens its groups counts as down
}

// turn returns this replica's turn, without firstBusy.
func (k *ranking) turn() (t turn) {
	conf, self := k.members.conf, Member{Replica: k.members.self, Node: k.members.node}
	if k.idle && k.nodes.opening(self.Node) {
		return turn{alone: true}
	}
	for _, m := range conf.members {
		if !conf.votes(m.Replica) || !k.up(m) || k.compare(m, self) >= 0 {
			continue
		}
		if t.rank++; t.rank == 1 || k.compare(m, t.first) < 0 {
			t.first = m
		}
	}
	t.quorum = k.majorityUp(conf.state.Voters) && (!conf.joint() || k.majorityUp(conf.state.VotersOutgoing))
	t.alone = !t.quorum && !slices.ContainsFunc(conf.members, func(m Member) bool {
		return m.Replica != self.Replica && k.up(m)
	})
	t.preferredOther = k.preferred != self.Replica && conf.votes(k.preferred) && len(conf.members) > 1
	return t
}

// compare puts the former leader last, because it has just failed. Then it prefers the better disk, and then the
// preferred voter. A hash of the group decides the rest, which spreads a dead node's groups over the other nodes.
func (k *ranking) compare(a, b Member) int {
	last := func(is bool) int {
		if is {
			return 1
		}
		return 0
	}
	disk := func(m Member) DiskState { return k.nodes.DiskOf(m.Node) & base.DiskStates }
	hash := func(m Member) uint64 { return replicaHash(k.group, m.Replica) }
	return cmp.Or(
		last(a.Replica == k.former)-last(b.Replica == k.former), cmp.Compare(disk(a), disk(b)),
		last(a.Replica != k.preferred)-last(b.Replica != k.preferred), cmp.Compare(hash(a), hash(b)),
	)
}

func (k *ranking) up(m Member) bool {
	_, up := k.nodes.epochOf(m.Node)
	return up && !(k.idle && k.nodes.opening(m.Node)) || m.Replica == k.members.self
}

func (k *ranking) majorityUp(voters []ReplicaID) bool {
	n := 0
	for _, m := range k.members.conf.members {
		if slices.Contains(voters, m.Replica) && k.up(m) {
			n++
		}
	}
	return n > len(voters)/2
}

// replicaHash is the same on every node and in every release.
func replicaHash(g GroupID, id ReplicaID) uint64 { return scramble(scramble(uint64(g)) + uint64(id)) }

// scramble is one step of the generator SplitMix64.
func scramble(x uint64) uint64 {
	x += 0x9e3779b97f4a7c15
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}
