package main

import (
	"errors"
	"slices"

	"weida/broker/queue"
	"weida/internal/lists"
	"weida/raftstore"
	"weida/wal"
)

// lossLedger is what the checker knows of the power cuts of one queue, and of its data-loss events.
type lossLedger struct {
	// written says of each proposed entry whether it may be acknowledged before its flush.
	written map[wal.Mark]bool
	// harmed are the nodes whose replica may have lost acknowledged entries, and has not recovered since.
	harmed map[raftstore.NodeID]bool
	// withoutRing are those of them that have also lost their redo file.
	withoutRing map[raftstore.NodeID]bool
	// voters lists the sets of voters that the replica on each node knew of when it was last asked.
	voters map[raftstore.NodeID][][]raftstore.NodeID
	// configurations are all sets of voters that were asked for. A joint configuration consists of two of them.
	configurations [][]raftstore.NodeID

	majorityHarmed bool
	majorityCuts   int    // how often a majority became harmed, or a node of a harmed majority lost power again
	majorityCutAt  micros // the last of them
	majorityUntil  micros // when a majority was last harmed

	// survived is the last applied entry that a recovering voter has found on its disk.
	survived wal.Mark

	events []lossEvent
	// lostCopies are the messages of other queues whose copies were lost here.
	lostCopies map[*stored]bool
	// beforeRingLoss has the entries with messages that an owner had when it lost its ring.
	beforeRingLoss map[wal.Mark]bool
	// unreported is a confirmed message that an owner has lost, until an event covers it.
	unreported *message
}

// lossEvent is a data-loss event: the log continues after an entry with a much later term.
type lossEvent struct {
	after wal.Mark
	queue.Loss
}

func newLossLedger() lossLedger {
	return lossLedger{
		written: map[wal.Mark]bool{}, harmed: map[raftstore.NodeID]bool{}, withoutRing: map[raftstore.NodeID]bool{},
		voters: map[raftstore.NodeID][][]raftstore.NodeID{}, lostCopies: map[*stored]bool{},
		beforeRingLoss: map[wal.Mark]bool{},
	}
}

// noteWritten takes Batch.Written of one batch in an entry.
func (l *lossLedger) noteWritten(entry wal.Mark, written bool) {
	all, shared := l.written[entry]
	l.written[entry] = written && (all || !shared)
}

// isWritten reports whether an applied entry was allowed to be acknowledged before its flush. The kind is unknown if
// the proposer died before it learned of the entry.
func (l *ledger) isWritten(i raftstore.Index) bool {
	e := l.entries[i]
	mark := wal.Mark{Term: e.term, Index: i}
	written, known := l.written[mark]
	return written || l.beforeRingLoss[mark] || (!known && e.items > 0)
}

// abandoned reports whether an entry is not in the history, because a data-loss event has replaced it. A replica that
// took no part in the recovery may still have such entries.
func (l *lossLedger) abandoned(m wal.Mark) bool {
	return slices.ContainsFunc(l.events, func(e lossEvent) bool {
		return m.Index > e.after.Index && uint64(m.Term) < e.Term
	})
}

// outdated reports whether a replica has applied entries that a data-loss event has replaced. Its clients are not
// checked, because they hear of a history that the event has declared lost. A rollback run has no single history, and
// its own checks.
func (k *checker) outdated(r *replica) bool {
	return k.o.rollbacks || k.ledger(r.first.id).abandoned(r.first.last)
}

// votersAmong returns the nodes of the members that vote.
func votersAmong(members []raftstore.Member) (set []raftstore.NodeID) {
	for _, m := range members {
		if !m.Learner {
			set = append(set, m.Node)
		}
	}
	return set
}

// votersOf returns the sets of voters that a replica knows of.
func votersOf(r *replica) (sets [][]raftstore.NodeID) {
	rep := r.queue.Group().Status().Replication
	if rep == nil {
		return [][]raftstore.NodeID{{r.n.id}}
	}
	sets = [][]raftstore.NodeID{votersAmong(rep.Committed), votersAmong(rep.Current)}
	if !rep.Joint {
		return sets
	}
	both := slices.Concat(sets...) // Status lists the two halves together
	for _, set := range r.n.check.ledger(r.id).configurations {
		if !slices.ContainsFunc(set, func(id raftstore.NodeID) bool { return !slices.Contains(both, id) }) {
			sets = append(sets, set)
		}
	}
	return sets
}

// reconfigured notes a change of membership that a leader has taken.
func (k *checker) reconfigured(r *replica, members []raftstore.Member) {
	l, committed := k.ledger(r.id), r.queue.Group().Status().Replication.Committed
	l.configurations = append(l.configurations, votersAmong(committed), votersAmong(members))
}

// wouldHarmMajority reports whether a majority of a queue's voters is harmed, if also the given node is. 0 is no node.
func (k *checker) wouldHarmMajority(g raftstore.GroupID, also raftstore.NodeID) bool {
	l := k.ledger(g)
	for _, n := range k.nodes {
		if r := n.replicas[g]; r != nil {
			l.voters[n.id] = votersOf(r)
		}
		for _, set := range l.voters[n.id] {
			harmed := lists.Count(set, func(id raftstore.NodeID) bool { return l.harmed[id] || id == also })
			if harmed > len(set)/2 {
				return true
			}
		}
	}
	return false
}

// mayCut reports whether the run allows a power cut of a node now.
func (k *checker) mayCut(n *node) bool {
	return k.o.cuts == anyCuts || k.o.cuts == minorityCuts &&
		!slices.ContainsFunc(k.groups, func(g *group) bool { return k.wouldHarmMajority(k.groupOf(g).id, n.id) })
}

// updateMajority notes whether a majority of a queue's voters is harmed. cut says that a node has just been harmed.
func (k *checker) updateMajority(g raftstore.GroupID, cut bool) {
	l := k.ledger(g)
	was := l.majorityHarmed
	l.majorityHarmed = k.wouldHarmMajority(g, 0)
	if was || l.majorityHarmed {
		l.majorityUntil = k.now
	}
	if l.majorityHarmed && (!was || cut && k.now > l.majorityCutAt) {
		k.note("g%d: a majority has lost power: %v", g, sortedKeys(l.harmed))
		l.majorityCuts++
		l.majorityCutAt = k.now
	}
}

// goesDown is called before a node's process ends. harm says that its unflushed writes may be lost.
func (k *checker) goesDown(n *node, harm bool) {
	for _, g := range sortedKeys(n.logs) {
		if r := n.replicas[g]; r != nil && r.recovering {
			r.recovering = false
			k.stats.rule(map[bool]rule{true: cutInRecovery, false: killedInRecovery}[harm])
		}
		if harm {
			k.ledger(g).harmed[n.id] = true
		}
		k.updateMajority(g, harm)
	}
}

// flushFailed is called when a failed flush ends the opening or the close of a log. The same process may open that log
// again, as it does when an owner becomes a replica.
func (k *checker) flushFailed(n *node, g raftstore.GroupID) {
	k.ledger(g).harmed[n.id] = true
	k.updateMajority(g, true)
}

// recovered is called when a node's replica takes part in its group again, or is removed.
func (k *checker) recovered(n *node, g raftstore.GroupID) {
	if l := k.ledger(g); l.harmed[n.id] {
		k.updateMajority(g, false)
		delete(l.harmed, n.id)
		delete(l.withoutRing, n.id)
		k.updateMajority(g, false)
	}
}

// noteSurvivors records how much of the history a voter that has begun to recover still has.
func (k *checker) noteSurvivors(r *replica) {
	l, st := k.ledger(r.id), r.queue.Group().Status()
	if !r.recovering || st.Replication.Joint || !slices.Contains(votersAmong(st.Replication.Committed), r.n.id) ||
		!slices.Contains(votersAmong(st.Replication.Current), r.n.id) {
		return
	}
	if i := min(st.Marks.Flushed, l.highest); l.entries[i].term == st.LastTerm && i > l.survived.Index {
		l.survived = wal.Mark{Term: st.LastTerm, Index: i}
	}
}

// watchRecovery follows a replica that has been opened, until it is not recovering.
func (k *checker) watchRecovery(r *replica) {
	st := r.queue.Group().Status()
	rep := st.Replication
	if r.recovering = rep != nil && rep.Recovering != nil; !r.recovering {
		if !errors.Is(st.ReadOnly, raftstore.ErrDiverged) { // that halt ends a recovery, and a restart begins it again
			k.recovered(r.n, r.id)
		}
		return
	}
	if !k.ledger(r.id).harmed[r.n.id] && !k.o.rollbacks {
		k.fail("P4 %v is recovering, and has lost no write", r)
	}
	if k.updateMajority(r.id, false); rep.Recovering.Source != r.source {
		if r.source = rep.Recovering.Source; r.source != 0 {
			k.note("%v copies the log of n%d", r, r.source)
			k.interruptRecovery(r.n, r.source)
		}
	}
}

// Lost implements raftstore.Machine.
func (r *replica) Lost(after wal.Mark, term raftstore.Term) {
	if r.n.o.bug == "hideLoss" {
		return
	}
	r.Machine.Lost(after, term)
	r.n.check.lost(r, after, term)
}

// lost checks a data-loss event that a replica has recorded, and removes from the history what the event replaces.
func (k *checker) lost(r *replica, after wal.Mark, term raftstore.Term) {
	l, ofGroup := k.ledger(r.id), k.ledger(r.first.id)
	count, latest := r.queue.Losses()
	e := lossEvent{after, latest[len(latest)-1]}
	if k.o.bug == "lateLoss" {
		e.FromOffset++
	}
	if slices.Contains(l.events, e) || ofGroup.abandoned(wal.Mark{Term: term, Index: after.Index + 1}) {
		return
	}
	k.note("%v reports a loss after entry %d, from offset %d, in term %d", r, after.Index, e.FromOffset, term)
	if l.owner == r.n && after.Index < l.highest {
		k.truncated(r, after.Index) // an owner applies the event while it opens its log
	}
	k.updateMajority(r.first.id, false)
	l.events = append(l.events, e)
	if len(l.events) > ofGroup.majorityCuts {
		k.fail("P3 %v reports data-loss event %d, and a majority has lost power %d times", r, count, ofGroup.majorityCuts)
	}
	k.checkLoss(r, e)
	l.rewind(k, r.id, after.Index)
	l.commands = append(l.commands, appliedCommand{index: after.Index + 1, lossTerm: term})
	if r.isMember() { // the entry of the event has no item of it, and changes its state
		l.highest = after.Index + 1
		l.entries[l.highest] = entrySum{term: term}
	}
	if want := l.state.RecordLoss(uint64(term)); want != e.Loss || count != uint64(len(l.events)) {
		k.fail("P2 %v reports event %d as %+v, and the log has event %d as %+v", r, count, e.Loss, len(l.events), want)
	}
	l.model.endTokens()
	l.unreported = nil
}

// checkLoss checks what the history has after the last entry that an event keeps.
func (k *checker) checkLoss(r *replica, e lossEvent) {
	l := k.ledger(r.id)
	for i := e.after.Index + 1; i <= l.highest && l.owner == nil && !r.isMember(); i++ { // a pool has every entry
		if !l.isWritten(i) {
			k.fail("P1 %v has lost entry %d, which a majority had to flush", r, i)
		} else if at := l.entries[i].at; at > l.majorityUntil {
			k.fail("P1 %v has lost entry %d of %v, and a majority has been unharmed since %v", r, i, at, l.majorityUntil)
		}
	}
	if l.survived.Index > e.after.Index {
		k.fail("P5 %v continues after entry %d, and a voter's disk had kept %+v", r, e.after.Index, l.survived)
	}
	result := eventWithoutLoss
	for _, offset := range sortedKeys(l.stored) {
		switch s := l.stored[offset]; {
		case s.entry.Index <= e.after.Index:
			if s.settleSeen && s.settledAt > e.after.Index {
				k.stats.rule(settleLost)
			}
		case offset < e.FromOffset:
			k.fail("P2 %v at offset %d is lost, and the event begins at offset %d", s.m, offset, e.FromOffset)
		case s.confirmed:
			result = eventWithLoss
			k.stats.rule(messageLost)
			if r.isMember() {
				k.stats.rule(memberLost)
			}
		}
	}
	if r.queue.Owned() {
		result = eventOfOwner
	}
	k.stats.rule(result)
}

// givenUp checks a replica that has found that its log contradicts the leader's. Only a replica that took no part in a
// recovery from the best log may do so. The reconcilers must then replace it.
func (k *checker) givenUp(r *replica, err error) {
	if k.ledger(r.id).majorityCuts == 0 && !k.o.rollbacks {
		k.fail("Q4 %v halts, and no majority has lost power: %v", r, err)
	}
}

// ownerLost notes the confirmed messages after end that an owner has lost, if it must report them.
func (k *checker) ownerLost(l *ledger, end raftstore.Index) {
	for _, offset := range sortedKeys(l.stored) {
		s := l.stored[offset]
		if s.entry.Index > end && (s.wasFlushed || (s.confirmed && l.written[s.entry])) {
			l.unreported = s.m
		}
	}
}

// checkReported is called when a queue serves. By then it must have reported its losses.
func (k *checker) checkReported(g raftstore.GroupID) {
	if m := k.ledger(g).unreported; m != nil {
		k.fail("P2 %v was confirmed and is lost, and g%d goes on without a data-loss event", m, g)
	}
}

// rewind removes the entries after end from the history. The queue then uses their offsets again.
func (l *ledger) rewind(k *checker, g raftstore.GroupID, end raftstore.Index) {
	if l.highest <= end {
		return
	}
	k.note("g%d has lost the entries from %d to %d", g, end+1, l.highest)
	for ; l.highest > end; l.highest-- {
		delete(l.entries, l.highest)
	}
	for k.pool != nil && l.highest > 0 && l.entries[l.highest].term == 0 { // a queue has only some of its pool's entries
		l.highest--
	}
	for _, offset := range sortedKeys(l.stored) {
		s := l.stored[offset]
		if s.entry.Index > end && s.flushed || s.settledAt > end && s.settleFlushed {
			k.fail("Q2 %v or its settle was confirmed as flushed, and the log ends at %d: %+v", s.m, end, s)
		}
		if t := l.model.byOff[offset]; t != nil && t.move != nil {
			if s.moveLost = s.moveLost || t.move.begun > end || t.left; t.move.begun > end {
				k.stats.rule(moveLost)
			}
		}
		s.sequenceLost = s.sequenceLost || s.moveBegun > end
		if s.rewindAssignments(end); s.settledAt > end {
			s.settledAt, s.settleSeen = 0, false
		}
		if s.entry.Index > end {
			if c := s.m.routed; c != nil {
				c.stored, c.lost = false, true
			}
			l.lostCopies[s.m.origin] = true
			delete(l.stored, offset)
			delete(l.offsets, sequence{s.m.producer, s.m.seq})
		}
	}
	l.state, l.model = new(queue.State), newModel(k, l, g)
	l.model.replay = true
	l.commands = slices.DeleteFunc(l.commands, func(c appliedCommand) bool { return c.index > end })
	for _, c := range l.commands {
		if c.lossTerm != 0 {
			l.state.RecordLoss(uint64(c.lossTerm))
			l.model.endTokens()
		} else {
			l.model.apply(&c, l.state.Apply(c.Command, nil))
		}
	}
	l.model.replay = false
}
