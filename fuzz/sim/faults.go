package main

import (
	"weida/fsync/faultfs"
	"weida/fsync/memfs"
	"weida/internal/lists"
	"weida/raftstore"
)

// faults are all kinds of faults. Each run uses about half of them.
//
// They may hit any number of nodes at once. matrix.go describes each. Beside them, clients reconnect, crash, take over
// each other's producer ids, or stop in the middle of a large body. An operator changes the replicas and the leaders of
// queues, and restarts nodes. The cluster version rises from the lowest at which a node serves.
var faults = []func(*cluster){
	(*cluster).killSome, (*cluster).cutPower, (*cluster).blackout, (*cluster).killInCall,
	onNetwork((*network).cutOneWay), onNetwork((*network).partition), onNetwork((*network).bridge),
	onNetwork((*network).isolateLeader), onNetwork((*network).lossy), onNetwork((*network).falsePeerDown),
	(*cluster).fillDisk, (*cluster).failFlush, (*cluster).slowDisk, (*cluster).pause, (*cluster).clock,
	(*cluster).restartSome,
}

// injectFaults causes one fault after another until the run is calm.
func (c *cluster) injectFaults(kinds []func(*cluster)) {
	if c.calm || len(kinds) == 0 {
		return
	}
	// A power cut finds unflushed entries only in a queue that serves, so a written run mostly waits for one.
	if c.o.written && c.leader(c.groups[0]) == nil && !c.chance(8) {
		c.after(300*millisecond, func() { c.injectFaults(kinds) })
		return
	}
	pick(c.loop, kinds)(c)
	c.after(c.between(50*millisecond, 1200*millisecond), func() { c.injectFaults(kinds) })
}

func (c *cluster) killSome() { c.withDown(c.someUp(), (*node).killed) }

// someUp returns a random running node, or nil.
func (c *cluster) someUp() *node {
	list := lists.Filter(c.nodes, func(n *node) bool { return n.up })
	if len(list) == 0 {
		return nil
	}
	return pick(c.loop, list)
}

// withDown takes a node down, and brings it back later.
func (c *cluster) withDown(n *node, how func(*node)) {
	if n == nil {
		return
	}
	how(n)
	n.after(n.between(50*millisecond, 5*second), n.bootAgain())
}

func (n *node) killed() { n.kill("kill -9") }

func (n *node) losePower() { n.cutPower(n.keeps()) }

func (n *node) losePowerKeepNone() { n.cutPower(memfs.KeepNone) }

func (n *node) losePowerMisplace() { n.cutPower(memfs.KeepAstray) }

// keeps draws which unflushed writes survive a power cut.
func (n *node) keeps() memfs.Keep {
	return pick(n.loop, []memfs.Keep{memfs.KeepNone, memfs.KeepRandom, memfs.KeepAll, memfs.KeepAstray})
}

// blackout cuts the power of all nodes at once.
func (c *cluster) blackout() {
	if !c.chance(3) {
		return
	}
	for _, n := range c.nodes {
		if n.up {
			c.withDown(n, (*node).losePower)
		}
	}
}

// cutPower cuts the power of a node at one of four moments: now; in one of its next file system calls; at its next
// directory flush, when a new name is unflushed; or after its disk has been slow, when much data is unflushed.
func (c *cluster) cutPower() {
	n := c.someUp()
	switch c.rng.IntN(4) {
	case 0:
		c.withDown(n, (*node).losePower)
	case 1:
		c.dieInCall((*node).losePower)
	case 2:
		if n != nil {
			c.note("%v will lose power when it flushes a directory", n)
			n.dies = (*node).losePowerKeepNone
			n.fs.Fail(faultfs.Match{Op: faultfs.OpSyncDir}, 1, 1, faultfs.ErrDied)
		}
	default:
		if n != nil {
			n.flushTakes = c.between(200*millisecond, 2*second)
			c.after(c.between(10*millisecond, second), func() {
				n.flushTakes = quickFlush
				if n.up {
					c.withDown(n, (*node).losePowerMisplace)
				}
			})
		}
	}
}

// killInCall ends a process in one of its next file system calls.
func (c *cluster) killInCall() { c.dieInCall((*node).killed) }

func (c *cluster) dieInCall(how func(*node)) {
	n := c.someUp()
	if n == nil {
		return
	}
	n.dies = how
	at := n.fs.Ops() + 1 + c.rng.IntN(40)
	switch c.rng.IntN(3) {
	case 0:
		n.fs.DieBefore(at)
	case 1:
		n.fs.DieDuring(at, 1+c.rng.IntN(3))
	default:
		n.fs.DieAfter(at)
	}
	c.note("%v will die in call %d", n, at)
}

func (c *cluster) shuffled() []raftstore.NodeID {
	return lists.Map(c.rng.Perm(len(c.nodes)), func(i int) raftstore.NodeID { return c.nodes[i].id })
}

// fillDisk makes a disk full for a while.
func (c *cluster) fillDisk() {
	n := pick(c.loop, c.nodes)
	c.stats.fault("full disk")
	n.disk.SetCapacity(n.disk.Used() + int64(c.rng.IntN(128<<10)))
	c.note("%v disk full", n)
	c.after(c.between(100*millisecond, 4*second), func() { n.disk.SetCapacity(n.diskBytes) })
}

// failFlush makes one flush fail. The data that it covered is lost, although reads still return it.
func (c *cluster) failFlush() {
	n := c.someUp()
	if n == nil || c.o.cuts != anyCuts {
		return
	}
	c.stats.fault("failed flush")
	n.flushFails = true
	c.check.mayLoseWrites(n)
	if files := n.disk.Files(); c.chance(2) && len(files) > 0 {
		name := pick(c.loop, files)
		c.note("%v write-back of %s will fail", n, name)
		if err := n.disk.FailWriteback(name); err != nil {
			c.fail("%v %s: %v", n, name, err)
		}
		return
	}
	c.note("%v a flush will fail", n)
	n.fs.Fail(faultfs.Match{Op: faultfs.OpSync}, 1+c.rng.IntN(5), 1, errInjected)
}

func (c *cluster) slowDisk() {
	n := pick(c.loop, c.nodes)
	c.stats.fault("slow disk")
	n.flushTakes = c.between(50*millisecond, 2*second)
	c.note("%v flushes take %v s", n, n.flushTakes)
	c.after(c.between(second, 6*second), func() { n.flushTakes = quickFlush })
}

func (c *cluster) pause() {
	n := c.someUp()
	if n == nil {
		return
	}
	n.pauseUntil(c.now + c.between(millisecond, 6*second))
}

// clock makes a clock run wrong, or jump.
func (c *cluster) clock() {
	n := c.someUp()
	if n == nil {
		return
	}
	c.stats.fault("clock")
	if c.chance(2) {
		n.speed = []float64{0.5, 0.8, 1, 1.25, 2}[c.rng.IntN(5)]
		c.note("%v clock runs %v times as fast", n, n.speed)
		return
	}
	jump := 1 + c.rng.IntN(40)
	c.note("%v clock jumps by %d ticks", n, jump)
	n.tick(jump)
}
