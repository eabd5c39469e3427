package raftstore

import (
	"errors"
	"runtime"
	"slices"
	"sync"

	"weida/fsync"
)

// shard runs a share of the host's groups. Only its rounds call their machines and their Raft nodes, and append to
// their logs.
type shard struct {
	host   *Host
	id     int
	signal chan struct{} // capacity 1; wakes the shard's goroutine
	writer *fsync.Writer // makes the write calls of the shard's logs

	mu sync.Mutex
	// guarded by mu
	ready      []shardGroup // groups with work, each at most once
	flushed    bool         // a flush of one of the shard's logs has ended
	ticks      int          // not yet seen
	news       []NodeID     // nodes whose state has changed
	needsTicks bool         // some group needs ticks

	// owned by the shard goroutine
	groups   []shardGroup // of this round
	flushing []shardGroup // wait for a flush
	awake    []shardGroup // hold descriptors, or have to be ticked
	members  []shardGroup // all
	plan     plan
	out      outbox

	background   backgroundList
	waits        waitLists
	checkpoints  checkpointSpread
	commitWrites tickQuota
	load         shardLoad
}

// workSet says why a group takes part in a round. The round skips what cannot have changed.
type workSet uint8

const (
	workProposals workSet = 1 << iota // the inbox has proposals
	workMessages                      // messages or bodies have arrived from peers
	workFlush                         // a flush has ended
	workWritten                       // a write of written entries has ended
	workOther                         // a tick, a task, a read, a change, damage, news of a node, or a retry

	workAll = workProposals | workMessages | workFlush | workWritten | workOther
)

// routine reports whether the group is in a round only to move messages.
func (w workSet) routine() bool { return w != 0 && w&workOther == 0 }

func newShard(h *Host, id int) *shard {
	return &shard{
		host: h, id: id, signal: make(chan struct{}, 1), writer: h.o.Store.Flusher().NewWriter(), out: outbox{shard: id},
	}
}

// Wake implements fsync.Waker: a flush has ended or a log is poisoned. The next round reads the state from the logs, so
// coalescing wake-ups loses nothing.
func (s *shard) Wake() {
	s.mu.Lock()
	s.flushed = true
	s.mu.Unlock()
	s.poke()
}

func (s *shard) poke() {
	select {
	case s.signal <- struct{}{}:
	default:
	}
}

// enqueue schedules a round in which the group looks at everything. Any goroutine may call it.
func (s *shard) enqueue(m shardGroup) { s.enqueueFor(m, workAll) }

// enqueueFor schedules a round for some of a group's work. Any goroutine may call it.
func (s *shard) enqueueFor(m shardGroup, work workSet) {
	s.mu.Lock()
	first := len(s.ready) == 0
	s.enqueueLocked(m, work)
	s.mu.Unlock()
	if first { // otherwise whoever enqueued the first group wakes the shard
		s.poke()
	}
}

func (s *shard) enqueueLocked(m shardGroup, work workSet) {
	g := m.common()
	if g.queued == 0 {
		s.ready = append(s.ready, m)
	}
	g.queued |= work
}

func (s *shard) requestStop(m shardGroup) {
	s.mu.Lock()
	m.common().stopReq = true
	s.enqueueLocked(m, workAll)
	s.mu.Unlock()
	s.poke()
}

func (s *shard) tick() {
	s.mu.Lock()
	matters := s.needsTicks
	if matters {
		s.ticks++
	}
	s.mu.Unlock()
	if matters {
		s.poke()
	}
}

// round performs one round and reports whether there was any work. It never waits for a write, a flush, a worker or a
// peer. The package comment lists the steps.
func (s *shard) round() bool {
	// 1. Collect the groups that have work.
	ticks, flushed := s.drain()
	if ticks == 0 && !flushed && len(s.groups) == 0 {
		return false
	}
	// 2. Take the results of flushes and tasks.
	for _, m := range s.groups {
		m.advance()
	}
	// 3. and 4. Append entries and answer their proposals.
	budget, served := roundBytesShard, 0
	for i, m := range s.groups {
		if budget > 0 {
			served = i + 1
		}
		budget -= m.writeAll(&s.plan, budget)
	}
	// 5. Send to the peers. Request flushes only after all writes, so that one flush round covers them.
	s.out.send(s.host.o.Transport, s.id)
	for _, m := range s.groups {
		if m.wrote() {
			m.common().requestFlush()
		}
	}
	if ticks > 0 {
		s.background.flush(s.host.clock.Load())
	}
	s.writer.Kick()
	// 6. Apply the committed entries. For an owner, that is the one that has been written.
	for _, m := range s.groups {
		m.apply(&s.plan)
	}
	s.out.send(s.host.o.Transport, s.id) // messages that applying produced
	// 7. Report the new watermarks, and return the proposers' buffers.
	for _, m := range s.groups {
		m.moved()
	}
	// 8. Begin slow work. Requeue the groups that have more to write, starting with those that got no budget.
	for _, m := range s.groups {
		m.beginTask()
		s.waits.note(m)
		m.common().work = 0
	}
	s.requeue(s.groups[served:])
	s.requeue(s.groups[:served])
	s.out.grantTurns(s.host)
	s.pruneLists(ticks, flushed)
	s.plan.reset()
	s.writer.Kick()
	return true
}

func (s *shard) requeue(list []shardGroup) {
	for _, m := range list {
		if m.canWrite() {
			s.enqueue(m)
		}
	}
}

// drain collects this round's groups in s.groups, in the order in which they were enqueued.
func (s *shard) drain() (ticks int, flushed bool) {
	clear(s.groups)
	s.groups = s.groups[:0]
	s.mu.Lock()
	s.groups, s.ready = s.ready, s.groups
	flushed = s.flushed
	ticks, s.ticks, s.flushed = s.ticks, 0, false
	news := s.news
	s.news = nil
	for _, m := range s.groups {
		g := m.common()
		g.work, g.queued = g.queued, 0
		if g.stopReq {
			g.phase = max(g.phase, phaseStopping)
		}
	}
	s.mu.Unlock()
	for _, m := range s.groups {
		g := m.common()
		g.idleBefore, g.idle = g.idle, 0
		if !g.listed {
			g.listed, g.place = true, len(s.members)
			s.members = append(s.members, m)
		}
		s.wake(m)
		if g.work&workProposals != 0 {
			g.pending = g.in.take(g.pending)
		}
	}
	s.waits.resume(s.host, ticks > 0, flushed, func(m shardGroup) {
		s.wake(m)
		s.join(m, workAll)
	})
	if flushed {
		for _, m := range s.flushing {
			if g := m.common(); g.awaitsFlush() && g.log.FlushEnded() { // skip logs that wait for a later flush
				s.join(m, workFlush)
			}
		}
	}
	for _, n := range news {
		for _, m := range s.members {
			if m.news(n) {
				s.wake(m)
				s.join(m, workAll)
			}
		}
	}
	if ticks > 0 {
		for _, m := range s.awake {
			if m.ticked(ticks) {
				s.join(m, workAll)
			}
		}
	}
	s.groups = s.waits.shortageFirst(s.groups)
	return ticks, flushed
}

// wake adds a group to the list of those that get ticks.
func (s *shard) wake(m shardGroup) {
	if g := m.common(); !g.awake {
		g.awake = true
		s.awake = append(s.awake, m)
	}
}

// leave removes a stopped group from s.members.
func (s *shard) leave(g *groupBase) {
	if !g.listed {
		return
	}
	last := len(s.members) - 1
	s.members[g.place] = s.members[last]
	s.members[g.place].common().place = g.place
	s.members[last] = nil
	s.members = s.members[:last]
	g.listed = false
}

// nodeNews schedules a call of news on every group of the shard.
func (s *shard) nodeNews(n NodeID) {
	s.mu.Lock()
	s.news = append(s.news, n)
	s.mu.Unlock()
	s.poke()
}

// join adds a group to the current round although it was not enqueued.
func (s *shard) join(m shardGroup, work workSet) {
	g := m.common()
	if g.work == 0 {
		s.groups = append(s.groups, m)
	}
	g.work |= work
}

func (s *shard) awaitFlush(m shardGroup) {
	if g := m.common(); !g.flushing {
		g.flushing = true
		s.flushing = append(s.flushing, m)
	}
}

// pruneLists ticks the awake groups, and removes those that need no more flushes or ticks from the lists.
func (s *shard) pruneLists(ticks int, flushed bool) {
	if flushed || ticks > 0 {
		s.flushing = keep(s.flushing, func(m shardGroup) bool {
			g := m.common()
			g.flushing = g.awaitsFlush()
			return g.flushing
		})
	}
	if ticks > 0 {
		s.awake = keep(s.awake, func(m shardGroup) bool {
			g := m.common()
			g.awake = m.tick(ticks)
			return g.awake
		})
	}
	s.mu.Lock()
	s.needsTicks = len(s.awake) > 0 || s.waits.any()
	s.mu.Unlock()
}

// keep filters list in place.
func keep(list []shardGroup, want func(shardGroup) bool) []shardGroup {
	kept := list[:0]
	for _, m := range list {
		if want(m) {
			kept = append(kept, m)
		}
	}
	clear(list[len(kept):])
	if len(kept) == 0 && cap(kept) > 1024 {
		return nil
	}
	return kept
}

// busy reports whether the shard has been appending at a high rate.
func (s *shard) busy() bool { return s.load.busy(s.host.clock.Load()) }

// parkTicks returns the number of idle ticks after which a group closes its files.
func (s *shard) parkTicks() int {
	if s.busy() {
		return busyParkTimes * s.host.o.ParkTicks
	}
	return s.host.o.ParkTicks
}

// run performs rounds while there is work, and sleeps otherwise.
func (s *shard) run(stop <-chan struct{}) {
	for {
		for s.round() {
		}
		select {
		case <-s.signal:
		case <-stop:
			return
		}
		// Go runs a woken goroutine next, ahead of those that are about to bring more work. Letting them go first makes
		// fewer and larger rounds, and so fewer packets.
		if s.busy() {
			runtime.Gosched()
		}
	}
}

// waitLists are the groups of a shard that need another round although no message or proposal may come for them. The
// shard's goroutine owns them.
type waitLists struct {
	timers   []shardGroup // wait for a tick of the host's clock
	shortage []shardGroup // wait for descriptors or memory, the longest first
	snapshot []shardGroup // wait for the host's snapshot slot, the longest first
	// reportAfter is the earliest tick at which another shortage is reported.
	reportAfter int64
}

// waitState is what one group waits for, and in which of the lists it is.
type waitState struct {
	timer        int64 // tick of its next round; 0 for none
	shortage     bool  // its last round met a shortage
	snapshotSlot bool  // its last round found the slot taken
	jobsAfter    int64 // tick before which no job begins, after one met a shortage; 0 for none

	inTimers, inShortage, inSnapshot bool
}

// shortageReportTicks is the least time between two reports of a shortage by one shard.
const shortageReportTicks = 60 * ticksPerSecond

func (w *waitLists) any() bool { return len(w.timers)+len(w.shortage)+len(w.snapshot) > 0 }

// note puts a group, at the end of its round, into the lists for what it waits for.
func (w *waitLists) note(m shardGroup) {
	g := m.common()
	st := &g.wait
	if g.closed() || g.halted != nil {
		st.timer, st.shortage, st.snapshotSlot = 0, false, false
		return
	}
	err := g.log.TakeShortage()
	st.shortage = err != nil || g.writes.Refused() != nil // a refused write is repeated at the same times
	st.timer = earliest(earliest(g.space.due, g.checkpoint.due), st.jobsAfter)
	w.timers = enlist(w.timers, m, st.timer != 0, &st.inTimers)
	w.shortage = enlist(w.shortage, m, st.shortage, &st.inShortage)
	w.snapshot = enlist(w.snapshot, m, st.snapshotSlot, &st.inSnapshot)
	if err == nil || errors.Is(err, fsync.ErrShortage) { // waiting for the store's own limit is normal
		return
	}
	if now := g.host.clock.Load(); now >= w.reportAfter {
		w.reportAfter = now + shortageReportTicks
		g.host.o.Event(Event{Kind: Shortage, Group: g.id, Err: err})
	}
}

func enlist(list []shardGroup, m shardGroup, waits bool, listed *bool) []shardGroup {
	if !waits || *listed {
		return list
	}
	*listed = true
	return append(list, m)
}

// earliest returns the earlier of two ticks, of which 0 means none.
func earliest(a, b int64) int64 {
	if a == 0 || b != 0 && b < a {
		return b
	}
	return a
}

// resume calls join for the groups whose wait is over. A shortage is tried again at every tick, and after every flush,
// which frees descriptors.
func (w *waitLists) resume(h *Host, ticked, flushed bool, join func(shardGroup)) {
	w.shortage = keep(w.shortage, func(m shardGroup) bool {
		st := &m.common().wait
		if st.inShortage = st.shortage; st.shortage && (ticked || flushed) {
			join(m)
		}
		return st.inShortage
	})
	if ticked {
		now := h.clock.Load()
		w.timers = keep(w.timers, func(m shardGroup) bool {
			st := &m.common().wait
			if st.timer != 0 && st.timer <= now {
				join(m)
			}
			st.inTimers = st.timer != 0
			return st.inTimers
		})
	}
	for len(w.snapshot) > 0 && h.snapshotSlotFree() {
		m := w.snapshot[0]
		w.snapshot[0], w.snapshot = nil, w.snapshot[1:]
		st := &m.common().wait
		waits := st.snapshotSlot
		st.inSnapshot, st.snapshotSlot = false, false
		if waits {
			join(m)
			break
		}
	}
}

// shortageFirst reorders the groups of a round so that those which have waited longest for a descriptor come first.
func (w *waitLists) shortageFirst(groups []shardGroup) []shardGroup {
	if len(w.shortage) == 0 {
		return groups
	}
	first := slices.DeleteFunc(slices.Clone(w.shortage), func(m shardGroup) bool { return m.common().work == 0 })
	rest := slices.DeleteFunc(groups, func(m shardGroup) bool { return m.common().wait.inShortage })
	return slices.Insert(rest, 0, first...)
}
