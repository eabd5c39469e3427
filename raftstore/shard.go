package raftstore

import (
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"weida/fsync"
	"weida/internal/lists"
)

// shard runs a share of the host's groups. Only its rounds call their machines and their Raft nodes, and append to
// their logs.
//
// Other goroutines only fill a group's inbox and its receiveQueue, and wake the shard. They also compute the digests of
// proposals and decode frames, so a round does neither.
type shard struct {
	host   *Host
	id     int
	signal chan struct{} // capacity 1; wakes the shard's goroutine
	writer *fsync.Writer // makes the write calls of the shard's logs

	progressAt atomic.Int64 // the last tick in which the shard got on with its work, or had none
	inRound    atomic.Bool
	busyTime   atomic.Int64 // in rounds, as a time.Duration

	mu sync.Mutex
	// guarded by mu
	ready      []*groupHandle // groups with work, each at most once
	flushed    bool           // a flush of one of the shard's logs has ended
	changed    []nodeChange
	needsTicks bool // something waits for a tick

	// owned by the shard goroutine
	now      int64          // the host's tick at the start of this round
	groups   []*groupHandle // of this round
	due      []*groupHandle // whose deadline has come in this round
	flushing []*groupHandle // wait for a flush
	members  []*groupHandle // all
	plan     plan
	out      outbox

	timers      timerList
	parks       parkQueue
	background  backgroundList
	waits       waitLists
	checkpoints checkpointSpread
	longSentAt  int64 // see heartbeatIfLate
	appends     int   // in this tick
	busy        bool  // the last tick had more than busyAppends
}

// nodeChange says that a node has come or gone, or that it has been silent for some ticks.
type nodeChange struct {
	node    NodeID
	silence int64
}

// busyAppends is the number of appends in a tick above which a shard prefers large rounds to quick ones.
const busyAppends = 32

func newShard(h *Host, id int) *shard {
	return &shard{
		host: h, id: id, signal: make(chan struct{}, 1), writer: h.o.Store.Flusher().NewWriter(), out: outbox{shard: id},
		timers: timerList{slots: make(map[int64][]*groupHandle)},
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

// noteIdle counts a tick as progress if the shard has no work.
func (s *shard) noteIdle(clock int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.inRound.Load() && len(s.ready) == 0 {
		s.progressAt.Store(clock)
	}
}

func (s *shard) tick() {
	s.mu.Lock()
	matters := s.needsTicks
	s.mu.Unlock()
	if matters {
		s.notify()
	}
}

// round performs one round and reports whether there was any work. It never waits for a write, a flush, a worker or a
// peer.
//
//	1  drain     collect the groups that have proposals, messages, finished flushes or tasks, or a deadline
//	2  advance   take the results of flushes and tasks; release the Raft responses that waited for them
//	3  append    step messages that pass the input gate; write proposals as entries, each with its bodies
//	4  answer    call Machine.Appended or Machine.Dropped
//	5  send      send one exchange per peer, bodies before entries; then start the writes, and flushes after them
//	6  apply     call Machine.Apply for committed entries
//	7  report    call Machine.Moved; return buffers to the proposers
//	8  begin     give slow work to workers: hard state, a new segment, a snapshot, closing the log
//
// A group skips the steps that its work in this round (workSet) cannot affect.
func (s *shard) round() bool {
	// 1. Collect the groups that have work.
	ticked, flushed := s.drain()
	defer s.inRound.Store(false)
	if !ticked && !flushed && len(s.groups) == 0 {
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
	if ticked {
		s.background.flush(s.now)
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
		m.roundAt = s.now
		m.setDeadline()
		m.work = 0
	}
	s.requeue(s.groups[served:])
	s.requeue(s.groups[:served])
	s.out.grantTurns(s.host)
	s.endRound(ticked || flushed)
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

// drain collects this round's groups in s.groups, in the order in which they were enqueued. ticked says that something
// waits for a tick, and that one has passed.
func (s *shard) drain() (ticked, flushed bool) {
	clear(s.groups)
	s.groups = s.groups[:0]
	if now := s.host.clock.Load(); now != s.now {
		s.busy, s.appends = now == s.now+1 && s.appends > busyAppends, 0
		s.now, ticked = now, true
		s.progressAt.Store(now)
	}
	s.mu.Lock()
	s.groups, s.ready = s.ready, s.groups
	ticked = ticked && s.needsTicks
	flushed, s.flushed = s.flushed, false
	changed := s.changed
	s.changed = nil
	s.inRound.Store(true)
	for _, m := range s.groups {
		m.work, m.queued = m.queued, 0
		if m.stopRequested {
			state := &m.group.common().state
			state.phase = max(state.phase, phaseStopping)
		}
	}
	s.mu.Unlock()
	for _, m := range s.groups {
		if !m.listed {
			m.listed, m.place = true, len(s.members)
			s.members = append(s.members, m)
			m.group.common().active() // so that it parks even if it gets no work
		}
		if m.work&workProposals != 0 {
			m.group.common().proposals.take()
		}
	}
	s.waits.resume(s.host, ticked, flushed)
	if flushed {
		for _, m := range s.flushing {
			if g := m.group.common(); g.flushes.awaited() && g.log.FlushEnded() { // skip logs that wait for a later flush
				m.joinRound(workFlush)
			}
		}
	}
	for _, c := range changed {
		for _, m := range s.members {
			if c.silence == 0 && m.group.nodeChanged(c.node) || c.silence > 0 && m.group.nodeSilent(c.node, c.silence) {
				m.joinRound(workAll)
			}
		}
	}
	if ticked {
		s.parks.grant(s)
	}
	s.expireTimers()
	s.groups = s.waits.shortageFirst(s.groups)
	return ticked, flushed
}

// expireTimers calls the groups whose deadlines have come.
func (s *shard) expireTimers() {
	s.due = s.timers.expire(s.now, s.due[:0])
	for _, m := range s.due {
		work := m.group.expired()
		if at := m.taskAt(); at != 0 && at <= s.now {
			work = workAll
		}
		if work != 0 {
			m.joinRound(work)
		} else if m.work == 0 {
			m.setDeadline()
		}
	}
	clear(s.due)
}

// nodeChanged schedules a call of nodeChanged or nodeSilent on every group of the shard.
func (s *shard) nodeChanged(c nodeChange) {
	s.mu.Lock()
	s.changed = append(s.changed, c)
	s.mu.Unlock()
	s.notify()
}

// endRound says whether the shard needs ticks. With prune, it also forgets the groups that wait for no flush any more.
func (s *shard) endRound(prune bool) {
	if prune {
		s.flushing = keep(s.flushing, func(m *groupHandle) bool {
			m.flushing = m.group.common().flushes.awaited()
			return m.flushing
		})
	}
	s.mu.Lock()
	s.needsTicks = s.timers.any() || s.parks.waiting.Len() > 0 || len(s.background.groups) > 0 || s.waits.any()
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

// work performs rounds until one has no work, and counts their time.
func (s *shard) work() {
	now := s.host.o.Now
	if now == nil {
		now = func() time.Time { return time.Time{} }
	}
	for began := now(); s.round(); {
		ended := now()
		s.busyTime.Add(int64(ended.Sub(began)))
		began = ended
	}
}

// ShardTimes returns the time that each shard has spent in rounds.
func (h *Host) ShardTimes() []time.Duration {
	return lists.Map(h.shards, func(s *shard) time.Duration { return time.Duration(s.busyTime.Load()) })
}

// run performs rounds while there is work, and sleeps otherwise.
func (s *shard) run(stop <-chan struct{}) {
	for {
		s.work()
		select {
		case <-s.signal:
		case <-stop:
			return
		}
		// Go runs a woken goroutine next, ahead of those that are about to bring more work. Letting them go first makes
		// fewer and larger rounds, and so fewer packets.
		if s.busy {
			runtime.Gosched()
		}
	}
}
