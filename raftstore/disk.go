package raftstore

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"weida/fsync"
	"weida/raftstore/internal/base"
)

// DiskState is a bit set of the ways in which a node's disk is degraded. Zero is healthy, and a greater value is worse.
type DiskState = base.DiskState

const (
	// DiskSlow means that flushes have taken more than two thirds of an election timeout for some time.
	DiskSlow = base.DiskSlow
	// DiskNoSpace means that messages are refused for lack of free space.
	DiskNoSpace = base.DiskNoSpace
)

// DiskStatus describes a node's own disk.
type DiskStatus struct {
	State DiskState
	// Space is the result of the last poll. Total is 0 if the file system has no limit.
	Space fsync.Space
	// Reserve is the number of free bytes that messages may not use.
	Reserve int64
	// SaturatedRound is the mean time of a flush round while the disk is the node's limit, and otherwise 0.
	SaturatedRound time.Duration
	// SaturatedLogs is the mean number of logs in such a round.
	SaturatedLogs int
}

const (
	// DiskReserveMax limits the reserve, in bytes.
	DiskReserveMax = 64 << 20
	// DiskReserveShare limits the reserve to 1/DiskReserveShare of the file system.
	DiskReserveShare = 20

	// diskPollTicks is how often the free space is read.
	diskPollTicks = 10
	// diskRefusedTicks is how long a disk counts as full after it refused a write. A quota or a lack of inodes does not
	// show in the free space.
	diskRefusedTicks = 50
	// diskAnnounceTicks is how often a node announces a degraded disk to nodes that get no heartbeats from it. They
	// forget an announcement after diskExpireTicks.
	diskAnnounceTicks = 10
	diskExpireTicks   = 30
)

// disk derives this node's DiskState from the free space and from the flushMonitor, and announces it to the other
// nodes. diskPolicy acts on that state. All times are ticks of the host.
type disk struct {
	host   *Host
	state  atomic.Uint32 // DiskState
	poller base.Pool     // has its own worker, so that a disk that hangs blocks no other job
	spent  writeBudget
	keeper reserveKeeper
	// sparesSpace says that the disk is busy, and that over a quarter of it is free.
	sparesSpace atomic.Bool

	mu sync.Mutex
	// guarded by mu
	polling   bool
	space     fsync.Space
	low       bool
	estimated bool  // low follows from the writeBudget, not from a poll
	refused   int64 // tick until which the disk counts as full because it refused a write
	nodeSlow  bool  // see Host.SetSlow
	stopping  bool  // Host.HandOver was called
	changed   bool  // the state has changed since it was last announced
	announced int64 // tick of the last announcement to all nodes
}

// reserveOf returns the free bytes that messages may not use.
func reserveOf(s fsync.Space) int64 { return min(DiskReserveMax, s.Total/DiskReserveShare) }

// DiskOf returns the state of this node's disk, or the state that another node has announced.
func (h *Host) DiskOf(n NodeID) DiskState {
	if n == h.o.Node {
		return DiskState(h.disk.state.Load())
	}
	if !h.nodes.degraded.Load() {
		return 0
	}
	h.nodes.mu.RLock()
	defer h.nodes.mu.RUnlock()
	if s := h.nodes.list[n]; s != nil && s.up {
		return s.disk
	}
	return 0
}

// observedDisk is DiskOf, with DiskSlow also for a node that has lately been as slow as this one.
func (h *Host) observedDisk(n NodeID) DiskState {
	if h.monitor.isSlowPeer(n, h.clock.Load()) {
		return h.DiskOf(n) | DiskSlow
	}
	return h.DiskOf(n)
}

// anyDiskDegraded reports whether the disk of any node is known to be degraded.
func (h *Host) anyDiskDegraded() bool { return h.disk.state.Load() != 0 || h.nodes.degraded.Load() }

// Disk describes this node's disk.
func (h *Host) Disk() DiskStatus {
	d := &h.disk
	d.mu.Lock()
	defer d.mu.Unlock()
	state, speed := DiskState(d.state.Load())&^base.NodeStopping, h.monitor.verdict()
	if !speed.slow {
		state &^= DiskSlow
	}
	return DiskStatus{
		State: state, Space: d.space, Reserve: reserveOf(d.space), SaturatedRound: speed.round, SaturatedLogs: speed.logs,
	}
}

// DiskBusy reports whether this node's disk is saturated or slow, or has flushed hundreds of logs in the last second.
func (h *Host) DiskBusy() bool { return h.monitor.busy.Load() }

// SetSlow says whether this node is slow for another reason than its disk. All groups, also on the other nodes, then
// treat it as they treat DiskSlow.
func (h *Host) SetSlow(slow bool) {
	d := &h.disk
	d.mu.Lock()
	defer d.mu.Unlock()
	d.nodeSlow = slow
	d.updateLocked()
}

// tick polls the disk when that is due, and expires the announcements of other nodes.
func (d *disk) tick(now int64) {
	d.mu.Lock()
	poll := !d.polling && now%diskPollTicks == 1
	d.polling = d.polling || poll
	d.updateLocked()
	d.mu.Unlock()
	d.host.nodes.forgetDisks(d.host, now)
	if poll {
		d.poller.Submit(d.poll)
	}
}

// poll reads the free space and the time of the flush rounds. It runs on a worker.
func (d *disk) poll() {
	d.keeper.step(d.host.o.Store, d.host.clock.Load())
	before := d.spent.left.Load()
	s, err := d.host.o.Store.Space()
	flushes := d.host.o.Store.Flusher().Stats()
	defer d.host.sendBeats(false)
	d.mu.Lock()
	defer d.mu.Unlock()
	d.polling = false
	d.host.monitor.polled(d.host.clock.Load(), &flushes)
	d.sparesSpace.Store(d.host.DiskBusy() && err == nil && s.Free >= s.Total/4)
	if err != nil {
		d.spent.early.Store(before) // the next write reports the error
		return
	}
	d.space = s
	reserve := reserveOf(s)
	d.spent.polled(before, s.Free-reserve, s.Total > 0 && !off.reserve)
	if d.low && !d.estimated { // hysteresis, so that the state does not flap
		reserve += reserve / 4
	}
	was := d.low
	d.low, d.estimated = s.Total > 0 && s.Free < reserve && !off.reserve, false
	if !d.updateLocked() && d.low != was { // the state is the same, but the local leaders start or stop refusing messages
		d.host.announceChange(d.host.o.Node)
	}
}

// writeRefused notes that the disk refused a write for lack of space. The other nodes are told at once, so that the
// next leader does not transfer the leadership back.
func (d *disk) writeRefused() {
	d.mu.Lock()
	d.refused = d.host.clock.Load() + diskRefusedTicks
	d.updateLocked()
	d.mu.Unlock()
	d.host.sendBeats(false)
}

// writeSucceeded notes that the disk took a write after it had refused one.
func (d *disk) writeSucceeded() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.refused = 0
	d.updateLocked()
}

// isExhausted reports whether the disk recently refused a write, because the reserve is used up or a quota is reached.
func (d *disk) isExhausted() bool {
	if DiskState(d.state.Load())&DiskNoSpace == 0 {
		return false
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.host.clock.Load() < d.refused
}

// isLow reports whether only the reserve is left.
func (d *disk) isLow() bool {
	if DiskState(d.state.Load())&DiskNoSpace == 0 {
		return false
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.low
}

// updateLocked recomputes the state. If the state changed, it notifies the host and returns true.
func (d *disk) updateLocked() bool {
	var now DiskState
	if d.low || d.host.clock.Load() < d.refused {
		now |= DiskNoSpace
	}
	if d.nodeSlow || d.host.monitor.verdict().slow {
		now |= DiskSlow
	}
	if d.stopping {
		now |= base.NodeStopping
	}
	was := DiskState(d.state.Swap(uint32(now)))
	if was == now {
		return false
	}
	d.changed = true
	d.host.diskChanged(d.host.o.Node, was, now, fmt.Errorf("%s: %d of %d bytes are free, %d are reserved", now,
		d.space.Free, d.space.Total, reserveOf(d.space)))
	return true
}

// announce returns the state, and whether it has to be sent in this tick to nodes that get no heartbeats.
func (d *disk) announce() (state DiskState, all bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if state = DiskState(d.state.Load()); d.host.opening(d.host.o.Node) {
		state |= base.NodeOpening
	}
	now := d.host.clock.Load()
	if all = d.changed || state != 0 && now-d.announced >= diskAnnounceTicks; all {
		d.changed, d.announced = false, now
	}
	return state, all
}

// sendBeats sends the collected heartbeats together with the node's state. Outside of a tick, it sends only if an
// announcement is due. Every node gets a frame in each heartbeat interval.
func (h *Host) sendBeats(tick bool) {
	state, all := h.disk.announce()
	if !tick && !all || h.o.Transport == nil {
		return
	}
	if clock := h.clock.Load(); h.shardsProgress(clock) {
		state |= base.NodeAlive
		all = all || clock%int64(h.o.HeartbeatTicks) == 0
	}
	var also []NodeID
	if all {
		also = h.nodesUp()
	}
	h.beats.send(h.o.Transport, state, also)
}

// diskChanged sends an event and tells the local leaders that the disk state of a node changed. It must not block.
func (h *Host) diskChanged(n NodeID, was, now DiskState, why error) {
	kind := DiskDegraded
	if now&^base.NodeStopping == 0 {
		kind = DiskRecovered
	}
	if was^now != base.NodeStopping {
		h.o.Event(Event{Kind: kind, Node: n, Err: why})
	}
	h.announceChange(h.o.Node)
}

// receiveDiskState records the disk state that a node announces.
func (h *Host) receiveDiskState(n NodeID, state DiskState) {
	state &= base.DiskStates
	if state == 0 && !h.nodes.degraded.Load() {
		return
	}
	h.nodes.mu.Lock()
	s := h.nodes.list[n]
	was := state
	if s != nil && s.up {
		was = s.disk
		s.disk = state
		s.diskAt = h.clock.Load()
	}
	h.nodes.updateDegradedLocked()
	h.nodes.mu.Unlock()
	if was != state {
		h.diskChanged(n, was, state, fmt.Errorf("%s, as reported by node %d", state, uint64(n)))
	}
}

// forgetDisks expires the announcements that were not repeated.
func (l *nodes) forgetDisks(h *Host, now int64) {
	if !l.degraded.Load() {
		return
	}
	recovered := make(map[NodeID]DiskState)
	l.mu.Lock()
	for n, s := range l.list {
		if s.disk != 0 && now-s.diskAt > diskExpireTicks {
			recovered[n] = s.disk
			s.disk = 0
		}
	}
	l.updateDegradedLocked()
	l.mu.Unlock()
	for _, n := range slices.Sorted(maps.Keys(recovered)) {
		h.diskChanged(n, recovered[n], 0, fmt.Errorf("ok: node %d no longer reports a degraded disk", uint64(n)))
	}
}

func (l *nodes) updateDegradedLocked() {
	degraded := false
	for _, s := range l.list {
		degraded = degraded || s.disk != 0
	}
	l.degraded.Store(degraded)
}

// writeBudget estimates how much may be written before the reserve is touched. The disk is polled only once a second,
// and a burst could use up the reserve in less. Any goroutine may use it. The zero value refuses nothing.
type writeBudget struct {
	known atomic.Bool
	left  atomic.Int64 // bytes above the reserve at the last poll, less those written since
	early atomic.Int64 // when left falls below it, the disk is polled at once; math.MinInt64 during a poll
}

// spend accounts for n bytes that were or will be written. When half of the budget is used, it polls at once. When all
// is used, the disk counts as full until that poll has ended. Preallocated space is counted twice until then, so the
// estimate errs on the safe side. spend never blocks for long.
func (d *disk) spend(n int64) {
	if !d.spent.known.Load() || off.spend {
		return
	}
	left := d.spent.left.Add(-n)
	if left < d.spent.early.Load() {
		d.pollEarly()
	}
	if left >= 0 || left+n < 0 { // only the call that crosses zero continues
		return
	}
	d.mu.Lock()
	if !d.low && d.spent.left.Load() < 0 {
		d.low, d.estimated = true, true
		d.updateLocked()
	}
	d.mu.Unlock()
	d.host.sendBeats(false)
}

func (d *disk) pollEarly() {
	d.mu.Lock()
	poll := !d.polling
	if poll {
		d.polling = true
		d.spent.early.Store(math.MinInt64)
	}
	d.mu.Unlock()
	if poll {
		d.poller.Submit(d.poll)
	}
}

// polled takes the result of a poll: there were headroom bytes above the reserve when left had the value before. Later
// writes are not included in headroom.
func (s *writeBudget) polled(before, headroom int64, bounded bool) {
	s.left.Add(headroom - before)
	s.early.Store(headroom / 2)
	s.known.Store(bounded)
}
