package raftstore

import (
	"errors"

	"weida/fsync"
	"weida/segment"
	"weida/wal"
)

// shardGroup is a group as its shard sees it: an *owner or a *replica. The numbers are the steps of a round, which
// shard.round lists.
type shardGroup interface {
	common() *groupBase
	advance()                                // 2. takes the results of flushes and tasks
	writeAll(p *plan, budget int) (cost int) // 3. and 4. appends, and answers proposals
	wrote() bool                             // 5. reports whether the round has to request a flush
	apply(p *plan)                           // 6. applies committed entries
	moved()                                  // 7. updates Status and calls Machine.Moved
	beginTask()                              // 8. starts slow work
	canWrite() bool                          // reports whether there is work for another round

	// nodeChanged says that node n came or went; or, if n is this node, that the announced state of a node changed. It
	// reports whether the group takes part in the round.
	nodeChanged(n NodeID) bool
	// nodeSilent says that node n has been silent for some ticks. It reports whether the group takes part in the round.
	nodeSilent(n NodeID, ticks int64) bool
	// deadline is called after each round and each call of expired. It returns the host's tick at which the group needs
	// a call of expired, or 0.
	deadline() int64
	// expired is called before a round, also for another deadline than the group's. It parks an idle group. It returns
	// the work for which the group takes part in the round, or 0.
	expired() workSet
}

// groupEnv is what all parts of a group share. Its fields do not change once the group has joined its shard.
type groupEnv struct {
	id      GroupID
	host    *Host
	shard   *shard
	handle  *groupHandle
	log     *wal.Log
	writes  *wal.Background // is nil until the group joins its shard
	machine Machine
}

// newGroupEnv builds the groupEnv and the groupHandle of a group inside its groupBase.
func newGroupEnv(h *Host, g shardGroup, id GroupID, log *wal.Log, m Machine) *groupEnv {
	e, handle := &g.common().ownEnv, &g.common().ownHandle
	*handle = groupHandle{shard: h.shardOf(id), group: g}
	*e = groupEnv{id: id, host: h, shard: handle.shard, handle: handle, log: log, machine: m}
	log.SetWaker(e.shard)
	return e
}

// report sends an event of this group.
func (e *groupEnv) report(event Event) {
	event.Group = e.id
	e.host.o.Event(event)
}

// submit calls run on a worker, stores its result and wakes the group.
func (e *groupEnv) submit(run func() error, result *taskResult) {
	e.host.pool.Submit(func() {
		result.err.Store(new(run()))
		e.handle.enqueue()
	})
}

// groupBase connects the parts of a group that do not depend on consensus. An owner and a replica embed it.
//
// A part refers to the groupEnv and to the other parts that it needs, never to the group.
type groupBase struct {
	*groupEnv
	// ownEnv and ownHandle are the memory of groupEnv and its handle. Here they share a page with the parts.
	ownEnv    groupEnv
	ownHandle groupHandle

	applier
	state     groupState
	proposals proposalQueue
	flushes   flushTracker
	tasks     taskRunner
	snap      snapshotter
	repairs   repairer
	published publishedStatus

	parking    parking
	heavyUntil int64 // the host's tick; see noteWeight
}

func (g *groupBase) common() *groupBase { return g }

// init connects the parts. The group refuses proposals until its inbox is opened.
func (g *groupBase) init(e *groupEnv, onHalt func()) {
	g.published.status.Opened = e.log.Recovered().Last.Index
	g.groupEnv, g.snap.machine = e, e.machine
	g.applier = applier{groupEnv: e, snap: &g.snap}
	g.state = groupState{groupEnv: e, inbox: &g.proposals.inbox, onHalt: onHalt}
	g.proposals = proposalQueue{groupEnv: e, inbox: inbox{closed: errOpening}}
	g.flushes = flushTracker{groupEnv: e, state: &g.state, marks: &g.marks}
	g.repairs = repairer{groupEnv: e, state: &g.state, snap: &g.snap}
	g.tasks = taskRunner{
		groupEnv: e, state: &g.state, proposals: &g.proposals, applier: &g.applier, flushes: &g.flushes, snap: &g.snap,
		repairs: &g.repairs, stopped: make(chan struct{}),
	}
	g.tasks.space.changed = true // the last run may have ended before it reclaimed the space
}

// countWrite accounts for a successful append.
func (g *groupBase) countWrite(size int64, inlineBodies int) {
	clock := g.host.clock.Load()
	g.active()
	g.shard.appends++
	g.parking.needTurn = true
	g.host.idle.appended(clock)
	g.noteWeight(size, inlineBodies, clock)
	g.tasks.checkpoint.cancel() // the log is not idle any more
	g.host.disk.spend(size)
	g.host.inline.Add(uint64(inlineBodies))
	g.state.writeSucceeded()
}

// reserve reserves space for an append of n bytes. It has passed its error to writeFailed.
func (g *groupBase) reserve(n int64) error {
	err := g.log.Reserve(n)
	if err != nil {
		g.state.writeFailed(err)
	}
	return err
}

// holds reports whether the log has a body, or a tombstone for it.
func (g *groupBase) holds(c segment.Commit) bool {
	ok, err := g.log.Holds(c)
	if err != nil {
		g.state.halt(err)
	}
	return ok
}

// reclaim releases the bodies that an aborted install retained. The log keeps those that the machine holds, the
// settled ones that no snapshot covers yet, and those that were fetched, for the next install.
func (g *groupBase) reclaim() {
	if g.state.halted() || g.state.closed() {
		return
	}
	g.log.ReleaseAll()
	g.retainHeld()
	for first, n := range g.snap.releases.all {
		g.retainRun(first, n)
	}
	g.log.KeepFetched(true)
	g.log.Trim()
}

// Release implements Group.
func (g *groupBase) Release(ref BodyRef) { g.ReleaseRun(ref, 1) }

// ReleaseRun implements Group.
func (g *groupBase) ReleaseRun(first BodyRef, n uint64) {
	g.snap.released(first, n)
	g.tasks.space.changed = true
}

// busy reports whether the group has work that keeps it from parking.
func (g *groupBase) busy() bool {
	return !g.tasks.idle() || g.state.phase != phaseOpen || g.handle.flushing || g.proposals.any()
}

// advanceLog takes the results of the finished task and of flushes. It returns false if the log must not be used.
func (g *groupBase) advanceLog() bool {
	g.tasks.finishTask()
	if g.state.closed() || g.state.halted() {
		return false
	}
	if err := g.log.Advance(); err != nil {
		g.state.halt(err)
		g.proposals.refuseAll(g.state.haltErr)
		return false
	}
	for _, d := range g.log.TakeDamage() {
		g.repairs.reportDamage(d)
	}
	if f := g.log.Flushed().Index; f > g.marks.Flushed {
		g.state.unblock(needsJob)
		g.marks.Flushed, g.marks.Written = f, max(g.marks.Written, f)
	}
	g.takeWrites()
	return true
}

// takeWrites reacts to the end of a write or an allocation that the group was waiting for.
func (g *groupBase) takeWrites() {
	if !g.writes.Woken() {
		return
	}
	g.state.unblock(needsJob)
	if err := g.writes.Refused(); errors.Is(err, fsync.ErrDiskFull) {
		g.state.writeRefused(err)
		g.state.block(bufferRefused)
	} else if g.state.blocked(bufferRefused) {
		g.countWrite(0, 0)
		g.state.unblock(bufferRefused)
	}
}

// publish makes the round's outcome visible to Status. now is a replica's tick count, and 0 for an owner.
func (g *groupBase) publish(now int64) {
	g.published.mu.Lock()
	defer g.published.mu.Unlock()
	st := &g.published.status
	st.Marks, st.First = g.marks, g.log.First()
	if g.state.phase != phaseClosing { // a worker changes the log
		st.LastTerm = g.log.Written().Term
	}
	if !g.handle.work.routine() || g.repairs.active() || st.Damage.Open > 0 {
		st.Damage, st.Damaged = g.repairs.status(now)
	}
	st.ReadOnly = g.state.readOnly()
	st.Parked = g.parking.parked
}

// publishParked shows in Status that the log has parked, which happens outside of a round.
func (g *groupBase) publishParked() {
	g.published.mu.Lock()
	defer g.published.mu.Unlock()
	g.published.status.Parked = true
}

// Status implements Group.
func (g *groupBase) Status() Status {
	g.published.mu.Lock()
	st := g.published.readLocked(g.host)
	g.published.mu.Unlock()
	g.repairs.mu.Lock()
	scrub := g.repairs.scrub
	g.repairs.mu.Unlock()
	st.Damage.Scrubbed, st.Damage.Passes, st.Damage.SincePass = scrub.bytes, scrub.done, -1
	if scrub.done > 0 {
		st.Damage.SincePass = g.host.scrub.since(scrub.ended)
	}
	st.Inbox = g.proposals.inbox.waiting()
	st.Store = g.log.Stats()
	return st
}

// Stop implements Group. The machine must not call it.
func (g *groupBase) Stop() {
	g.beginStop()
	g.host.drive(g.tasks.stopped)
	<-g.tasks.stopped
}

func (g *groupBase) beginStop() {
	g.proposals.inbox.close(groupError(g.id, ErrStopped))
	g.handle.requestStop()
}
