package main

import (
	"errors"
	"io/fs"
	"path/filepath"
	"slices"

	"weida/broker/control"
	"weida/fsync/memfs"
	"weida/internal/redo"
	"weida/raftstore"
	"weida/wal"
)

var ringPath = filepath.Join(dataDir, redo.DirName, redo.RingName)

// redoOptions turns the options of a seed into those of a redo run. One in four is also a work run, and one in four a
// written run. The rings are so small that they wrap and fill.
//
// A node draws a ring, or none, at each start. A bit flips in the ring of a node that is down, which must cost nothing.
// After a power cut, the ring of one node is removed, zeroed or shortened. A replicated queue must then lose nothing,
// and an owner must report its loss.
func redoOptions(o *options) {
	switch o.seed % 4 {
	case 0:
		workOptions(o)
	case 3:
		writtenOptions(o)
	}
	o.proveEvery = 4
	o.ringSizes = []int64{0, 64 << 10, 256 << 10, 256 << 10, 1 << 20, 1 << 20}
}

// redoFaults are the faults that every redo run adds.
var redoFaults = []func(*cluster){(*cluster).loseSomeRing, (*cluster).flipInRing, (*cluster).cutPower}

// addRedoQueues adds a replicated queue and one with an owner, because a lone log does not use the ring.
func (c *cluster) addRedoQueues() {
	for _, size := range []int{3, 1} {
		c.addQueue(pinned(control.QueueSpec{}, c.shuffled()[:size]...))
	}
}

// drawRingBytes returns the size of the ring for one start of a node.
func (n *node) drawRingBytes() int64 {
	if n.o.ringSizes == nil {
		return 0
	}
	return pick(n.loop, n.o.ringSizes)
}

// storeEvent counts what a store reports about its redo file.
func (n *node) storeEvent(e wal.Event) {
	switch {
	case e.Kind == wal.EventRedoReplayed && n.ringBytes == 0:
		n.stats.rule(replayedWithout)
	case e.Kind == wal.EventRedoReplayed:
		n.stats.rule(ringReplayed)
	case e.Kind == wal.EventRedoDamaged:
		n.stats.rule(ringDamaged)
	case e.Kind == wal.EventCopyRepaired && e.Path == ringPath:
		n.stats.rule(ringCorrected)
	default:
		return
	}
	n.note("%v %s %s: %v", n, e.Kind, e.Detail, e.Err)
}

// stepFlusher runs one round of flushes, and reports whether it had work.
func (n *node) stepFlusher() bool {
	if n.ringBytes == 0 {
		return n.flush.Step()
	}
	before := n.flush.Stats().RedoRounds
	worked := n.flush.Step()
	if n.flush.Stats().RedoRounds > before {
		n.stats.rule(ringRound)
	}
	return worked
}

// hasRecords reports whether a node runs, and has logs that depend on its ring.
func (n *node) hasRecords() bool { return n.up && n.flush.Stats().RedoLogs > 0 }

// flipInRing takes a node down, and flips one bit of its ring. That must cost nothing.
func (c *cluster) flipInRing() {
	n := c.someUp()
	if n == nil || !n.hasRecords() {
		return
	}
	c.withDown(n, pick(c.loop, []func(*node){(*node).killed, (*node).losePowerUnderLoad}))
	at := c.rng.Int64N(16 * redo.BlockBytes)
	c.note("%v byte %d of the ring is flipped", n, at)
	if err := n.disk.FlipBit(ringPath, at, uint(c.rng.IntN(8))); err != nil {
		c.fail("%v: %v", n, err)
	}
}

// loseSomeRing cuts the power of a node, and destroys its ring.
func (c *cluster) loseSomeRing() {
	n := c.someUp()
	if n == nil || !n.hasRecords() || !c.check.mayCut(n) || !c.check.mayLoseRing(n) {
		return
	}
	c.withDown(n, (*node).losePowerUnderLoad)
	n.loseRing(pick(c.loop, []func(*memfs.FS, int64) error{removeRing, zeroRing, shortenRing}))
}

// loseRing damages the ring of a node that has just lost power.
func (n *node) loseRing(damage func(disk *memfs.FS, size int64) error) {
	n.note("%v loses its ring", n)
	n.stats.fault("ring lost")
	n.images.beforeLoss = append(n.images.beforeLoss, n.oracle.imageOf(n, true))
	n.images.flushed, n.images.written = nil, nil
	n.check.ringLost(n)
	if err := damage(n.disk, n.ringBytes); err != nil && !errors.Is(err, fs.ErrNotExist) {
		n.fail("%v: %v", n, err)
	}
}

func removeRing(disk *memfs.FS, _ int64) error {
	err := disk.Remove(ringPath)
	disk.PowerCut(memfs.KeepAll, nil) // makes the removal durable
	return err
}

func zeroRing(disk *memfs.FS, size int64) error {
	return disk.Corrupt(ringPath, 0, size, func(p []byte) { clear(p) })
}

func shortenRing(disk *memfs.FS, size int64) error { return disk.Truncate(ringPath, size/2) }

// mayLoseRing reports whether each replicated queue of a node would keep a majority of voters with all that they have
// confirmed. A queue with one replica must be one that stays so.
func (k *checker) mayLoseRing(n *node) bool {
	for _, g := range sortedKeys(n.logs) {
		l := k.ledger(g)
		if l.replicas == 1 && !k.o.moves {
			continue
		}
		k.updateMajority(g, false) // learns the voters
		for _, other := range k.nodes {
			few := slices.ContainsFunc(l.voters[other.id], func(set []raftstore.NodeID) bool {
				return len(set) < 3 && slices.Contains(set, n.id)
			})
			if few || (other != n && l.withoutRing[other.id]) {
				return false
			}
		}
	}
	return true
}

// ringLost notes that a node's replicas may lack what they have confirmed as flushed. An owner may lose any message
// from then on. A data-loss event must cover those that were confirmed as flushed.
func (k *checker) ringLost(n *node) {
	for _, g := range sortedKeys(n.logs) {
		l := k.ledger(g)
		l.withoutRing[n.id] = true
		if l.owner != n {
			continue
		}
		for _, s := range l.stored {
			s.wasFlushed = s.wasFlushed || s.flushed
			s.flushed = false
			s.settleFlushed = false
			l.beforeRingLoss[s.entry] = true
		}
	}
}

// heldBeforeLoss reports whether a node had flushed an entry before it lost its ring.
func (o *oracle) heldBeforeLoss(n *node, g raftstore.GroupID, c claim) bool {
	return slices.ContainsFunc(n.images.beforeLoss, func(m *image) bool { return o.inLog(n, g, o.logOf(m, g), c.entry) })
}
