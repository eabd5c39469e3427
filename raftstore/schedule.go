package raftstore

import (
	"errors"
	"slices"

	"weida/fsync"
)

// groupHandle is a shard's record of one group: why the group needs a round, and in which of the shard's lists it is.
// The group's parts use it to ask for rounds. Only the shard calls the group through it.
type groupHandle struct {
	shard *shard
	group shardGroup

	// guarded by shard.mu
	queued        workSet // is not empty exactly while the handle is in shard.ready
	stopRequested bool

	// owned by the shard goroutine
	work     workSet // is not empty exactly while the group takes part in the current round
	listed   bool    // shard.members[place] is this handle
	place    int
	flushing bool  // the handle is in shard.flushing
	roundAt  int64 // the tick of the group's last round
	timer    timer
	wait     waitState
}

// workSet says why a group takes part in a round. The round skips what cannot have changed.
type workSet uint8

const (
	workProposals workSet = 1 << iota // the inbox has proposals
	workMessages                      // messages or bodies have arrived from peers
	workFlush                         // a flush has ended
	workWritten                       // a write of written entries has ended
	workTick                          // a tick at which nothing is retried
	workOther                         // any other tick, a task, a read, a change, damage, or a node that changed

	workAll = workProposals | workMessages | workFlush | workWritten | workTick | workOther
)

// routine reports whether the group is in a round only to move messages.
func (w workSet) routine() bool { return w != 0 && w&workOther == 0 }

// enqueue schedules a round in which the group looks at everything. Any goroutine may call it.
func (m *groupHandle) enqueue() { m.enqueueFor(workAll) }

// enqueueFor schedules a round for some of the group's work. Any goroutine may call it.
func (m *groupHandle) enqueueFor(work workSet) {
	s := m.shard
	s.mu.Lock()
	first := len(s.ready) == 0
	m.enqueueLocked(work)
	s.mu.Unlock()
	if first { // otherwise whoever enqueued the first group wakes the shard
		s.notify()
	}
}

func (m *groupHandle) enqueueLocked(work workSet) {
	if m.queued == 0 {
		m.shard.ready = append(m.shard.ready, m)
	}
	m.queued |= work
}

func (m *groupHandle) requestStop() {
	m.shard.mu.Lock()
	m.stopRequested = true
	m.enqueueLocked(workAll)
	m.shard.mu.Unlock()
	m.shard.notify()
}

// joinRound adds the group to the current round although it was not enqueued.
func (m *groupHandle) joinRound(work workSet) {
	if m.work == 0 {
		m.shard.groups = append(m.shard.groups, m)
	}
	m.work |= work
}

// setDeadline gives the group the earliest of its deadlines. It follows everything that may change one.
func (m *groupHandle) setDeadline() { m.shard.timers.set(m, earliest(m.group.deadline(), m.taskAt())) }

// taskAt returns the tick at which the group's maintenance needs a round, or 0.
func (m *groupHandle) taskAt() int64 {
	g := m.group.common()
	if g.state.closed() || g.state.halted() {
		return 0
	}
	at := earliest(earliest(g.tasks.space.due, g.tasks.checkpoint.due), m.wait.jobsAfter)
	if urgent := g.tasks.snapshotUrgentAt(); urgent > m.roundAt { // one round begins it, or lets it wait for its slot
		return earliest(at, urgent)
	}
	return at
}

// awaitFlush adds the group to those that get a round when their flush ends.
func (m *groupHandle) awaitFlush() { m.shard.flushing = enlist(m.shard.flushing, m, true, &m.flushing) }

// leave removes a stopped group from shard.members.
func (m *groupHandle) leave() {
	if !m.listed {
		return
	}
	s, last := m.shard, len(m.shard.members)-1
	s.parks.remove(&m.group.common().parking)
	s.timers.remove(m)
	s.members[m.place] = s.members[last]
	s.members[m.place].place = m.place
	s.members[last] = nil
	s.members = s.members[:last]
	m.listed = false
}

// waitLists are the groups of a shard that need another round although no message or proposal may come for them. The
// shard's goroutine owns them.
type waitLists struct {
	shortage []*groupHandle                // wait for descriptors or memory, the longest first
	snapshot [snapshotSizes][]*groupHandle // wait for a snapshot slot of the host, the longest first
	minor    minorCheckpoints
	// reportAfter is the earliest tick at which another shortage is reported.
	reportAfter int64
}

// waitState is what one group waits for, and in which of the lists it is.
type waitState struct {
	shortage     bool  // its last round met a shortage
	snapshotSlot bool  // its last round found the slot taken
	jobsAfter    int64 // tick before which no job begins, after one met a shortage; 0 for none

	inShortage, inSnapshot bool
}

// shortageReportTicks is the least time between two reports of a shortage by one shard.
const shortageReportTicks = 60 * ticksPerSecond

func (w *waitLists) any() bool {
	return len(w.shortage)+len(w.minor.waiting) > 0 ||
		slices.ContainsFunc(w.snapshot[:], func(list []*groupHandle) bool { return len(list) > 0 })
}

// note puts a group, at the end of its round, into the lists for what it waits for.
func (w *waitLists) note(m *groupHandle) {
	g, st := m.group.common(), &m.wait
	if g.state.closed() || g.state.halted() {
		st.shortage, st.snapshotSlot = false, false
		return
	}
	err := g.log.TakeShortage()
	st.shortage = err != nil || g.writes.Refused() != nil // a refused write is repeated at the same times
	w.shortage = enlist(w.shortage, m, st.shortage, &st.inShortage)
	w.snapshot[g.snap.size] = enlist(w.snapshot[g.snap.size], m, st.snapshotSlot, &st.inSnapshot)
	if err == nil || errors.Is(err, fsync.ErrShortage) { // waiting for the store's own limit is normal
		return
	}
	if now := g.host.clock.Load(); now >= w.reportAfter {
		w.reportAfter = now + shortageReportTicks
		g.report(Event{Kind: Shortage, Err: err})
	}
}

func enlist(list []*groupHandle, m *groupHandle, waits bool, listed *bool) []*groupHandle {
	if !waits || *listed {
		return list
	}
	*listed = true
	return append(list, m)
}

// resume adds the groups whose wait is over to the round. A shortage is tried again at every tick, and after every
// flush, which frees descriptors.
func (w *waitLists) resume(h *Host, ticked, flushed bool) {
	w.shortage = keep(w.shortage, func(m *groupHandle) bool {
		st := &m.wait
		if st.inShortage = st.shortage; st.shortage && (ticked || flushed) {
			m.joinRound(workAll)
		}
		return st.inShortage
	})
	if ticked {
		w.minor.resume(h, h.clock.Load())
	}
	for size := range snapshotSizes {
		w.resumeSnapshot(h, size)
	}
}

// resumeSnapshot adds the first group that waits for a slot to the round, if the slot is free.
func (w *waitLists) resumeSnapshot(h *Host, size snapshotSize) {
	for len(w.snapshot[size]) > 0 && h.snapshots.isFree(size) {
		m := w.snapshot[size][0]
		w.snapshot[size] = dropFirst(w.snapshot[size])
		st := &m.wait
		waits := st.snapshotSlot
		st.inSnapshot, st.snapshotSlot = false, false
		if waits {
			m.joinRound(workAll)
			break
		}
	}
}

// shortageFirst reorders the groups of a round so that those which have waited longest for a descriptor come first.
func (w *waitLists) shortageFirst(groups []*groupHandle) []*groupHandle {
	if len(w.shortage) == 0 {
		return groups
	}
	first := slices.DeleteFunc(slices.Clone(w.shortage), func(m *groupHandle) bool { return m.work == 0 })
	rest := slices.DeleteFunc(groups, func(m *groupHandle) bool { return m.wait.inShortage })
	return slices.Insert(rest, 0, first...)
}
