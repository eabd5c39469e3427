package raftstore

import (
	"runtime"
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
	ready      []*groupHandle // groups with work, each at most once
	flushed    bool           // a flush of one of the shard's logs has ended
	ticks      int            // not yet seen
	changed    []NodeID       // nodes whose state has changed
	needsTicks bool           // some group needs ticks

	// owned by the shard goroutine
	groups   []*groupHandle // of this round
	flushing []*groupHandle // wait for a flush
	awake    []*groupHandle // hold descriptors, or have to be ticked
	members  []*groupHandle // all
	plan     plan
	out      outbox

	background   backgroundList
	waits        waitLists
	checkpoints  checkpointSpread
	commitWrites tickQuota
	load         shardLoad
	long         longRound
}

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
	s.notify()
}

func (s *shard) notify() {
	select {
	case s.signal <- struct{}{}:
	default:
	}
}

func (s *shard) tick() {
	s.mu.Lock()
	matters := s.needsTicks
	if matters {
		s.ticks++
	}
	s.mu.Unlock()
	if matters {
		s.notify()
	}
}

// round performs one round and reports whether there was any work. It never waits for a write, a flush, a worker or a
// peer. The package comment lists the steps.
func (s *shard) round() bool {
	s.long.began = s.host.clock.Load()
	// 1. Collect the groups that have work.
	ticks, flushed := s.drain()
	if ticks == 0 && !flushed && len(s.groups) == 0 {
		return false
	}
	// 2. Take the results of flushes and tasks.
	for _, m := range s.groups {
		m.group.advance()
	}
	// 3. and 4. Append entries and answer their proposals.
	budget, served := roundBytesShard, 0
	for i, m := range s.groups {
		if budget > 0 {
			served = i + 1
		}
		budget -= m.group.writeAll(&s.plan, budget)
		s.heartbeatIfLate()
	}
	// 5. Send to the peers. Request flushes only after all writes, so that one flush round covers them.
	s.out.send(s.host.o.Transport, s.id)
	for _, m := range s.groups {
		if m.group.wrote() {
			m.group.common().flushes.request()
		}
	}
	if ticks > 0 {
		s.background.flush(s.host.clock.Load())
	}
	s.writer.Kick()
	// 6. Apply the committed entries. For an owner, that is the one that has been written.
	for _, m := range s.groups {
		m.group.apply(&s.plan)
	}
	s.out.send(s.host.o.Transport, s.id) // messages that applying produced
	// 7. Report the new watermarks, and return the proposers' buffers.
	for _, m := range s.groups {
		m.group.moved()
	}
	// 8. Begin slow work. Requeue the groups that have more to write, starting with those that got no budget.
	for _, m := range s.groups {
		m.group.beginTask()
		s.waits.note(m)
		m.work = 0
	}
	s.requeue(s.groups[served:])
	s.requeue(s.groups[:served])
	s.out.grantTurns(s.host)
	s.pruneLists(ticks, flushed)
	s.plan.reset()
	s.writer.Kick()
	return true
}

func (s *shard) requeue(list []*groupHandle) {
	for _, m := range list {
		if m.group.canWrite() {
			m.enqueue()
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
	changed := s.changed
	s.changed = nil
	for _, m := range s.groups {
		m.work, m.queued = m.queued, 0
		if m.stopRequested {
			state := &m.group.common().state
			state.phase = max(state.phase, phaseStopping)
		}
	}
	s.mu.Unlock()
	for _, m := range s.groups {
		m.idleBefore, m.idle = m.idle, 0
		if !m.listed {
			m.listed, m.place = true, len(s.members)
			s.members = append(s.members, m)
		}
		m.keepAwake()
		if m.work&workProposals != 0 {
			m.group.common().proposals.take()
		}
	}
	s.waits.resume(s.host, ticks > 0, flushed, func(m *groupHandle) {
		m.keepAwake()
		m.joinRound(workAll)
	})
	if flushed {
		for _, m := range s.flushing {
			if g := m.group.common(); g.flushes.awaited() && g.log.FlushEnded() { // skip logs that wait for a later flush
				m.joinRound(workFlush)
			}
		}
	}
	for _, n := range changed {
		for _, m := range s.members {
			if m.group.nodeChanged(n) {
				m.keepAwake()
				m.joinRound(workAll)
			}
		}
	}
	if ticks > 0 {
		for _, m := range s.awake {
			if m.work == 0 && m.skip >= ticks {
				m.skip, m.skipped = m.skip-ticks, m.skipped+ticks
			} else if m.group.ticked(ticks) {
				m.joinRound(workAll)
			}
		}
	}
	s.groups = s.waits.shortageFirst(s.groups)
	return ticks, flushed
}

// nodeChanged schedules a call of nodeChanged on every group of the shard.
func (s *shard) nodeChanged(n NodeID) {
	s.mu.Lock()
	s.changed = append(s.changed, n)
	s.mu.Unlock()
	s.notify()
}

// pruneLists ticks the awake groups, and removes those that need no more flushes or ticks from the lists.
func (s *shard) pruneLists(ticks int, flushed bool) {
	if flushed || ticks > 0 {
		s.flushing = keep(s.flushing, func(m *groupHandle) bool {
			m.flushing = m.group.common().flushes.awaited()
			return m.flushing
		})
	}
	if ticks > 0 {
		s.awake = keep(s.awake, func(m *groupHandle) bool {
			m.awake = m.skipped > 0 || m.group.tick(ticks)
			return m.awake
		})
	}
	s.mu.Lock()
	s.needsTicks = len(s.awake) > 0 || s.waits.any()
	s.mu.Unlock()
}

// keep filters list in place.
func keep(list []*groupHandle, want func(*groupHandle) bool) []*groupHandle {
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
