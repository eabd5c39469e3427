package main

import (
	"fmt"
	"slices"

	"weida/broker/control"
	"weida/broker/wire"
	"weida/raftstore"
)

const (
	// The small disk holds a queue whose consumers keep up. It is smaller than the backlog of the large queue.
	smallDiskBytes = 4 << 20
	backlogBytes   = 4 << 20
	backlogBody    = 128 << 10
)

// The cases of growth runs.
const (
	grown              rule = "cluster grown from one node"
	promotionAbandoned rule = "promotion of a dead learner abandoned"
	secondRepair       rule = "second node repaired"
	repairWithoutRoom  rule = "repair without room reported"
	deletedWithoutNode rule = "queue deleted while one of its nodes is lost"
	drainEnded         rule = "drain beside a small disk ended"
	drainWithoutRoom   rule = "drain without room reported"
)

// growthCases must all happen in the growth runs.
var growthCases = []rule{
	grown, promotionAbandoned, secondRepair, repairWithoutRoom, deletedWithoutNode, drainEnded, drainWithoutRoom,
}

// growthOptions turns the options of a seed into those of a growth run. The other runs prove the evidence.
//
// The run begins with one node, and adds four or five. One disk is smaller than a queue. A learner dies as it is about
// to vote. Two nodes are lost, one after the other's repair, and a queue is deleted meanwhile. A drain and a rebalance
// follow. waitcheck.go has the rules. TestGrownClusterMeetsEachFaultTwice and TestDrainBesideASmallDisk repeat the run
// with real processes.
func growthOptions(o *options) {
	o.nodes, o.growsTo, o.raiseAt, o.moves = 1, 5+int(o.seed%3/2), 0, false
	o.heldEvery, o.proveEvery, o.fat, o.largePerMille, o.pace = 0, 1000, false, 0, 500*millisecond
	o.transferBytes, o.faultTime = 8<<20, faultTime/2
}

// growth is the state of a growth run.
type growth struct {
	*cluster
	large *group // has the backlog, and no consumer until the end
	small *node  // has the small disk
}

func (c *cluster) playGrowth() {
	busy := c.addQueue(control.QueueSpec{Replicas: 1})
	g := &growth{cluster: c, large: c.addQueue(control.QueueSpec{Replicas: 1})}
	c.registry.committed = g.committed
	c.start()
	c.startClients(busy)
	for _, step := range []func(){g.fill, g.grow, g.loseTwoNodes, g.drainUnderFaults} {
		if len(c.problems) == 0 {
			step()
		}
	}
	if len(c.problems) == 0 {
		c.startConsumer(g.large, "s")
		c.conclude()
	}
}

// backlogID is the producer id of the backlog. Its instance is never replaced, because the run needs all its messages.
const backlogID = "backlog"

// fill publishes the backlog.
func (g *growth) fill() {
	p := g.newProducer(g.large, backlogID)
	g.producers = append(g.producers, p)
	for range backlogBytes / backlogBody {
		p.add(backlogBody, wire.Stored(wire.Flushed))
	}
	p.window = 0 // it adds no others
	g.after(0, p.run)
	g.await("the start of the backlog", func() string {
		if len(p.open) > 0 {
			return fmt.Sprintf("%v waits for answers", p)
		}
		return ""
	})
	p.stop()
}

// grow adds the nodes, and replicates the queues as soon as the operator has added three.
func (g *growth) grow() {
	small := 1 + g.rng.IntN(g.o.growsTo-1)
	for i := 1; i < g.o.growsTo; i++ {
		n := g.registry.addNode(pick(g.loop, []int64{32 << 20, 1 << 30, 0}))
		if i == small {
			g.small = n
			n.resize(smallDiskBytes)
		}
		g.after(g.between(0, second), n.boot)
		if i == 2 {
			for _, q := range g.groups {
				g.registry.change(q, func(spec *control.QueueSpec) { spec.Replicas = 3 })
			}
		}
		g.runUntil(g.now+g.between(0, second), nil)
	}
	g.await("the growth", g.unfinished)
	g.stats.rule(grown)
}

// committed checks each entry of the control log, and may kill a learner of the control group that is about to vote.
func (g *growth) committed(command control.Command, result control.Result) {
	if q := result.Queue; q != nil && q.Metadata.UID == uint64(g.large.id) && g.small != nil && g.small.diskBytes > 0 &&
		holds(q, g.small) {
		g.fail("W1 g%d is placed on %v, whose disk is too small for it", g.large.id, g.small)
	}
	if command.Stuck != nil && command.Stuck.Kind == control.KindCluster && result.Changed {
		g.stats.rule(promotionAbandoned)
	}
	cluster := g.registry.state.Cluster()
	if command.Reached == nil || command.Reached.Kind != control.KindCluster || cluster.Step != control.Switching {
		return
	}
	rises := slices.IndexFunc(cluster.Replicas, func(r control.Replica) bool { return r.Next == control.Rises })
	if allUp := !slices.ContainsFunc(g.nodes, func(n *node) bool { return !n.up }); allUp && !g.calm && rises >= 0 &&
		g.stats.rules[promotionAbandoned] < 2 && g.chance(2) {
		n := g.node(raftstore.NodeID(cluster.Replicas[rises].Number))
		n.killed()
		g.after(g.between(second, 8*second), n.bootAgain())
	}
}

// loseTwoNodes loses a node of the large queue, waits for the repair, and does that again. Then both return.
func (g *growth) loseTwoNodes() {
	after := control.Duration(repairAfter.duration())
	g.registry.commit(control.Command{SetPlacement: &control.SetPlacement{RepairAfter: &after}})
	doomed := g.addQueue(control.QueueSpec{Replicas: len(g.nodes) - 1 + len(g.nodes)%2})
	g.await("the creation of a queue", func() string {
		// A killed learner may be the only target of the first repair. The second loss would then not wait for that.
		if i := slices.IndexFunc(g.nodes, func(n *node) bool { return !n.up }); i >= 0 {
			return fmt.Sprintf("%v has not started again", g.nodes[i])
		}
		return g.unfinished()
	})
	var lost []*node
	for i := range 2 {
		n := g.nodeOf(g.large)
		n.killed()
		if lost = append(lost, n); i == 0 {
			g.groups = slices.DeleteFunc(g.groups, func(q *group) bool { return q == doomed })
			g.deleteAtOnce(doomed)
		}
		g.await(fmt.Sprint("the loss of ", n), g.unfinished)
		if len(g.problems) > 0 {
			return
		}
		if g.registry.state.LoadOf(uint64(n.id)).Replicas > 0 {
			g.stats.rule(repairWithoutRoom)
		} else if i == 1 {
			g.stats.rule(secondRepair)
		}
	}
	g.stats.rule(deletedWithoutNode)
	for _, n := range lost {
		n.boot()
	}
	g.await("the return of the nodes", g.unfinished)
}

func (g *growth) deleteAtOnce(q *group) {
	g.check.ledger(q.id).deleted = true
	g.registry.mutate(control.Mutation{
		Verb: control.Delete, Name: g.registry.queue(q).Metadata.Name, Drain: new(control.Duration(0)),
	})
}

// nodeOf returns a running node that has a replica of a queue.
func (g *growth) nodeOf(q *group) *node {
	k := g.registry.queue(q)
	return pick(g.loop, slices.DeleteFunc(slices.Clone(g.nodes), func(n *node) bool { return !n.up || !holds(&k, n) }))
}

// drainUnderFaults drains one or two nodes of the large queue, and asks for a rebalance. If a drain is blocked after
// the faults, the operator follows the advice and provides room.
func (g *growth) drainUnderFaults() {
	for range 1 + g.rng.IntN(2) {
		name := g.nodeOf(g.large).String()
		g.after(g.between(0, g.o.faultTime), func() { g.registry.mutateNode(control.NodeDrain, name) })
	}
	g.after(g.between(0, g.o.faultTime), func() {
		g.registry.commit(control.Command{SetPlacement: &control.SetPlacement{Rebalancing: new(true)}})
	})
	g.injectFaults(slices.DeleteFunc(slices.Clone(faults), func(func(*cluster)) bool { return g.chance(2) }))
	g.runUntil(g.now+g.o.faultTime+millisecond, nil)
	g.heal()
	g.await("the end of the faults", g.unfinished)
	if k := g.registry.queue(g.large); slices.ContainsFunc(g.nodes, func(n *node) bool {
		return holds(&k, n) && g.draining(n)
	}) {
		g.stats.rule(drainWithoutRoom)
	} else {
		g.stats.rule(drainEnded)
	}
	g.small.resize(0)
	g.await("the small disk has grown", g.unfinished)
}
