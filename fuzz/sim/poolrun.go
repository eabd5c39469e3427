package main

import (
	"cmp"
	"fmt"
	"slices"

	"weida/broker/control"
	"weida/raftstore"
)

const (
	poolName = "pool"
	// remadeName is the name of the queue that is deleted and made again.
	remadeName = "remade"
)

// The cases of pool runs.
const (
	memberClosed       rule = "queue of a pool closes"
	memberOpened       rule = "closed queue of a pool opens"
	memberOpenedLoaded rule = "closed queue of a pool opens with messages"
	entryShared        rule = "entry with items of several queues"
	memberLeftLoaded   rule = "queue leaves its pool with messages"
	memberRemade       rule = "queue of a pool is made again"
	memberOwned        rule = "queue of a pool is served by an owner"
	memberLost         rule = "queue of a pool loses a confirmed message"
	poolResized        rule = "pool gets another number of replicas"
)

var poolCases = []rule{
	memberClosed, memberOpened, memberOpenedLoaded, entryShared, memberLeftLoaded, memberRemade, memberOwned, memberLost,
	poolResized, rule(raftstore.SnapshotInstalled),
}

// poolOptions turns the options of a seed into those of a pool run.
//
// It is a plain run, a work run or a written run whose queues are all in one pool, which an operator moves. Three more
// queues are used only now and then, so they close in between. Another is deleted with its messages and made again.
func poolOptions(o *options) {
	if o.seed%13 < 4 {
		writtenOptions(o)
	} else if o.seed%4 < 2 {
		workOptions(o)
	}
	o.pools = true
	o.raiseAt = 0
}

// pooled returns the spec of a queue in the run's pool, which it creates first.
func (c *cluster) pooled(spec control.QueueSpec) control.QueueSpec {
	if c.pool == nil {
		nodes := c.shuffled()[:pick(c.loop, c.poolSizes())]
		pool := pinned(control.QueueSpec{}, nodes...)
		if c.o.written {
			pool.Durability = control.Written
		}
		c.pool = c.createQueue(control.PoolRecord(poolName), pool)
	}
	pool := c.registry.queue(c.pool).Spec
	spec.Pool = poolName
	spec.Replicas = pool.Replicas
	spec.Durability = pool.Durability
	spec.Placement = control.PlacementSpec{}
	return spec
}

func (c *cluster) poolSizes() []int { return []int{1, 3, 3, 3, len(c.nodes)} }

// groupOf returns the record whose group holds a queue.
func (c *cluster) groupOf(g *group) *group { return cmp.Or(c.pool, g) }

// asPoolMutation turns the mutation of the pool's record into that of the pool.
func asPoolMutation(m control.Mutation) control.Mutation {
	to := control.Mutation{Verb: m.Verb, Kind: control.KindPool, Name: poolName, At: m.At}
	if spec := m.Queue; spec != nil {
		to.Pool = &control.PoolSpec{Replicas: spec.Replicas, Durability: spec.Durability, Placement: spec.Placement}
	}
	return to
}

// movePool takes the place of the move of a queue. It moves the pool, or its leadership, or does nothing. A work run
// keeps the number of replicas.
func (c *cluster) movePool() {
	spec, nodes := c.registry.queue(c.pool).Spec, c.shuffled()
	switch c.rng.IntN(4) {
	case 0:
		size := pick(c.loop, c.poolSizes())
		if c.o.work {
			size = spec.Replicas
		} else if size != spec.Replicas {
			c.stats.rule(poolResized)
		}
		c.registry.move(c.pool, nodes[:size]...)
	case 1:
		c.registry.move(c.pool, slices.DeleteFunc(nodes, func(id raftstore.NodeID) bool {
			return !slices.Contains(spec.Placement.Nodes, nodeName(id))
		})...)
	}
}

// startPool adds the queues that only a pool run has.
func (c *cluster) startPool() {
	for range 3 {
		c.visitMember(c.addQueue(control.QueueSpec{}))
	}
	c.remake()
}

// visitMember lets clients use a queue briefly, with pauses in which it closes. A last consumer empties it.
func (c *cluster) visitMember(g *group) {
	c.after(c.between(200*millisecond, 2*second), func() {
		switch {
		case c.calm:
			c.startConsumer(g, "")
			return
		case c.chance(4):
			s := c.startConsumer(g, "")
			s.released = true // a consumer with a token keeps the queue open until it could resume no more
			s.leavesAt = c.now + 400*millisecond
		default:
			c.startProducer(g, "").leavesAt = c.now + 400*millisecond
		}
		c.visitMember(g)
	})
}

// remake creates a queue under the name of the last one, uses it and deletes it, at times before it is ready.
func (c *cluster) remake() {
	if c.calm {
		return
	}
	if _, exists := c.registry.state.Queue(remadeName); exists {
		c.after(c.between(millisecond, 100*millisecond), c.remake)
		return
	}
	if len(c.remade) > 0 {
		c.stats.rule(memberRemade)
	}
	drain := control.Duration(c.between(millisecond, 300*millisecond).duration())
	g := c.createQueue(remadeName, c.pooled(control.QueueSpec{DrainDeadline: drain}))
	c.remade = append(c.remade, g)
	lifetime := c.between(0, pick(c.loop, []micros{30 * millisecond, 2 * second, 2 * second}))
	p := c.startProducer(g, pick(c.loop, []string{"p", ""}))
	if c.chance(2) {
		c.startConsumer(g, "").leavesAt = c.now + c.between(0, 2*second)
	}
	c.after(lifetime, func() {
		c.deleteQueue(g)
		c.remake()
	})
	c.after(lifetime+second/2, func() {
		for _, other := range c.producers { // p may have been replaced
			if other.g == p.g {
				other.stop()
			}
		}
	})
}

// deletePool checks that the deleted queues have left nothing in the pool, and deletes that.
func (c *cluster) deletePool() {
	for _, g := range c.remade {
		c.check.history(g.id)
	}
	c.await("the deletion of the pool's queues", func() string {
		if queues := c.registry.state.Queues(); len(queues) > 0 {
			return fmt.Sprintf("the registry still has g%d with %+v", queues[0].Metadata.UID, queues[0].Status)
		}
		for _, row := range c.registry.queue(c.pool).Status.Placement {
			r := c.node(raftstore.NodeID(row.Number)).replicas[c.pool.id]
			if r == nil {
				return fmt.Sprintf("n%d has not opened its replica of the pool", row.Number)
			}
			if members, live := r.pool.Members(), len(r.pool.live); len(members) > 0 || live > 0 {
				return fmt.Sprintf("G2 %v still has the members %v and %d bodies", r, members, live)
			}
		}
		return ""
	})
	if len(c.problems) == 0 {
		c.deleteQueue(c.pool)
	}
}
