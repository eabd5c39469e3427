package raftstore

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"weida/fsync"
	"weida/raftstore/internal/base"
	"weida/raftstore/internal/staging"
	"weida/raftstore/internal/transfer"
	"weida/wal"
)

// Host runs the groups of one node on its shards. It is safe for concurrent use. A host is driven either by Start or by
// Step and Tick, never by both.
//
// After NewHost, call OpenOwner, OpenReplica and Start in any order. A simulation calls Step and Tick instead of Start,
// and the host then starts no goroutine. Close the store after Stop.
type Host struct {
	o         HostOptions
	shards    []*shard
	pool      base.Pool
	nodes     nodes
	beats     beats
	transfers *transfer.Service
	staging   staging.Budget
	gates     staging.Budget
	windows   windowBudget
	disk      disk
	monitor   flushMonitor
	idle      idleBudget
	clock     atomic.Int64  // ticks since NewHost
	inline    atomic.Uint64 // inline bodies written
	scrub     scrubber
	elections electionSlots
	catchUps  electionSlots
	snapshots snapshotSlots
	wanted    atomic.Pointer[func(GroupID)] // of BeginOpening; nil unless the node is opening its groups

	lightUntil atomic.Int64 // the tick until which some group counts as having light appends; see noteWeight

	mu sync.RWMutex
	// guarded by mu
	groups    map[GroupID]shardGroup     // nil while a group is being opened
	campaigns map[GroupID]inboundMessage // see keepCampaign
	started   bool
	stopping  bool
	// closeErrs holds the errors of logs that failed to close and have not been opened since.
	closeErrs map[GroupID]error

	stop chan struct{} // ends the shards and the ticker
	done sync.WaitGroup
}

// NewHost returns a host without groups. It starts no goroutine.
func NewHost(o HostOptions) *Host {
	h := &Host{o: o.withDefaults(), groups: make(map[GroupID]shardGroup), stop: make(chan struct{})}
	h.campaigns = make(map[GroupID]inboundMessage)
	h.pool.Limit, h.disk.poller.Limit, h.disk.host = h.o.JobWorkers, 1, h
	if space, err := h.o.Store.Space(); err == nil { // a size of 0 would read as no limit until the first poll
		h.disk.space = space
	}
	h.elections.free, h.catchUps.free = electionSlotsMax, catchUpSlotsMax
	h.staging.Limit, h.gates.Limit = h.o.RoomBytes, gatesBytesMax
	h.windows.limit = h.o.RoomBytes / 4 // a follower has several leaders
	h.transfers = transfer.New(transfer.Options{
		Transport: h.o.Transport, Concurrent: h.o.Transfers, BytesPerTick: h.o.TransferBytes / ticksPerSecond,
		Spend: h.disk.spend,
	})
	h.scrub.init(h)
	for i := range h.o.Shards {
		h.shards = append(h.shards, newShard(h, i))
	}
	return h
}

// Step runs one round of every shard with its writes, and then the queued jobs, on the caller's goroutine and in a
// fixed order. It reports whether there was any work. The caller steps the flusher separately.
func (h *Host) Step() bool {
	h.disk.poller.RunInline() // counts as work only through the groups that it wakes
	worked := false
	for _, s := range h.shards {
		worked = s.round() || worked
		worked = s.writer.Step() || worked
	}
	worked = h.pool.RunInline() || worked
	return h.transfers.Pool.RunInline() || worked
}

// Tick advances time by one tick (TickEvery in a started host). It sends the collected heartbeats and wakes the shards
// that have deadlines. It never blocks, and idle groups add nothing to its cost.
func (h *Host) Tick() {
	clock := h.clock.Add(1)
	h.monitor.tick()
	h.disk.tick(clock)
	saturated := h.monitor.verdict().limits()
	h.idle.tick(clock, saturated)
	h.staging.Tick()
	for _, s := range h.shards {
		s.noteIdle(clock)
	}
	if h.o.Transport != nil {
		h.sendBeats(true)
		h.announceSilence()
		h.expireOpening()
		h.transfers.Tick()
	}
	h.scrub.tick(saturated)
	for _, s := range h.shards {
		s.tick()
	}
}

// Failed is closed when the node's storage has failed as a whole. Nothing more will be flushed, so the process must
// exit.
func (h *Host) Failed() <-chan struct{} { return h.o.Store.Flusher().Failed() }

// Err returns the reason why the storage failed, or nil.
func (h *Host) Err() error { return h.o.Store.Flusher().Err() }

// Stop stops all groups, as Group.Stop does, and then the goroutines of Start. The store stays open. It returns the
// errors of logs that could not be flushed and closed; the next open shows what those logs hold.
func (h *Host) Stop() error {
	h.mu.Lock()
	h.stopping = true
	h.mu.Unlock()
	open := h.openGroups()
	for _, o := range open {
		o.beginStop()
	}
	for _, o := range open {
		o.Stop()
	}
	h.transfers.Close()
	h.scrub.close()
	h.mu.Lock()
	started := h.started
	h.started = false
	h.mu.Unlock()
	if started {
		close(h.stop)
		h.done.Wait()
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	var errs []error
	for _, g := range slices.Sorted(maps.Keys(h.closeErrs)) {
		errs = append(errs, h.closeErrs[g])
	}
	return errors.Join(errs...)
}

// openGroup reserves a group's ID while open runs, and frees it if open fails.
func (h *Host) openGroup(id GroupID, open func() (Group, error)) (g Group, err error) {
	if err = h.reserve(id); err == nil {
		if g, err = open(); err == nil {
			h.passCampaign(id)
			return g, nil
		}
		h.forget(id, nil)
	}
	return nil, fmt.Errorf("raftstore: open group %d: %w", uint64(id), err)
}

// join gives a group that has started without an error to its shard. Otherwise it closes the log.
func (h *Host) join(m shardGroup, err error) error {
	g := m.common()
	if err == nil {
		g.writes = wal.InBackground(g.log, g.shard.writer, g.handle.enqueue)
		g.writes.OnWritten(func() { g.handle.enqueueFor(workWritten) })
		err = h.admit(m)
	}
	if err != nil {
		return errors.Join(err, g.log.Close())
	}
	g.proposals.inbox.open()
	g.handle.enqueue()
	if h.scrub.takeSuspect(g.id) || g.log.Recovered().DamagedBodies > 0 {
		h.ScrubSoon(g.id)
	}
	return nil
}

// reserve claims a group's ID before the group is opened.
func (h *Host) reserve(g GroupID) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.stopping {
		return ErrStopped
	}
	if _, ok := h.groups[g]; ok {
		return ErrOpen
	}
	h.groups[g] = nil
	delete(h.closeErrs, g) // recovery now determines the state of the log
	return nil
}

// admit registers an opened group under its reserved ID.
func (h *Host) admit(m shardGroup) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	g := m.common().id
	if h.stopping {
		delete(h.groups, g)
		return ErrStopped
	}
	h.groups[g] = m
	return nil
}

// forget releases a group's ID once its log is closed.
func (h *Host) forget(g GroupID, closeErr error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.groups, g)
	delete(h.campaigns, g)
	if closeErr != nil {
		if h.closeErrs == nil {
			h.closeErrs = make(map[GroupID]error)
		}
		h.closeErrs[g] = fmt.Errorf("raftstore: close group %d: %w", uint64(g), closeErr)
	}
}

func (h *Host) shardOf(g GroupID) *shard { return h.shards[uint64(g)%uint64(len(h.shards))] }

// InlineBodies counts the inline bodies that this host's groups have written, in any role. Background work uses it to
// detect that messages are flowing.
func (h *Host) InlineBodies() uint64 { return h.inline.Load() }

// TickEvery is the duration of a tick in a started host.
const TickEvery = 100 * time.Millisecond

const ticksPerSecond = 10

// Start runs the shards, the workers and the ticker on goroutines until Stop. The package starts no other goroutines.
func (h *Host) Start() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.started || h.stopping {
		panic("bug: raftstore: host started twice")
	}
	h.started = true
	for _, s := range h.shards {
		s.writer.Start()
		h.done.Go(func() { s.run(h.stop) })
	}
	h.done.Go(func() {
		t := time.NewTicker(TickEvery)
		defer t.Stop()
		for {
			select {
			case <-t.C:
				h.Tick()
			case <-h.stop:
				return
			}
		}
	})
	h.pool.Spawn(&h.done)
	h.transfers.Pool.Spawn(&h.done)
	h.disk.poller.Spawn(&h.done)
}

// drive steps the host until done is closed, unless the host is started.
func (h *Host) drive(done <-chan struct{}) {
	h.mu.Lock()
	started := h.started
	h.mu.Unlock()
	for !started {
		select {
		case <-done:
			return
		default:
		}
		if !h.Step() {
			select {
			case <-done:
			default:
				panic("bug: raftstore: a stepped host ran out of work before a group stopped")
			}
		}
	}
}

// openGroupOf returns nil unless a group is open.
func (h *Host) openGroupOf(id GroupID) *groupBase {
	h.mu.RLock()
	defer h.mu.RUnlock()
	if m := h.groups[id]; m != nil {
		return m.common()
	}
	return nil
}

// openGroups returns the open groups, sorted by ID.
func (h *Host) openGroups() (list []*groupBase) {
	h.mu.RLock()
	for _, m := range h.groups {
		if m != nil {
			list = append(list, m.common())
		}
	}
	h.mu.RUnlock()
	slices.SortFunc(list, func(a, b *groupBase) int { return cmp.Compare(a.id, b.id) })
	return list
}

// shortageTries limits the attempts of a call that cannot wait for a later round.
const shortageTries = 300

// retryShortage repeats call, with pauses, while it fails for lack of descriptors or memory.
func retryShortage[T any](h *Host, call func() (T, error)) (T, error) {
	for try := 0; ; try++ {
		if v, err := call(); !fsync.IsShortage(err) || try >= shortageTries {
			return v, err
		}
		if h.o.Pause != nil {
			h.o.Pause()
		}
	}
}

// HandOver announces that this node is about to stop, and does not wait. Its leaders transfer their leadership, and the
// other nodes transfer none to it. Its replicas keep running until Stop.
func (h *Host) HandOver() {
	h.disk.mu.Lock()
	h.disk.stopping = true
	h.disk.updateLocked()
	h.disk.mu.Unlock()
	h.sendBeats(false)
}

// Expedite says that a client waits for a group to have a leader. If it has none, its election goes before those of
// other groups, on whichever node campaigns. It does not wait.
func (h *Host) Expedite(g GroupID) {
	if r, _ := h.served(g); r != nil && !r.expedited.Swap(true) {
		r.handle.enqueue()
	}
}

// StopQuietly is called before Group.Stop, if the node will open the group again when it is wanted. A leader that is
// still quiescent then starts no election. Its followers stay quiescent until it campaigns again, or its node is gone.
func (h *Host) StopQuietly(g GroupID) {
	if r, _ := h.served(g); r != nil {
		r.stopsQuietly.Store(true)
	}
}

// Epoch returns whether a node is up, and a number that rises whenever it comes or goes.
func (h *Host) Epoch(n NodeID) (epoch uint64, up bool) { return h.epochOf(n) }

// Stopping reports whether a node that is up has called HandOver.
func (h *Host) Stopping(n NodeID) bool { return h.DiskOf(n)&base.NodeStopping != 0 }

// HandingOver reports whether this node still leads a group in which another node could take over.
func (h *Host) HandingOver() bool {
	canLead := func(m Member) bool {
		_, up := h.epochOf(m.Node)
		return up && !m.Learner && !h.Stopping(m.Node)
	}
	return slices.ContainsFunc(h.openGroups(), func(g *groupBase) bool {
		r, _ := h.served(g.id)
		if r == nil || r.lead.refs.Load() == nil {
			return false
		}
		rep := r.Status().Replication
		return rep != nil && slices.ContainsFunc(rep.Current, canLead)
	})
}
