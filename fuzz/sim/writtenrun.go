package main

import (
	"slices"

	"weida/broker/control"
	"weida/broker/queue"
	"weida/fsync/memfs"
	"weida/raftstore"
)

// powerCuts says which power cuts a run has.
type powerCuts int

const (
	anyCuts      powerCuts = iota
	minorityCuts           // a cut that would leave a queue without a majority of unharmed voters is a kill instead
	noCuts                 // every cut is a kill
)

// writtenOptions turns the options of a seed into those of a written run. One in five is also a work run.
//
// The queues have three or five replicas. An operator changes their durability, and producers rest so that they park.
// All processes are killed at once, or a minority, a majority or all nodes lose power. A third of the power cuts keep
// the watermarks. In two of seven seeds no majority ever loses power, and in one no node does.
//
// --written --seed 1 --seeds 30 fails unless it has recoveries from the leader, recoveries from the best log, and real
// losses.
func writtenOptions(o *options) {
	if o.fat = o.seed%11 == 4; o.seed%5 == 0 {
		workOptions(o)
	}
	o.written, o.proveEvery = true, 4
	o.pace /= 2
	o.snapshotBytes <<= 2 * (o.seed / 2 % 2) // a snapshot flushes the log
	o.cuts = []powerCuts{anyCuts, minorityCuts, anyCuts, anyCuts, minorityCuts, anyCuts, noCuts}[o.seed%7]
	o.flushTicks = []int{0, 0, 3, 40}[o.seed/7%4]
}

// writtenFaults are the faults that a written run adds. It uses about two thirds of them.
var writtenFaults = []func(*cluster){
	(*cluster).killAll, (*cluster).cutMinority, (*cluster).cutMajority, (*cluster).cutAll, (*cluster).cutHolders,
	(*cluster).idle,
}

// addWrittenQueues creates a queue of three or five replicas whose durability is written, and sometimes a second one.
func (c *cluster) addWrittenQueues() {
	if c.o.work {
		c.addWorkQueues()
		return
	}
	if c.o.ringSizes != nil {
		c.addRedoQueues()
	}
	for i := range pick(c.loop, []int{1, 1, 2}) {
		size := pick(c.loop, []int{3, len(c.nodes), len(c.nodes)})
		spec := pinned(control.QueueSpec{Durability: control.Written}, c.shuffled()[:size]...)
		if i > 0 && c.chance(2) {
			spec.Durability = control.Flushed
		}
		if c.chance(6) {
			spec.Limits = control.QueueLimits{Messages: 8, MessageBytes: 150_000}
		}
		c.addQueue(spec)
	}
}

// startWritten starts the clients and the operators of a written run, and returns the faults that it adds.
func (c *cluster) startWritten() (kinds []func(*cluster)) {
	if c.o.work { // the durability of its queues is constant, because a dead-letter queue may not be the weaker one
		c.startWork()
	} else {
		for _, g := range c.groups {
			c.startClients(g)
			if c.chance(2) && (c.pool == nil || g == c.groups[0]) {
				c.after(c.between(second, 5*second), func() { c.changeDurability(c.groupOf(g)) })
			}
		}
	}
	c.after(acknowledgeEvery, c.acknowledgeLosses)
	c.interruptRecoveries = pick(c.loop, []int{0, 2, 4})
	for _, f := range writtenFaults {
		if !c.chance(3) {
			kinds = append(kinds, f)
		}
	}
	return kinds
}

// changeDurability switches a queue between written and flushed while the faults last. It is written for longer.
func (c *cluster) changeDurability(g *group) {
	if c.calm {
		return
	}
	to, lasts := control.Written, c.between(200*millisecond, 5*second)
	if c.registry.queue(g).Spec.Durability == control.Written {
		to, lasts = control.Flushed, c.between(5*millisecond, 2*second)
	}
	c.note("g%d is to become %s", g.id, to)
	c.stats.rule(durabilityChanged + string(to))
	c.registry.change(g, func(spec *control.QueueSpec) { spec.Durability = to })
	c.after(lasts, func() { c.changeDurability(g) })
}

const acknowledgeEvery = 2 * second

// acknowledgeLosses is an operator who acknowledges each data-loss event while the faults last. The clients must learn
// of the events all the same.
func (c *cluster) acknowledgeLosses() {
	if c.calm {
		return
	}
	for _, g := range c.groups {
		r := c.leader(g)
		if r == nil {
			continue
		}
		r.queue.Read(func(s *queue.State) {
			if count, latest := s.Losses(); count > s.AcknowledgedLosses() {
				command := queue.Command{Kind: queue.AcknowledgeLoss, Term: latest[len(latest)-1].Term}
				c.after(millisecond, func() { c.onLeader(g, func(t *task) { _, _ = t.Ask(t.ctx, command) }) })
			}
		})
	}
	c.after(acknowledgeEvery, c.acknowledgeLosses)
}

// idle makes the producers rest for about as long as a queue needs to park.
func (c *cluster) idle() { c.idleUntil = c.now + c.between(300*millisecond, 2*second) }

// briefly takes nodes down at once. They return after a short time each, so that the run goes on under load.
func (c *cluster) briefly(ids []raftstore.NodeID, how func(*node)) {
	for _, id := range ids {
		if n := c.node(id); n.up {
			how(n)
			c.after(c.between(10*millisecond, pick(c.loop, []micros{100 * millisecond, second})), n.bootAgain())
		}
	}
}

// losePowerUnderLoad mostly loses unflushed data, which the other kinds of power cut often keep.
func (n *node) losePowerUnderLoad() {
	n.cutPower(pick(n.loop, []memfs.Keep{memfs.KeepNone, n.keeps()}))
}

func (c *cluster) killAll() {
	if c.chance(2) {
		c.stats.rule(allKilled)
		c.briefly(c.shuffled(), (*node).killed)
	}
}

// someVoters returns the nodes of a queue's spec, in random order.
func (c *cluster) someVoters(g *group) []raftstore.NodeID {
	names := c.registry.queue(c.groupOf(g)).Spec.Placement.Nodes
	return slices.DeleteFunc(c.shuffled(), func(id raftstore.NodeID) bool { return !slices.Contains(names, nodeName(id)) })
}

func (c *cluster) cutMinority() {
	ids := c.someVoters(pick(c.loop, c.groups))
	c.briefly(ids[:len(ids)/2], (*node).losePowerUnderLoad)
}

func (c *cluster) cutMajority() {
	if ids := c.someVoters(pick(c.loop, c.groups)); c.chance(2) {
		c.briefly(ids[:len(ids)/2+1], (*node).losePowerUnderLoad)
	}
}

// cutAll cuts the power of all nodes: now, or just after the next message is confirmed, when most is unflushed.
func (c *cluster) cutAll() {
	how := pick(c.loop, []func(*node){(*node).losePowerKeepNone, (*node).losePowerKeepNone, (*node).losePowerUnderLoad})
	cut := func() {
		if !c.calm {
			c.briefly(c.shuffled(), how)
		}
	}
	if c.chance(3) {
		cut()
	} else {
		c.afterAnswer = cut
	}
}

// answered is called when a message is confirmed as written on several replicas.
func (c *cluster) answered() {
	if c.afterAnswer != nil {
		c.after(c.between(0, 2*millisecond), c.afterAnswer)
		c.afterAnswer = nil
	}
}

// cutHolders lets a bare majority confirm messages. Then the followers among it lose power, and the leader is cut off
// or paused. The other replicas would elect a leader without those messages if the followers voted at once.
func (c *cluster) cutHolders() {
	g := pick(c.loop, c.groups)
	r := c.leader(g)
	if r == nil {
		return
	}
	leader := []raftstore.NodeID{r.n.id}
	followers := slices.DeleteFunc(c.someVoters(g), func(id raftstore.NodeID) bool { return id == r.n.id })
	holders, others := followers[:len(followers)/2], followers[len(followers)/2:]
	c.note("%v does not reach %v", r, others)
	c.net.cutForAWhile(edges(leader, others))
	c.after(c.between(50*millisecond, 400*millisecond), func() {
		if c.calm {
			return
		}
		c.briefly(holders, (*node).losePowerUnderLoad)
		if r.n.up && c.chance(3) {
			r.n.pauseUntil(c.now + c.between(second, 4*second))
		} else {
			c.net.cutForAWhile(edges(leader, holders))
		}
	})
}

// interruptRecovery sometimes ends a recovering replica's node, or the node that it copies from, a moment after the
// replica has chosen its source. Random faults seldom hit a recovery, because it takes only milliseconds.
func (c *cluster) interruptRecovery(n *node, source raftstore.NodeID) {
	if c.calm || c.interruptRecoveries == 0 || !c.chance(c.interruptRecoveries) {
		return
	}
	victim := pick(c.loop, []raftstore.NodeID{n.id, source, c.anyNode()})
	c.after(c.between(0, pick(c.loop, []micros{millisecond, 8 * millisecond})), func() {
		if !c.calm {
			c.briefly([]raftstore.NodeID{victim}, pick(c.loop, []func(*node){(*node).killed, (*node).losePowerUnderLoad}))
		}
	})
}
