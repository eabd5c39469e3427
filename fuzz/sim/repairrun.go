package main

import (
	"fmt"
	"slices"

	"weida/broker/control"
	"weida/raftstore"
)

// A repair run is a maintenance run of five nodes whose queues have no pins. The control leader moves their replicas.

// repairAfter is the shortest that a cluster accepts.
const repairAfter = 10 * second

// loseNode kills a node that has a replica. The node returns during its repair or after it. A drain and a rebalance
// follow.
func (c *cluster) loseNode() {
	after := control.Duration(repairAfter.duration())
	c.registry.commit(control.Command{SetPlacement: &control.SetPlacement{RepairAfter: &after}})
	lost := c.nodeWithReplica()
	lost.killed()
	c.after(repairAfter, func() { c.awaitRepair(lost) })
}

// awaitRepair boots the lost node some time after the first move has begun.
func (c *cluster) awaitRepair(lost *node) {
	if !slices.ContainsFunc(c.groups, c.registry.moving) {
		if c.calm {
			c.fail("no repair has begun for %v", lost)
		} else {
			c.after(10*millisecond, func() { c.awaitRepair(lost) })
		}
		return
	}
	c.after(c.between(0, pick(c.loop, []micros{100 * millisecond, 3 * second})), func() {
		if c.registry.state.LoadOf(uint64(lost.id)).Replicas == 0 {
			c.stats.rule(repaired)
		} else {
			c.stats.rule(returnsInRepair)
		}
		lost.boot()
		c.after(c.between(0, second), c.drainNode)
	})
}

// drainNode drains a node for up to three seconds, and then asks for a rebalance.
func (c *cluster) drainNode() {
	id := c.nodeWithReplica().id
	c.registry.mutateNode(control.NodeDrain, nodeName(id))
	c.after(c.between(0, 3*second), func() {
		if c.registry.state.LoadOf(uint64(id)).Replicas == 0 {
			c.stats.rule(drained)
		}
		c.registry.mutateNode(control.NodeUndrain, nodeName(id))
		c.registry.commit(control.Command{SetPlacement: &control.SetPlacement{Rebalancing: new(true)}})
	})
}

func (c *cluster) nodeWithReplica() *node {
	return c.node(raftstore.NodeID(pick(c.loop, c.registry.queue(c.groups[0]).Status.Placement).Number))
}

func (r *registry) moving(g *group) bool { return r.queue(g).Status.Step != control.Steady }

func (r *registry) mutateNode(verb control.Verb, name string) {
	m := control.Mutation{Verb: verb, Kind: control.KindNode, Name: name, At: r.c.unixMilli()}
	if result := r.commit(control.Command{Mutation: &m}); result.Err != nil {
		panic(fmt.Sprintf("bug: sim: %s %s: %v", verb, name, result.Err))
	}
}
