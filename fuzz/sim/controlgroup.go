package main

import (
	"errors"
	"fmt"
	"slices"

	"weida/broker/control"
	"weida/raftstore"
)

// This file changes the members of the ideal control log. As in raftstore, only a learner that has caught up becomes a
// voter. A change takes effect at once.

// addNode records a new node with a disk of that size, and does not boot it.
func (r *registry) addNode(diskBytes int64) *node {
	n := newNode(r.c, raftstore.NodeID(controlIndex(len(r.log))))
	n.resize(diskBytes)
	r.c.nodes = append(r.c.nodes, n)
	result := r.commit(control.Command{Mutation: &control.Mutation{
		Verb: control.NodeAdd, Kind: control.KindNode, Name: n.String(), At: r.c.unixMilli(),
		Node: &control.NodeSpec{Fingerprint: n.key(), Address: n.String() + ":7443"},
	}})
	if result.Err != nil {
		panic(fmt.Sprintf("bug: sim: add %v: %v", n, result.Err))
	}
	return n
}

func (n *node) resize(diskBytes int64) {
	n.diskBytes = diskBytes
	n.disk.SetCapacity(diskBytes)
}

// groupAt returns the control group as a node sees it. A leader serves once it has applied the whole log.
func (r *registry) groupAt(n *node) control.Group {
	g := control.Group{Serves: n == r.leader && r.hasQuorum(n) && n.controlApplied == len(r.log)}
	for _, m := range r.members {
		m.CaughtUp = r.reaches(r.c.node(raftstore.NodeID(m.Number)))
		g.Members = append(g.Members, m)
	}
	return g
}

// reconfigure is control.LeaderRuntime.ReconfigureControl.
func (r *registry) reconfigure(from *node, want []control.Replica) error {
	g := r.groupAt(from)
	if !g.Serves {
		return errors.New("the node does not lead the control group")
	}
	var members []control.Member
	for _, w := range want {
		i := slices.IndexFunc(g.Members, func(m control.Member) bool { return m.Replica == w.Replica })
		if !w.Learner && (i < 0 || g.Members[i].Learner && !g.Members[i].CaughtUp) {
			return fmt.Errorf("replica %d has not caught up", w.Replica)
		}
		members = append(members, control.Member{Replica: w.Replica, Number: w.Number, Learner: w.Learner, Held: true})
	}
	r.c.note("registry: the control group has the members %+v", members)
	r.members = members
	return nil
}
