package raftstore

import (
	"errors"
	"fmt"
	"slices"

	"weida/fsync"
	"weida/raftstore/internal/transfer"
	"weida/wal"
)

// This file holds the steps in which a replica installs a received snapshot (see install).

// beginInstall starts to install a received snapshot, or discards it.
func (r *replica) beginInstall(s *transfer.Snapshot) {
	b := &r.bodies
	if s.Mark.Index <= r.raft.commit {
		b.discardSnapshot(s, nil)
		r.answerOldSnapshot(s)
		return
	}
	if r.refusesSnapshot(s) {
		b.discardSnapshot(s, ErrDiverged)
		return
	}
	if why := r.installable(s); b.install != nil || why != nil {
		b.discardSnapshot(s, why)
		return
	}
	r.quiescer.wake()
	r.gate.drop()
	if r.writer.stores(s.Mark) {
		// The log already has these entries. Raft only learns that they are committed.
		b.discardSnapshot(s, nil)
		r.raft.stepSnapshot(s.Mark, s.Head.Conf.Raft())
		return
	}
	b.install = &install{snapshot: s, left: s.Bodies}
}

// refusesSnapshot reports whether a snapshot contradicts this log, or comes from a refused leader.
func (r *replica) refusesSnapshot(s *transfer.Snapshot) bool {
	if !r.state.running() || r.bodies.committing() {
		return false
	}
	var at wal.Mark
	if s.Writer != nil { // the head of an obsolete snapshot is not read
		at = r.history.contradiction(snapshotTerms(s.Mark, s.Head.Terms), min(s.Mark.Index, r.last.Index))
	}
	if at.Index == 0 && r.divergence.contradicts(s.Mark, r.last) {
		at = r.afterApplied()
	}
	from := leaderTerm{s.Sender, s.Term}
	if at.Index != 0 && s.Term >= r.raft.term && r.members.checkSender(s.Sender, s.Node) {
		r.refuseLeader(s.Node, from, at)
	}
	return at.Index != 0 || r.leaders.refused.nonce != 0 && r.leaders.refused.leaderTerm == from
}

// answerOldSnapshot steps a snapshot that is not newer than the commit index, so that Raft tells the leader that index.
// A leader that lost this replica's responses with a connection would otherwise send the snapshot forever.
func (r *replica) answerOldSnapshot(s *transfer.Snapshot) {
	if r.refusesSnapshot(s) {
		return
	}
	lead := r.raft.leader()
	if off.knownSnapshot || s.Mark.Index > r.raft.commit || !r.state.running() || lead == 0 ||
		lead == r.rid || r.bodies.committing() {
		return
	}
	r.quiescer.wake()
	r.raft.stepSnapshot(s.Mark, s.Head.Conf.Raft())
}

// installable returns the reason why a snapshot cannot be installed, or nil.
func (r *replica) installable(s *transfer.Snapshot) error {
	switch {
	case r.state.halted():
		return r.state.haltErr
	case r.state.phase != phaseOpen:
		return ErrStopped
	case r.raft.isLeader():
		return fmt.Errorf("%w: this replica is the leader", errInstall)
	case s.Mark.Index <= r.raft.commit:
		return fmt.Errorf("%w: its index %d is not after the commit index %d", errInstall, s.Mark.Index, r.raft.commit)
	case !r.members.checkSender(s.Sender, s.Node):
		return fmt.Errorf("%w: replica %d is not on node %d", errInstall, s.Sender, s.Node)
	case !slices.ContainsFunc(s.Head.Members, func(m Member) bool { return m.Replica == r.rid }):
		return fmt.Errorf("%w: replica %d is not in its configuration", errInstall, r.rid)
	}
	return nil
}

// stepInstall advances a running install as far as one round can.
func (r *replica) stepInstall() {
	b, in := &r.bodies, r.bodies.install
	if in == nil || b.committing() || r.state.halted() {
		return
	}
	if why := r.installable(in.snapshot); why != nil {
		b.abortInstall(why)
		r.reclaim()
		return
	}
	if in.phase == installReceived {
		if !r.tasks.idle() { // a trim may be removing bodies that the log still lists
			return
		}
		r.retainStored(in.snapshot)
		in.phase = installFetching
	}
	wrote, err := b.appendArrived()
	r.appended = r.appended || wrote
	switch {
	case errors.Is(err, wal.ErrNotReady):
		r.state.block(needsJob)
	case errors.Is(err, fsync.ErrPoisoned):
		r.state.halt(err)
	case err != nil:
		b.abortInstall(storeError(err))
		r.reclaim()
		r.log.KeepFetched(!errors.Is(err, fsync.ErrDiskFull)) // other groups need the space
	case b.overtaken():
		b.overtakes++
		b.abortInstall(fmt.Errorf("%w: the sender has dropped many of its bodies, so a newer one follows", errInstall))
		r.reclaim()
	default:
		r.fetchMissing(in)
	}
}

// retainStored retains the bodies of a snapshot that the log has, and frees those that earlier installs have fetched in
// vain.
//
// A large history also gives up the bodies that the snapshot lacks, or the disk would have to hold it twice. Committed
// entries have released them, and this replica cannot lead without applying those: they are as good as tombstones.
func (r *replica) retainStored(s *transfer.Snapshot) {
	if _, history := r.snap.listed(0); history && r.log.Stats().PhysicalBytes > r.host.coldBytes() {
		r.log.ReleaseAll()
	}
	r.log.AbandonUnnamed()
	for i := range r.writer.held {
		r.writer.keepBodies(&r.writer.held[i])
	}
	for runs := s.Runs; runs.Len() > 0; {
		run := runs.Pop()
		r.retainRun(run.First, run.N)
	}
	r.log.KeepFetched(false)
	r.log.Trim()
}

// fetchMissing requests the next bodies of an install, or has the log flushed if it has them all.
func (r *replica) fetchMissing(in *install) {
	b := &r.bodies
	switch complete, err := b.lookUpBodies(in); {
	case err != nil:
		r.state.halt(err)
	case !complete:
		r.requestBodies()
	case in.phase == installFetching:
		in.phase, in.end, in.idleTicks = installFlushing, r.log.End(), 0
		r.appended = true // makes the round request a flush
		r.flushes.installUnflushed = r.log.FlushedEnd().Less(in.end)
	}
}

// beginInstallCommit has a worker commit the snapshot once its bodies are flushed and the replica has no I/O in
// progress: no task, no unanswered append and no hard state. It reports whether the commit is running. The replica
// must then start no other work.
func (r *replica) beginInstallCommit() bool {
	in := r.bodies.install
	switch {
	case in == nil || r.state.halted():
		return false
	case in.phase == installCommitting:
		return true
	case in.phase < installFlushing || r.log.FlushedEnd().Less(in.end) && !off.installFlush:
		return false
	}
	r.flushes.installUnflushed = false
	idle := r.tasks.idle() && r.snap.writer == nil && r.writer.drained() && len(r.applies) == 0
	if lead := r.raft.leader(); !idle || lead == 0 || lead == r.rid || r.installable(in.snapshot) != nil {
		return false
	}
	in.phase = installCommitting
	r.submit(in.snapshot.Writer.Commit, &in.result)
	return true
}

// finishInstall handles the end of the commit. It must run before the log's Advance, which switches to the snapshot.
func (r *replica) finishInstall() {
	b, in := &r.bodies, r.bodies.install
	if !b.committing() || r.state.closed() {
		return
	}
	done, commitErr := in.result.take()
	if !done {
		return
	}
	b.install = nil
	b.receiver.ReleaseSnapshot()
	if r.state.halted() {
		return
	}
	s := in.snapshot
	if commitErr != nil { // the writer has deleted its file, or the log is poisoned
		r.reclaim()
		b.rejectSnapshot(s, storeError(commitErr))
	} else if err := r.installed(s); err != nil {
		r.state.halt(err)
	} else {
		b.overtakes = 0
		b.report(Event{Kind: SnapshotInstalled, Group: r.id, Index: s.Mark.Index, Node: s.Node})
	}
}

// installed switches Raft, the log and the machine to a committed snapshot, in that order.
func (r *replica) installed(s *transfer.Snapshot) error {
	r.raft.stepSnapshot(s.Mark, s.Head.Conf.Raft())
	r.ready()
	if r.state.halted() {
		return r.state.haltErr
	}
	if err := r.log.Advance(); err != nil {
		return err
	}
	if r.raft.commit != s.Mark.Index || r.log.Last() != s.Mark {
		return fmt.Errorf("%w: raft is at %d, the log at %d after the snapshot at %d", errInstall, r.raft.commit,
			r.log.Last().Index, s.Mark.Index)
	}
	r.raft.storage.forget()
	r.writer.responses.early, r.flushes.watched = 0, 0
	r.members.pending = nil
	f, err := retryShortage(r.host, r.log.OpenSnapshot)
	if err != nil {
		return fmt.Errorf("snapshot: %w", err)
	}
	r.log.ReleaseAll()
	r.snap.forgetBodies()
	r.tasks.space.changed = true
	was := r.marks
	if err := errors.Join(r.restore(f), f.Close()); err != nil {
		r.marks = was // report no progress for a partly restored machine
		return fmt.Errorf("snapshot %d: %w", s.Mark.Index, err)
	}
	r.marks.Written, r.marks.Flushed = s.Mark.Index, s.Mark.Index
	_, in := r.members.conf.find(r.rid)
	r.members.removed = !in
	r.log.Trim()
	return nil
}
