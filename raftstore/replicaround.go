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

// This file holds a replica's part of a round, in the order of the steps in the package comment.

// advance is step 2: it sends the responses whose appends and hard state have become durable.
func (r *replica) advance() {
	if r.work&(workFlush|workWritten|workOther) == 0 && r.members.recorded {
		return
	}
	r.writer.hard.collect(&r.groupBase)
	// The log learns of a committed snapshot before finishInstall does, and must not switch to it before Raft.
	if r.finishInstall(); r.bodies.committing() && !r.closed() {
		return
	}
	if !r.advanceLog() {
		return
	}
	r.marks.Written = r.log.Written().Index
	r.releaseResponses()
	r.extraUnflushed = r.extraUnflushed && r.log.FlushedEnd().Less(r.extraEnd)
	r.recordJointEnd()
}

// releaseResponses delivers the messages that no longer have to wait, to peers and to raft itself.
func (r *replica) releaseResponses() {
	for _, m := range r.writer.takeDeferred() {
		r.send(m)
	}
	for r.halted == nil {
		list := r.writer.responses.next(r.marks.Flushed, r.writer.earlyIndex(r.marks.Written), r.writer.hard.done)
		if list == nil {
			return
		}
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
	if r.recovery != nil || r.writer.deferMessage(m) {
		return
	}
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
	if why := r.refusal(); why != nil {
		r.sender.sendGoodbye(r.now)
		r.received.close()
		r.pacer.reset()
		if r.bodies.close() {
			r.reclaim()
		}
		r.failAll(why)
		return 0
	}
	if r.bodies.committing() {
		r.inbound, r.ticks = r.received.take(r.inbound), 0
		return 0
	}
	r.writer.retryHeld(r.write)
	routine := r.work.routine() && !r.repairs.active()
	if !routine || r.work&workMessages != 0 {
		r.handleBodyEvents()
		if !routine {
			r.repair()
		}
		r.inbound = r.received.take(r.inbound)
		for i := range r.inbound {
			if r.halted == nil {
				cost += r.receive(&r.inbound[i])
			}
		}
	}
	if r.task == noTask {
		r.stuck = false
	}
	if r.halted == nil {
		cost += r.gate.retry(r.admit)
		if r.gate.claimAhead(r.log) {
			r.bodies.request(r.raft.leader(), &r.members)
		}
	}
	r.tickRaft()
	if !routine || r.host.anyDiskDegraded() || r.noSpaceErr != nil || r.disks.transferAt != 0 {
		r.transferIfDegraded()
		r.ready()
		r.checkFreeSpace()
	}
	r.ready()
	if !routine {
		r.beginChange()
		if context := r.reads.nextBatch(); context != nil && r.lead.active() {
			r.wake()
			r.raft.readIndex(context)
		} else if context != nil {
			r.reads.fail(r.lead.notLeader())
		}
	}
	r.leaveJoint()
	r.pacer.beginRound(r.raft.commit)
	if r.halted == nil {
		cost += r.proposeAll(p, min(budget-cost, roundBytesGroup))
	}
	r.releaseResponses() // those that wait for no flush
	r.ready()
	r.source.sendConfirmed()
	if r.recovery != nil && r.halted == nil {
		r.recovery.step()
	}
	r.writeCommitIndex()
	r.peers.clearProbed()
	if !r.writer.holding() {
		r.bodies.staged.Written()
	}
	r.bodies.expect(len(r.gate.waiting) > 0 || r.repairs.active())
	if cost > 0 {
		r.quiescer.active()
	}
	return cost
}

// failAll ends every read and proposal of a replica that writes no more. The proposals of held appends are
// indeterminate, because followers may have their entries.
func (r *replica) failAll(why error) {
	r.reads.fail(why)
	for i := range r.writer.held {
		r.drop(r.writer.held[i].proposals, Outcome{Kind: Indeterminate, Err: why})
	}
	r.writer.held = nil
	r.refuseAll(why)
}

// receive checks one message from a peer and passes it on. An append goes to the gate, any other message to raft.
func (r *replica) receive(in *inboundMessage) (cost int) {
	switch {
	case r.source.fenced(in):
		return 0
	case in.recovery != nil:
		return r.receiveRecovery(in)
	case r.recovery != nil:
		r.recovery.observe(in)
		return 0
	case in.refused != 0:
		r.peers.unreachable(in.from)
		return 0
	}
	m := in.m
	if m == nil {
		switch q := in.notice; {
		case !r.members.checkAddress(q.To, q.From, in.from):
		case q.Known:
			r.receiveKnown(q.From, wal.Mark{Term: q.Term, Index: q.Commit})
		default:
			r.receiveQuiesce(q.From, wal.Mark{Term: q.Term, Index: q.Commit})
		}
		return 0
	}
	if !r.members.checkAddress(ReplicaID(m.GetTo()), ReplicaID(m.GetFrom()), in.from) {
		return 0
	}
	r.wake()
	switch m.GetType() {
	case raftpb.MsgApp:
		switch {
		case r.bodies.install != nil:
			return 0 // a snapshot is about to replace the log
		case r.divergence.appendDiverges(m, r.last):
			r.halt(ErrDiverged)
			return 0
		case Term(m.GetTerm()) >= r.raft.term: // raft stores nothing of a stale leader's append, but responds
			if r.tracker != nil {
				r.tracker.LeaderCommitted(Index(m.GetCommit()))
			}
			return r.gate.offer(m, r.admit)
		}
	case raftpb.MsgAppResp, raftpb.MsgHeartbeatResp:
		if r.divergence.overstates(m) {
			return 0
		}
		r.peers.responded(m, in.epoch, r.now, r.host.clock.Load())
		r.pacer.responded(in.from, m, r.raft.term)
	case raftpb.MsgHeartbeat:
		if r.divergence.lostEntries(m) {
			r.halt(ErrForgot)
			return 0
		}
	case raftpb.MsgVote, raftpb.MsgPreVote:
		r.sendKnown(in.from, m)
	default:
	}
	r.saver.withheld = 0 // the message may reset the election timer
	r.raft.step(m)
	return 0
}

// proposeAll turns the pending proposals into entries, until the budget is used, or raft, the log or the followers
// take no more.
func (r *replica) proposeAll(p *plan, budget int) (cost int) {
	if !r.hasPending() {
		return 0
	}
	r.wake()
	r.quiescer.unused = false
	if !r.lead.active() {
		r.refuseAll(r.lead.notLeader())
		return 0
	}
	for r.hasPending() && cost < budget && !r.stuck && !r.blocked && !r.writer.holding() {
		admitted := r.pacer.admitted(r.pending[r.next:], r.raft.commit)
		if len(admitted) == 0 {
			break
		}
		size := r.proposeOne(p, admitted)
		if r.halted != nil || !r.lead.active() {
			break
		}
		cost += size
	}
	return cost
}

// proposeOne makes one entry and returns its size. If it cannot, it refuses the proposals, sets stuck or blocked, or
// halts the replica.
func (r *replica) proposeOne(p *plan, pending []proposal) int {
	index, lead := r.log.Last().Index+1, r.lead.refs.Load()
	n, size := p.build(pending, lead, index, r.marks.Committed)
	if err := r.log.Reserve(p.app.Size()); err != nil {
		p.discard()
		switch {
		case errors.Is(err, wal.ErrNotReady), errors.Is(err, fsync.ErrPoisoned):
			r.writeFailed(err)
			return 0
		case errors.Is(err, fsync.ErrDiskFull):
			r.diskFull(err)
			if r.transferIfDegraded(); r.raft.transferring() { // the next leader has free space
				r.blocked = true
				return 0
			}
		}
		r.drop(r.pop(n), Outcome{Kind: Refused, Err: storeError(err)})
		return 0
	}
	r.writer.planned = plannedEntry{index: index, term: lead.term, app: &p.app, proposals: n}
	accepted := r.raft.propose(p.app.Entries[0].Data)
	p.discard()
	if !accepted || r.halted != nil {
		r.writer.planned, r.blocked = plannedEntry{}, true
		return 0
	}
	if r.ready(); r.writer.planned.index != 0 && r.halted == nil {
		panic(fmt.Sprintf("bug: raftstore: group %d: raft accepted entry %d and did not append it", uint64(r.id), index))
	}
	return size
}

// ready handles raft's Readys until there is none: it writes appends, sends messages and queues what is to be applied.
func (r *replica) ready() {
	for r.halted == nil && r.raft.mayHaveReady {
		var rd raft.Ready
		term, commit := r.raft.term, r.raft.commit
		if !r.raft.nextReady(&rd) {
			return
		}
		r.reads.acknowledged(rd.ReadStates)
		if r.raft.term != term {
			r.peers.newTerm()
		}
		r.blocked = r.blocked && r.raft.commit == commit
		if rd.HardState != nil {
			r.writer.hard.set(wal.HardState{Term: r.raft.term, Vote: rd.HardState.GetVote()})
		}
		if r.lead.lost() {
			r.stepDown()
		}
		for _, m := range rd.Messages {
			switch m.GetType() {
			case raftpb.MsgStorageAppend:
				r.store(m)
			case raftpb.MsgStorageApply:
				r.applies = append(r.applies, m)
			default:
				r.send(m)
			}
		}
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
		a.proposals = slices.Clone(r.pop(a.planned.proposals))
	}
	if r.halted == nil {
		r.writer.held = append(r.writer.held, a)
	} else {
		r.drop(a.proposals, Outcome{Kind: Indeterminate, Err: r.halted})
	}
}

// write writes the remaining batches of an append and then answers its proposals. It returns false if a batch is left.
func (r *replica) write(a *logAppend) bool {
	for len(a.batches) > 0 {
		background := r.writer.writeMode(&r.groupBase, a.responses.written)
		b, err := r.writer.writeBatch(a, r.raft.commit)
		if err != nil {
			r.writeFailed(err)
			return false
		}
		if background {
			r.shard.background.add(&r.groupBase)
		} else {
			r.appended = true
		}
		r.saver.appended(r.now, r.shard.busy())
		r.countWrite(b.app.Size(), len(b.app.Bodies))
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
			list = r.pop(a.planned.proposals)
		}
		for _, q := range list {
			r.accept(q, a.planned.term, a.planned.index)
		}
		if r.lead.active() {
			r.pacer.sendBodies(a.planned.index, list)
		}
		clear(list)
	}
	return true
}

// writeCommitIndex brings the commit index in the log up to date.
func (r *replica) writeCommitIndex() {
	if r.shard.busy() && !r.sender.prompt && r.now-r.saver.last <= int64(r.host.o.ParkTicks) {
		return // the next append carries it
	}
	if r.running() && r.bodies.install == nil && !r.stuck && !r.full &&
		r.writer.writeCommitIndex(r.raft.commit, r.host.clock.Load(), &r.shard.commitWrites) {
		r.quiescer.parked = false
	}
}

// wrote reports whether this round appended something for which step 5 must request a flush.
func (r *replica) wrote() bool { return r.appended }

// apply is step 6: it applies the committed entries in order, and reports that to raft.
func (r *replica) apply(p *plan) {
	if len(r.applies) == 0 || r.halted != nil {
		return
	}
	r.reportRole()
	for i, m := range r.applies {
		r.applies[i] = nil
		for _, e := range m.GetEntries() {
			if err := r.applyOne(p, e); err != nil {
				r.halt(fmt.Errorf("entry %d: %w", e.GetIndex(), err))
			}
			if r.halted != nil {
				return
			}
			r.lead.applied(r.last.Term)
		}
		for _, resp := range m.GetResponses() {
			r.raft.step(resp)
		}
	}
	r.applies = r.applies[:0]
	r.raft.storage.applied(r.last.Index)
	r.quiescer.active()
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
		return r.applyEntry(p, mark.Term, mark.Index, e.GetData())
	}
	c, err := codec.ParseConfChange(e.GetData())
	if err != nil {
		return err
	}
	if state := r.raft.applyChange(c.Raft); r.halted == nil {
		r.members.apply(mark, state, c.Members)
		r.last = mark
		r.machine.Apply(mark.Term, mark.Index, nil)
		r.marks.Applied = mark.Index
	}
	return nil
}

// moved is step 7: it updates the watermarks and reports them to the machine.
func (r *replica) moved() {
	if r.halted != nil { // possibly since step 3
		r.failAll(r.halted)
	} else if !r.closed() {
		r.reportRole()
		m := &r.marks
		m.Term, m.Written = r.raft.term, r.log.Written().Index
		m.Flushed = min(r.log.Flushed().Index, m.Written)
		m.Committed = max(m.Committed, min(r.writer.storedCommit(r.raft.commit), m.Written))
		if m.Held = [MaxVoters]Index{}; r.lead.active() {
			m.Held = r.peers.heldBy(r.writer.heldIndex(m), r.log.Last().Index, r.host.clock.Load())
		}
		r.bodies.updateTargets(r.lead.active(), &r.members)
	}
	r.publish()
	r.publishReplication()
	r.reportMarks()
	r.appended = false
	r.reads.complete(r.last.Index)
	r.freeWritten()
}

// beginTask is step 8. The hard state is written concurrently with any other task, and closing waits for it.
func (r *replica) beginTask() {
	if r.beginInstallCommit() {
		return
	}
	h := &r.writer.hard
	if r.running() {
		h.submit(&r.groupBase)
		r.bodies.beginFetch(r.host)
	}
	if r.phase != phaseOpen && h.running != 0 {
		return
	}
	if r.phase == phaseStopping && r.task == noTask && r.halted == nil {
		// If the node restarts without reaching a peer, it still knows what was committed.
		r.log.Committed(r.writer.recordableCommit(r.raft.commit))
	}
	r.groupBase.beginTask()
	r.quiescer.parked = r.quiescer.parked && r.task == noTask // a job opens files again
}

// canWrite implements shardGroup.
func (r *replica) canWrite() bool {
	if !r.running() || r.bodies.committing() {
		return false
	}
	return r.hasPending() && !r.stuck && !r.blocked && !r.pacer.waiting && !r.writer.holding() || r.raft.hasReady()
}
