package main

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"syscall"

	"weida/broker/cluster/clocks"
	"weida/broker/cluster/dormant"
	"weida/fsync"
	"weida/fsync/faultfs"
	"weida/fsync/memfs"
	"weida/raftstore"
	"weida/segment"
	"weida/wal"
)

const (
	dataDir      = "/data"
	segmentBytes = 512 << 10
	tickEvery    = 100 * millisecond
	quickFlush   = 2 * millisecond
)

// errInjected is the error of a file system call that a fault makes fail.
var errInjected error = syscall.EIO

// node is one machine: a disk, and the process that runs on it while it is up.
type node struct {
	*cluster
	id             raftstore.NodeID
	disk           *memfs.FS
	diskBytes      int64                       // the size of the disk; 0 is unlimited
	logs           map[raftstore.GroupID]bool  // that may be on the disk
	summaries      map[uint64]*dormant.Summary // the last one of each queue, as in the node's file
	controlApplied int                         // entries of the control log that the node has stored
	images         images                      // the oracle's copies of the disk
	flushFails     bool                        // a flush has failed, or is going to
	speed          float64                     // of its ticks
	wallError      micros                      // of its wall clock
	ringBytes      int64                       // of the redo file at its last start
	flushTakes     micros                      // on average
	up             bool
	incarnation    uint64 // rises at every start and end of the process

	// The fields below belong to the running process.
	clocks            *clocks.Set
	fs                *faultfs.FS
	flush             *fsync.Flusher
	store             *wal.Store
	host              *raftstore.Host
	controller        *controller
	closer            *closer
	replicas          map[raftstore.GroupID]*replica
	closing           []*replica                  // stopped, with streams that have not ended yet
	peers             map[raftstore.NodeID]bool   // that the node believes to be connected
	peerIncarnations  map[raftstore.NodeID]uint64 // in which it last saw them connect
	dies              func(*node)                 // ends the node when it dies in a file system call
	stepDue, flushDue bool                        // the event is scheduled
	ticked            bool                        // since the last step
	handingOver       bool                        // it has begun to stop in order
	stopping          bool                        // it has handed over, and ends its streams
	pausedUntil       micros
	waiting           []func() // events that came during a pause
}

func newNode(c *cluster, id raftstore.NodeID) *node {
	n := &node{
		cluster: c, id: id, disk: memfs.New(), logs: map[raftstore.GroupID]bool{}, speed: 1, flushTakes: quickFlush,
	}
	n.summaries = map[uint64]*dormant.Summary{}
	n.images.ended = map[uint64]*image{}
	return n
}

// watermarks returns the node's watermark file, which outlives a kill.
func (n *node) watermarks() fsync.Memory {
	if n.o.bug == "noWatermarks" {
		return nil
	}
	return n.fs.Memory(n.disk.Memory())
}

func nodeName(id raftstore.NodeID) string { return fmt.Sprintf("n%d", id) }

func (n *node) String() string { return nodeName(n.id) }

// key is the node's fingerprint. Keys sort as ids do, so the registry gives each node its id as its number.
func (n *node) key() string { return fmt.Sprintf("%064d", n.id) }

// boot starts the process on what the disk holds. Its reconciler then opens the replicas.
func (n *node) boot() {
	if n.up {
		return
	}
	n.incarnation++
	n.startClocks()
	n.fs = faultfs.New(n.disk)
	n.fs.Count(faultfs.Changes...)
	n.mutateDisk()
	n.dies = (*node).killed
	n.replicas, n.peers = map[raftstore.GroupID]*replica{}, map[raftstore.NodeID]bool{}
	n.peerIncarnations = map[raftstore.NodeID]uint64{}
	n.stepDue, n.flushDue, n.pausedUntil, n.waiting = false, false, 0, nil
	root, err := n.fs.OpenDir("/")
	if err != nil {
		n.fail("%v: %v", n, err)
		return
	}
	n.flush = fsync.NewFlusher(fsync.Options{Root: root, Strategy: fsync.Files, Now: n.Now})
	n.ringBytes = n.drawRingBytes()
	n.store, err = wal.OpenStore(n.fs, dataDir, wal.Options{
		Flusher: n.flush, Boot: segment.Boot(n.disk.BootID()), SegmentBytes: segmentBytes,
		Watermarks: n.watermarks(), RedoBytes: n.ringBytes, Event: n.storeEvent, Keep: []string{dormant.TailsName},
	})
	if err != nil {
		n.bootFailed(err)
		return
	}
	n.controller = newController(n)
	n.closer = newCloser(n)
	n.host = raftstore.NewHost(raftstore.HostOptions{
		Store: n.store, Shards: 1 + int(n.seed%2), ParkTicks: 5, SnapshotBytes: n.o.snapshotBytes,
		Node: n.id, Transport: n, TransferBytes: n.o.transferBytes, RoomBytes: 1 << 20,
		InboxMessages: n.o.inboxMessages, Event: n.hostEvent, FlushTicks: n.o.flushTicks,
		CompareTicks: 5, Compare: func() bool { return n.o.bug != "noComparison" },
		Retired: func(g raftstore.GroupID) bool { return n.controller.state.GroupRetired(uint64(g)) },
		Wanted:  func(g raftstore.GroupID) bool { return n.controller.wanted(uint64(g)) },
	})
	n.up = true
	n.note("%v is up in incarnation %d", n, n.incarnation)
	if n.o.closing {
		n.closer.start()
	} else if n.opensSlowly() && n.controlApplied > 0 {
		n.controller.openSlowly()
	}
	n.net.nodeUp(n)
	n.scheduleTick()
	n.controller.wake()
}

// opensSlowly reports whether the nodes of this run link to their peers before they have opened their logs.
func (n *node) opensSlowly() bool { return !n.o.closing && n.seed%3 == 2 }

// bootFailed retries the boot later. It fails the run unless an injected fault explains err.
func (n *node) bootFailed(err error) {
	n.note("%v cannot start: %v", n, err)
	n.countDiskFull(err, "disk full, start")
	if !injected(err) {
		n.fail("%v cannot start: %v", n, err)
	}
	n.check.mayLoseWrites(n)
	n.down("it failed to start", func() { n.disk.Kill() })
	n.after(n.between(100*millisecond, 2*second), n.bootAgain())
}

// bootAgain returns an event that boots the node, unless it has been booted since.
func (n *node) bootAgain() func() {
	incarnation := n.incarnation
	return func() {
		if n.incarnation == incarnation {
			n.boot()
		}
	}
}

func (n *node) hostEvent(e raftstore.Event) {
	n.stats.hostEvents[e.Kind]++
	if e.Kind == raftstore.SnapshotInstalled && n.hasRecords() {
		n.stats.rule(installBesideRing)
	}
	if e.Kind == raftstore.SnapshotFailed || e.Kind == raftstore.SnapshotRefused || e.Kind == raftstore.JobFailed {
		n.countDiskFull(e.Err, "disk full, snapshot")
	}
	if e.Kind == raftstore.CloseFailed && n.flushFails {
		n.check.flushFailed(n, e.Group)
		n.check.ledger(e.Group).mayLose[n] = true // the log may have been opened after the fault was planned
	}
	if e.Kind == raftstore.ReplicasDiffer && !n.o.rollbacks && n.check.ledger(e.Group).majorityCuts == 0 {
		n.fail("R4 %v g%d differs from n%d at entry %d", n, e.Group, e.Node, e.Index)
	}
	if e.Group == 0 { // the state of a disk has changed
		n.controller.wakeAll()
	}
	n.note("%v g%d %s index %d node %d: %v", n, e.Group, e.Kind, e.Index, e.Node, e.Err)
}

// countDiskFull counts a fault if err was caused by a full disk.
func (n *node) countDiskFull(err error, what string) {
	if errors.Is(err, fsync.ErrDiskFull) {
		n.stats.fault(what)
	}
}

// kill ends the process. Everything that it wrote is kept.
func (n *node) kill(why string) {
	if n.up {
		n.stats.fault("kill -9")
		n.down(why, func() { n.disk.Kill() })
	}
}

// cutPower ends the machine. keep says which unflushed writes survive.
func (n *node) cutPower(keep memfs.Keep) {
	if !n.check.mayCut(n) {
		n.kill("kill -9 instead of a power cut")
		return
	}
	n.cutDisk(keep, n.o.written && n.chance(3))
}

// cutDisk is cutPower. keepWatermarks says that only the disk loses power, as on the power-cut rig.
func (n *node) cutDisk(keep memfs.Keep, keepWatermarks bool) {
	n.check.goesDown(n, true)
	word := map[memfs.Keep]string{
		memfs.KeepNone: "nothing", memfs.KeepRandom: "some", memfs.KeepAll: "all", memfs.KeepAstray: "some misplaced",
	}[keep]
	n.stats.fault("power cut, " + word + " kept")
	n.down("power cut, "+word+" kept", func() {
		if n.disk.KeepMemory(keepWatermarks); keepWatermarks {
			n.stats.rule(watermarksKept)
		}
		names, astray := n.disk.Files(), n.disk.Astray()
		n.disk.PowerCut(keep, rand.New(rand.NewPCG(n.rng.Uint64(), 1)))
		left := n.disk.Files()
		lost := slices.DeleteFunc(names, func(f string) bool { return slices.Contains(left, f) })
		n.stats.faults["file name lost"] += uint64(len(lost))
		n.stats.faults["sector misplaced"] += uint64(n.disk.Astray() - astray)
	})
	n.check.mayLoseWrites(n)
}

func (n *node) down(why string, end func()) {
	n.note("%v down: %s", n, why)
	n.check.goesDown(n, n.flushFails)
	n.oracle.goesDown(n)
	n.up, n.pausedUntil, n.waiting = false, 0, nil
	n.handingOver, n.stopping = false, false
	n.incarnation++ // cancels its scheduled events
	end()
	n.net.nodeDown(n)
	n.abortStreams()
	n.replicas, n.closing = nil, nil
}

// wake schedules a step.
func (n *node) wake() {
	if n.up && !n.stepDue {
		n.stepDue = true
		n.schedule(n.between(20, 300), n.step)
	}
}

// schedule runs fn after d, unless the process ends first. Events that come during a pause wait, in order.
func (n *node) schedule(d micros, fn func()) {
	incarnation := n.incarnation
	n.after(d, func() {
		switch {
		case n.incarnation != incarnation:
		case n.paused():
			n.waiting = append(n.waiting, fn)
		default:
			fn()
		}
	})
}

func (n *node) paused() bool { return n.now < n.pausedUntil || len(n.waiting) > 0 }

// pauseUntil stops the process for a while.
func (n *node) pauseUntil(until micros) {
	n.stats.fault("pause")
	n.note("%v is paused until %v", n, until)
	n.pausedUntil = until
	incarnation := n.incarnation
	n.after(until-n.now, func() {
		if n.incarnation == incarnation && n.now >= n.pausedUntil {
			n.resume(incarnation)
		}
	})
}

// resume runs the events that came during a pause.
func (n *node) resume(incarnation uint64) {
	for n.incarnation == incarnation && len(n.waiting) > 0 {
		fn := n.waiting[0]
		n.waiting = n.waiting[1:]
		fn()
	}
}

// step runs one round of all shards, and lets the streams work.
func (n *node) step() {
	n.stepDue = false
	worked := n.host.Step()
	if n.died() {
		return
	}
	if worked {
		n.wake()
	}
	if n.ticked {
		n.ticked = false
		n.check.checkQuiescence(n)
	}
	for _, r := range n.allReplicas() {
		r.poll()
	}
	n.scheduleFlush()
}

func (n *node) scheduleFlush() {
	if !n.flushDue {
		n.flushDue = true
		n.schedule(n.between(n.flushTakes/2+1, n.flushTakes*3/2+2), n.flushRound)
	}
}

func (n *node) flushRound() {
	n.flushDue = false
	if worked := n.stepFlusher(); n.died() || !worked {
		return
	}
	n.wake()
	n.scheduleFlush()
}

// died takes the node down if its process died in a file system call or its storage failed. It reports whether the
// node is down.
func (n *node) died() bool {
	select {
	case <-n.host.Failed():
		n.stats.fault("storage failed")
		n.check.mayLoseWrites(n)
		n.down("its storage failed", func() { n.disk.Kill() })
	default:
		if !n.fs.Dead() {
			return !n.up
		}
		n.stats.fault("death in a call")
		n.note("%v dies in a file system call", n)
		n.dies(n)
	}
	n.after(n.between(50*millisecond, 3*second), n.bootAgain())
	return true
}

func (n *node) scheduleTick() {
	d := micros(float64(tickEvery) / n.speed)
	n.schedule(d+n.between(0, millisecond), func() {
		n.tick(1)
		n.scheduleTick()
	})
}

func (n *node) tick(times int) {
	for range times {
		n.host.Tick()
	}
	n.ticked = true
	n.wake()
}

// closeReplica stops a replica. r may be nil.
func (n *node) closeReplica(r *replica) {
	if r != nil {
		delete(n.replicas, r.id)
		n.closing = append(n.closing, r)
		r.queue.Stop()
	}
}

// allReplicas returns the replicas that may have streams, in a deterministic order.
func (n *node) allReplicas() []*replica {
	n.closing = slices.DeleteFunc(n.closing, func(r *replica) bool { return len(r.streams) == 0 })
	list := slices.Clone(n.closing)
	for _, id := range sortedKeys(n.replicas) {
		list = append(list, n.replicas[id])
	}
	return list
}

func (n *node) abortStreams() {
	for _, r := range n.allReplicas() {
		for _, s := range r.streams {
			s.abort()
		}
	}
}

// mutateDisk makes the disk ignore flushes if a mutation says so.
func (n *node) mutateDisk() {
	if n.o.bug == "ignoreFlush" {
		n.fs.IgnoreSync("*.seg")
	}
	if n.o.bug == "ignoreDirs" {
		n.fs.IgnoreDirSync("")
	}
}
