package raftstore

import (
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"weida/fsync"
	"weida/raftstore/internal/codec"
	"weida/wal"
)

// This file holds a replica's part of a round, in the order of the steps of shard.round.

// advance is step 2: it sends the responses whose appends and hard state have become durable.
func (r *replica) advance() {
	r.passTime()
	if r.handle.work&(workFlush|workWritten|workOther) == 0 && r.members.recorded {
		return
	}
	r.writer.hard.collect(&r.state)
	// The log learns of a committed snapshot before finishInstall does, and must not switch to it before Raft.
	if r.finishInstall(); r.bodies.committing() && !r.state.closed() {
		return
	}
	if !r.advanceLog() {
		return
	}
	r.marks.Written = r.log.Written().Index
	r.releaseResponses()
	r.flushes.extraUnflushed = r.flushes.extraUnflushed && r.log.FlushedEnd().Less(r.flushes.extraEnd)
	r.recordJointEnd()
}

// recordJointEnd writes and flushes the commit index that covers the end of a joint configuration. Status reports the
// end only afterwards, because the removed replicas are then discarded. A replica that lost the commit index in a crash
// would wait for their votes for ever.
func (r *replica) recordJointEnd() {
	if r.members.recorded || r.state.halted() || !r.writer.hard.durable() {
		return
	}
	r.log.Committed(r.writer.storedCommit(r.raft.commit))
	if err := r.log.Append(&wal.Append{InPlace: true}); err != nil {
		return // the disk is full, or the log needs a job first: the next round tries again
	}
	r.members.recorded = true
	r.flushes.wroteExtra()
	r.flushes.request()
}

// releaseResponses delivers the messages that no longer have to wait, to peers and to raft itself.
func (r *replica) releaseResponses() {
	for _, m := range r.writer.takeDeferred() {
		r.send(m)
	}
	for !r.state.halted() && len(r.writer.responses.list) > 0 {
		since := r.writer.responses.list[0].at
		list := r.writer.responses.next(r.marks.Flushed, r.writer.earlyIndex(r.marks.Written), r.writer.hard.done)
		if list == nil {
			return
		}
		r.disks.flushed(r.now - since)
		for _, m := range list {
			if m.GetTo() == uint64(r.rid) {
				r.raft.step(m)
			} else {
				r.send(m)
			}
		}
	}
}

// send sends a message of raft's to a peer as soon as the hard state is durable. A recovering replica sends none.
func (r *replica) send(m *raftpb.Message) {
	if r.recovering != nil || r.writer.deferMessage(m) {
		return
	}
	r.leaders.sent(m)
	switch to, ok := r.members.nodeOf(ReplicaID(m.GetTo())); {
	case !ok || to == r.host.o.Node:
	case m.GetType() == raftpb.MsgSnap:
		r.sender.sendKnown(to, ReplicaID(m.GetTo()), r.divergence.bounds...)
		r.bodies.sendSnapshot(to, ReplicaID(m.GetTo()), Term(m.GetTerm()))
	default:
		r.sender.sendRaft(to, m, r.now)
	}
}

// writeAll is steps 3 and 4: it gives raft the messages, ticks and proposals, and writes what raft wants stored.
func (r *replica) writeAll(p *plan, budget int) (cost int) {
	if why := r.state.refusal(); why != nil {
		r.stopWriting(why)
		return 0
	}
	if r.bodies.committing() { // raft must not be stepped, so the messages and ticks are dropped
		r.inbound, r.ticks = r.received.take(r.inbound), 0
		r.timer.raftAt = r.now
		return 0
	}
	r.writer.retryHeld(r.write)
	routine := r.handle.work.routine() && !r.repairs.active()
	if !routine || r.handle.work&workMessages != 0 {
		cost += r.receiveAll(routine)
	}
	r.states.collect()
	cost += r.retryGate()
	r.tick()
	if !routine || r.disks.concerned() {
		r.disks.transferIfDegraded(r.now)
		r.ready()
		r.disks.checkFreeSpace(r.now)
	}
	r.ready()
	if !routine {
		r.beginChange()
		r.beginReads()
	}
	r.leaveJoint()
	r.pacer.beginRound(r.raft.commit)
	cost += r.proposeAll(p, min(budget-cost, roundBytesGroup))
	r.releaseResponses() // those that wait for no flush
	r.ready()
	r.stepRecovery()
	r.elect()
	r.endWrites(cost)
	return cost
}

// stopWriting ends the work of a replica that has halted or is stopping.
func (r *replica) stopWriting(why error) {
	if !r.stopsQuietly.Load() || !r.quiescer.quiescent {
		r.sender.announceStop(r.now)
	}
	r.releaseSlots()
	r.received.close()
	r.gate.drop()
	r.pacer.reset()
	if r.bodies.close() {
		r.reclaim()
	}
	r.failAll(why)
}

// beginReads asks raft for one ReadIndex for all reads that have arrived.
func (r *replica) beginReads() {
	if context := r.reads.nextBatch(); context != nil && r.lead.active() {
		r.quiescer.wake()
		r.raft.readIndex(context)
	} else if context != nil {
		r.reads.fail(r.lead.notLeader())
	}
}

// beginChange proposes the change that Reconfigure accepted, if it is still possible. A transfer first waits for a
// slot.
func (r *replica) beginChange() {
	r.published.mu.Lock()
	c := r.requested
	r.published.mu.Unlock()
	if c == nil || c.TransferTo != 0 && r.lead.active() && !r.mayTransfer(priorityLast) {
		return
	}
	r.quiescer.wake()
	switch {
	case !r.lead.active() || r.state.halted():
	case c.TransferTo != 0:
		if r.canTakeOver(c.TransferTo) {
			r.raft.transferLeadership(c.TransferTo)
			r.active()
		}
	case !r.members.changing() && !r.writer.holding():
		if err := r.reserve(changeBytes); errors.Is(err, wal.ErrNotReady) {
			return // the change stays requested, and the log wakes the group
		} else if err == nil {
			r.ready()
			r.raft.proposeChange(changeTo(r.members.conf, c.Members))
			r.active()
		}
	}
	r.ready()
	r.published.mu.Lock()
	r.requested = nil
	r.published.mu.Unlock()
}

// leaveJoint proposes the end of a joint configuration, whichever leader began it. A leader that the change removes
// transfers its leadership instead. If it ended the change itself, voters that had not learned of the end would still
// need its vote, while its log might be longer than theirs and it could not be elected any more.
func (r *replica) leaveJoint() {
	conf := r.members.conf
	if !conf.joint() || !r.lead.active() || len(r.members.pending) > 0 || r.writer.holding() || r.state.halted() {
		return
	}
	if !slices.Contains(conf.state.Voters, r.rid) && !off.handOver {
		r.peers.transferToBest(r.now)
	} else if r.reserve(changeBytes) == nil {
		r.raft.proposeChange(&raftpb.ConfChangeV2{})
		r.ready()
	}
}

// stepRecovery sends the reports that recovering replicas wait for, and advances this replica's own recovery.
func (r *replica) stepRecovery() {
	r.source.sendConfirmed(&r.lead)
	c := r.recovering
	if c == nil || r.state.halted() || !c.step(r.now) {
		return
	}
	r.recovering = nil
	r.active()
	c.end()
}

// endWrites follows the last append of a round. cost is the number of bytes that the round has appended.
func (r *replica) endWrites(cost int) {
	r.writeCommitIndex()
	r.peers.clearProbed()
	if !r.writer.holding() {
		r.bodies.staged.Written()
	}
	r.bodies.expect(len(r.gate.waiting) > 0 || r.repairs.active())
	if cost > 0 {
		r.active()
	}
}

// failAll ends every read and proposal of a replica that writes no more. The proposals of held appends are
// indeterminate, because followers may have their entries.
func (r *replica) failAll(why error) {
	r.reads.fail(why)
	for i := range r.writer.held {
		r.proposals.drop(r.writer.held[i].proposals, Outcome{Kind: Indeterminate, Err: why})
	}
	r.writer.held = nil
	r.proposals.refuseAll(why)
}

// proposeAll turns the pending proposals into entries, until the budget is used, or raft, the log or the followers
// take no more.
func (r *replica) proposeAll(p *plan, budget int) (cost int) {
	if r.state.halted() || !r.proposals.any() {
		return 0
	}
	r.quiescer.wake()
	r.quiescer.used()
	if !r.lead.active() {
		r.proposals.refuseAll(r.lead.notLeader())
		return 0
	}
	for r.mayPropose() && cost < budget {
		admitted := r.pacer.admitted(r.proposals.unanswered(), r.raft.commit)
		if len(admitted) == 0 {
			break
		}
		size := r.proposeOne(p, admitted)
		if r.state.halted() || !r.lead.active() {
			break
		}
		cost += size
	}
	return cost
}

// mayPropose reports whether a proposal is pending, and neither raft nor the log keeps it waiting.
func (r *replica) mayPropose() bool {
	return r.proposals.any() && !r.state.blocked(needsJob) && !r.proposePaused && !r.writer.holding()
}

// proposeOne makes one entry and returns its size. If it cannot, it refuses the proposals, pauses them, or halts the
// replica.
func (r *replica) proposeOne(p *plan, pending []proposal) int {
	index, lead := r.log.Last().Index+1, r.lead.refs.Load()
	compare := r.history.inUse() && r.states.due()
	n, size := p.build(pending, lead, index, r.marks.Committed, compare)
	if err := r.log.Reserve(p.app.Size()); err != nil {
		p.discard()
		p.returnRefs(lead)
		switch {
		case errors.Is(err, wal.ErrNotReady), errors.Is(err, fsync.ErrPoisoned):
			r.state.writeFailed(err)
			return 0
		case errors.Is(err, fsync.ErrDiskFull):
			r.state.writeRefused(err)
			if r.disks.transferIfDegraded(r.now); r.raft.transferring() { // the next leader has free space
				r.proposePaused = true
				return 0
			}
		}
		r.proposals.refuse(n, storeError(err))
		return 0
	}
	r.writer.planned = plannedEntry{index: index, term: lead.term, app: &p.app, proposals: n}
	accepted := r.raft.propose(p.app.Entries[0].Data)
	p.discard()
	if !accepted || r.state.halted() {
		r.writer.planned, r.proposePaused = plannedEntry{}, true
		return 0
	}
	r.states.proposed(size, compare)
	if r.ready(); r.writer.planned.index != 0 && !r.state.halted() {
		panic(fmt.Sprintf("bug: raftstore: group %d: raft accepted entry %d and did not append it", uint64(r.id), index))
	}
	return size
}

// ready handles raft's Readys until there is none: it writes appends, sends messages and queues what is to be applied.
func (r *replica) ready() {
	for !r.state.halted() && r.raft.mayHaveReady {
		var rd raft.Ready
		term, commit := r.raft.term, r.raft.commit
		if !r.raft.nextReady(&rd) {
			return
		}
		r.reads.acknowledged(rd.ReadStates)
		if r.raft.term != term {
			r.peers.newTerm()
		}
		r.proposePaused = r.proposePaused && r.raft.commit == commit
		if rd.HardState != nil {
			r.writer.hard.set(wal.HardState{Term: r.raft.term, Vote: rd.HardState.GetVote()})
		}
		if r.lead.lost() {
			r.stepDown()
		}
		r.noteTerms(rd.Entries)
		for _, m := range rd.Messages {
			switch m.GetType() {
			case raftpb.MsgStorageAppend:
				r.store(m)
			case raftpb.MsgStorageApply:
				r.applies = append(r.applies, m)
			default:
				r.send(m)
			}
			r.heartbeatIfLate()
		}
	}
}

// noteTerms adds the new entries of raft's log to the history.
func (r *replica) noteTerms(entries []*raftpb.Entry) {
	if r.raft.isLeader() {
		r.history.addTermID(entries, r.raft.term)
	}
	for _, e := range entries {
		entry := fromRaftEntry(e)
		r.history.appended(&entry)
	}
}

// store writes a MsgStorageAppend, or holds it if the log cannot take it or an earlier one is held.
func (r *replica) store(m *raftpb.Message) {
	a := r.writer.prepare(m, r.bodies.staged, &r.shard.plan.batch)
	defer a.releaseScratch()
	if !r.writer.holding() && r.write(&a) {
		return
	}
	a.detach()
	if a.planned.index != 0 {
		a.proposals = slices.Clone(r.proposals.pop(a.planned.proposals))
	}
	if !r.state.halted() {
		r.writer.keepBodies(&a)
		r.writer.held = append(r.writer.held, a)
	} else {
		r.proposals.drop(a.proposals, Outcome{Kind: Indeterminate, Err: r.state.haltErr})
	}
}

// write writes the remaining batches of an append and then answers its proposals. It returns false if a batch is left.
func (r *replica) write(a *logAppend) bool {
	for len(a.batches) > 0 {
		background := r.writer.writeMode(&r.flushes, a.responses.written)
		minor := r.tasks.checkpoint.staysMinor(r.log, &a.batches[0].app)
		b, err := r.writer.writeBatch(a, r.raft.commit)
		if err != nil {
			r.state.writeFailed(err)
			return false
		}
		if minor {
			r.tasks.checkpoint.minorEnd = r.log.CheckpointEnd()
		}
		if background {
			r.shard.background.add(&r.flushes)
		} else {
			r.appended = true
		}
		size := b.app.Size()
		r.countWrite(size, len(b.app.Bodies))
		r.bodies.fetcher.Appended(int(size))
		if from := b.app.Truncate; from != 0 {
			r.members.truncated(from)
		}
		r.raft.storage.wrote(b.entries)
		for i := range b.app.Entries {
			r.snap.grown += int64(len(b.app.Entries[i].Data))
			if err := r.members.appended(&b.app.Entries[i]); err != nil {
				panic("bug: raftstore: decode validated configuration change: " + err.Error())
			}
		}
		for i := range b.app.Bodies {
			r.snap.grown += int64(len(b.app.Bodies[i].Payload))
		}
		r.marks.Written, r.marks.Flushed = r.log.Written().Index, r.log.Flushed().Index
	}
	r.writer.finish(a, r.now)
	if a.planned.index != 0 {
		list := a.proposals
		if list == nil {
			list = r.proposals.pop(a.planned.proposals)
		}
		for _, q := range list {
			r.proposals.accept(q, a.planned.term, a.planned.index)
		}
		if r.lead.active() {
			r.pacer.sendBodies(a.planned.index, list)
		}
		clear(list)
	}
	return true
}

// writeCommitIndex writes the commit index of a prompt group alone, without a flush. Any other group leaves it to its
// next append, or writes it when it parks. Until then only the watermark file has the index; see noteCommit.
func (r *replica) writeCommitIndex() {
	if !r.sender.prompt || !r.state.running() || r.bodies.install != nil || r.state.blocked(needsJob|diskFull) {
		return
	}
	commit := r.writer.recordableCommit(r.raft.commit)
	// Nothing waits for this write. A poisoned log halts the replica in the next round, and other errors are retried.
	if commit > r.log.CommitIndex() && !r.writer.holding() && r.log.WriteCommitIndex(commit) == nil {
		r.active()
	}
}

// noteCommit makes the commit index survive a kill, before the machine can confirm what it covers. A replica without
// peers has nobody who could replace its entries.
func (r *replica) noteCommit() {
	if len(r.members.conf.members) > 1 && !off.noteCommit {
		r.log.NoteCommitted(min(r.writer.storedCommit(r.raft.commit), r.log.Written().Index), r.raft.term)
	}
}

// wrote reports whether this round appended something for which step 5 must request a flush.
func (r *replica) wrote() bool { return r.appended }

// apply is step 6: it applies the committed entries in order, and reports that to raft.
func (r *replica) apply(p *plan) {
	if len(r.applies) == 0 || r.state.halted() {
		return
	}
	r.noteCommit()
	r.reportRole()
	for i, m := range r.applies {
		r.applies[i] = nil
		for _, e := range m.GetEntries() {
			if err := r.applyOne(p, e); err != nil {
				r.state.halt(fmt.Errorf("entry %d: %w", e.GetIndex(), err))
			}
			if r.state.halted() {
				return
			}
			r.lead.applied(r.last.Term)
			r.heartbeatIfLate()
		}
		for _, resp := range m.GetResponses() {
			r.raft.step(resp)
		}
	}
	r.applies = r.applies[:0]
	r.raft.storage.applied(r.last.Index)
	r.active()
}

// applyOne gives one committed entry to the machine, which sees a configuration change as an entry without items.
func (r *replica) applyOne(p *plan, e *raftpb.Entry) error {
	mark := wal.Mark{Term: Term(e.GetTerm()), Index: Index(e.GetIndex())}
	if mark.Term > r.last.Term {
		r.divergence.bounds.note(r.last, mark)
		r.log.DropUnnamed(mark.Term)
		r.bodies.committed(mark.Term)
	}
	if e.GetType() == raftpb.EntryNormal {
		err := r.applyEntry(p, mark.Term, mark.Index, e.GetData())
		if err == nil && codec.IsCompared(e.GetData()) {
			r.states.begin(mark)
		}
		return err
	}
	c, err := codec.ParseConfChange(e.GetData())
	if err != nil {
		return err
	}
	if state := r.raft.applyChange(c.Raft); !r.state.halted() {
		r.members.apply(mark, state, c.Members)
		r.last = mark
		r.machine.Apply(mark.Term, mark.Index, nil)
		r.marks.Applied = mark.Index
	}
	return nil
}

// moved is step 7: it updates the watermarks and reports them to the machine.
func (r *replica) moved() {
	if r.state.halted() { // possibly since step 3
		r.failAll(r.state.haltErr)
	} else if !r.state.closed() {
		r.noteCommit()
		r.reportRole()
		m := &r.marks
		m.Term, m.Written = r.raft.term, r.log.Written().Index
		m.Flushed = min(r.log.Flushed().Index, m.Written)
		m.Committed = max(m.Committed, min(r.writer.storedCommit(r.raft.commit), m.Written))
		if m.Held = [MaxVoters]Index{}; r.lead.active() {
			r.leaderKnown()
			m.Held = r.peers.heldBy(r.writer.heldIndex(m), r.log.Last().Index, r.host.clock.Load())
		}
		r.bodies.updateTargets(r.lead.active(), &r.members)
	}
	r.publish(r.now)
	r.publishReplication()
	r.reportMarks()
	r.appended = false
	r.reads.complete(r.last.Index)
	r.proposals.freeAccepted()
}

// beginTask is step 8. The hard state is written concurrently with any other task, and closing waits for it.
func (r *replica) beginTask() {
	if r.beginInstallCommit() {
		return
	}
	h := &r.writer.hard
	if r.state.running() {
		h.submit(r.groupEnv)
		r.bodies.beginFetch(r.host)
	}
	if r.state.phase != phaseOpen && h.running != 0 {
		return
	}
	if r.state.phase == phaseStopping && r.tasks.idle() && !r.state.halted() {
		// If the node restarts without reaching a peer, it still knows what was committed.
		r.log.Committed(r.writer.recordableCommit(r.raft.commit))
	}
	r.tasks.begin()
	r.parking.parked = r.parking.parked && r.tasks.idle() // a job opens files again
}

// canWrite implements shardGroup.
func (r *replica) canWrite() bool {
	if !r.state.running() || r.bodies.committing() {
		return false
	}
	return r.mayPropose() && !r.pacer.waiting || r.raft.hasReady()
}
