package raftstore

import (
	"slices"
	"testing"
)

// slowRound makes one round of a node last for the given ticks in each of its groups. The other nodes go on meanwhile.
// The node must have an entry to apply in each group when it is stepped next.
func (c *cluster) slowRound(slow *node, ticks int) {
	for _, m := range slow.kvs {
		m.onApply = func(Index, []Item) {
			m.onApply = nil
			for range ticks {
				for _, n := range c.nodes {
					n.host.Tick()
				}
				c.settleWithout(slow)
			}
		}
	}
}

func (c *cluster) settleWithout(slow *node) {
	for worked := true; worked; {
		for worked = false; len(c.net) > 0; worked = true {
			c.deliver(0)
		}
		for _, n := range c.nodes {
			if n != slow {
				worked = n.host.Step() || worked
				worked = n.fl.Step() || worked
			}
		}
	}
}

func TestLongRoundMovesNoLeader(t *testing.T) {
	const groups = 24
	for name, c := range map[string]struct {
		nodes, ticks int
		follower     bool // the slow node is one
		moves        bool
	}{
		"a slow leader":                    {nodes: 3, ticks: 4},
		"the only follower is slow":        {nodes: 2, ticks: 4, follower: true},
		"a leader that is stuck in a call": {nodes: 3, ticks: 3 * ElectionTicksDefault, moves: true},
	} {
		t.Run(name, func(t *testing.T) {
			net := newClusterWith(t, c.nodes, 1, HostOptions{Shards: 1})
			terms := func() (list []Term) {
				for g := range GroupID(groups) {
					list = append(list, net.leader(g + 1).kvs[g+1].now().Term)
				}
				return list
			}
			for g := range GroupID(groups) {
				net.openAll(g+1, c.nodes)
			}
			before, slow := terms(), net.leader(1)
			if c.follower {
				slow = net.node(3 - slow.id)
			}
			net.slowRound(slow, c.ticks)
			for g := range GroupID(groups) {
				net.leads(g + 1).kvs[g+1].must(note("x"))
			}
			net.settle()
			net.tick(ElectionTicksDefault)
			if after := terms(); slices.Equal(after, before) == c.moves {
				t.Errorf("the terms were %v, and are %v", before, after)
			}
		})
	}
}
