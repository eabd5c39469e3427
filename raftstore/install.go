package raftstore

import (
	"errors"
	"fmt"
	"slices"

	"weida/fsync"
	"weida/raftstore/internal/codec"
	"weida/raftstore/internal/transfer"
	"weida/segment"
	"weida/wal"
)

// install is the state of installing a received snapshot. Raft learns of the snapshot only once the snapshot and all
// its live bodies are flushed. Until then the replica is unchanged, also after a crash.
//
//	received ─▶ bodies fetched and appended ─▶ flushed ─▶ snapshot committed ─▶ MsgSnap stepped, machine restored
//
// Meanwhile the replica drops appends, like a loss in the network. The bodies are appended to the old log and retained,
// so that they are still there when the log continues after the snapshot. During the commit nothing else reaches Raft,
// so that Raft and the log switch to the snapshot in one step.
type install struct {
	snapshot  *transfer.Snapshot
	phase     installPhase
	run       int              // index in snapshot.Runs of the next body to look up
	offset    uint64           // of that body in its run
	pending   []segment.Commit // requested and not yet appended
	end       segment.Position // of the log after the last body
	idleTicks int              // without progress
	ended     taskEnd          // of the commit; guarded by groupBase.mu
}

type installPhase uint8

const (
	installFetching   installPhase = iota // bodies are missing
	installFlushing                       // all bodies are appended
	installCommitting                     // a worker is committing the snapshot
)

const (
	// installPendingMax limits the bodies that are requested at a time.
	installPendingMax = 64
	// installLookupsMax limits the bodies that are looked up in the log in one round.
	installLookupsMax = 4096
	// installStallTicks is how long an install may make no progress before it is aborted.
	installStallTicks = 100
)

var errInstall = errors.New("raftstore: snapshot not installed")

// committing reports whether a snapshot is being committed. Raft must not be stepped or ticked meanwhile.
func (b *bodyReplicator) committing() bool {
	return b.install != nil && b.install.phase == installCommitting
}

// discardSnapshot deletes a received snapshot. A non-nil why rejects it.
func (b *bodyReplicator) discardSnapshot(s *transfer.Snapshot, why error) {
	b.reportCleanup(s.Writer.Abort())
	b.receiver.ReleaseSnapshot()
	if why != nil {
		b.rejectSnapshot(s, why)
	}
}

// rejectSnapshot reports why a snapshot was not installed, and refuses others for a while.
func (b *bodyReplicator) rejectSnapshot(s *transfer.Snapshot, why error) {
	b.pauseTicks = snapshotRefuseTicks
	b.receiver.PauseSnapshots(true)
	b.report(Event{Kind: SnapshotRefused, Group: b.group, Index: s.Mark.Index, Node: s.Node, Err: why})
}

// abortInstall discards the snapshot. The caller then calls groupBase.reclaim for the bodies that were retained for it.
func (b *bodyReplicator) abortInstall(why error) {
	s := b.install.snapshot
	b.install = nil
	b.discardSnapshot(s, why)
}

// tickInstall advances time by n ticks, and reports whether it aborted a stalled install.
func (b *bodyReplicator) tickInstall(n int) (aborted bool) {
	in := b.install
	if in == nil {
		return false
	}
	if in.idleTicks += n; in.idleTicks <= installStallTicks || b.committing() {
		return false
	}
	b.abortInstall(fmt.Errorf("%w: timed out with %d bodies missing", errInstall, len(in.pending)))
	return true
}

// appendArrived appends and retains one batch of the pending bodies that have arrived. It reports whether it wrote.
func (b *bodyReplicator) appendArrived() (bool, error) {
	in := b.install
	arrived := func(c segment.Commit) bool { return b.staged.Peek(c.Ref).Arrived() }
	if !slices.ContainsFunc(in.pending, arrived) {
		return false, nil
	}
	size := int64(segment.BatchMax)
	medium := func(c segment.Commit) bool { return len(b.staged.Peek(c.Ref).Payload) > segment.InlineMax }
	if slices.ContainsFunc(in.pending, medium) {
		size = segment.MediumBatchMax // the last body of the batch may be a medium one
	}
	if err := b.log.Reserve(size); err != nil {
		return false, err
	}
	var batch wal.Append
	var taken, left []segment.Commit
	for _, c := range in.pending {
		if arrived(c) && batch.Size()+segment.SizeOf(codec.RefSize+segment.InlineMax) <= segment.BatchMax {
			b.staged.TakeBody(c.Ref, &batch)
			taken = append(taken, c)
		} else {
			left = append(left, c)
		}
	}
	if err := b.log.Append(&batch); err != nil {
		for _, f := range batch.Large {
			b.dropFile(f)
		}
		return false, err
	}
	in.pending, in.idleTicks = left, 0
	for _, c := range taken {
		b.log.Retain(c.Ref)
	}
	return true, nil
}

// lookUpBodies continues through the snapshot's bodies. It retains those that the log has and claims the others. It
// reports whether the log has them all.
func (b *bodyReplicator) lookUpBodies(in *install) (complete bool) {
	index, runs := in.snapshot.Mark.Index, in.snapshot.Runs
	for _, c := range in.pending {
		b.staged.WantLoose(index, c)
	}
	more := func() bool { return in.run < len(runs) && len(in.pending) < installPendingMax }
	for n := 0; n < installLookupsMax && more(); n++ {
		run := &runs[in.run]
		c := run.Large
		c.Ref = BodyRef{Term: run.First.Term, Seq: run.First.Seq + in.offset}
		if in.offset++; in.offset == run.N {
			in.run, in.offset = in.run+1, 0
		}
		in.idleTicks = 0
		if b.stored(c) || off.installBodies {
			b.log.Retain(c.Ref)
			continue
		}
		b.staged.WantLoose(index, c)
		in.pending = append(in.pending, c)
	}
	if more() {
		b.wake()
	}
	return len(in.pending) == 0 && in.run == len(runs)
}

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
	r.wake()
	r.gate.drop()
	if r.writer.stores(s.Mark) {
		// The log already has these entries. Raft only learns that they are committed.
		b.discardSnapshot(s, nil)
		r.raft.stepSnapshot(s.Mark, s.Head.Conf.Raft())
		return
	}
	b.install = &install{snapshot: s}
}

// answerOldSnapshot steps a snapshot that is not newer than the commit index, so that Raft tells the leader that index.
// A leader that lost this replica's responses with a connection would otherwise send the snapshot forever.
func (r *replica) answerOldSnapshot(s *transfer.Snapshot) {
	if r.refusesSnapshot(s) {
		return
	}
	lead := r.raft.leader()
	if off.knownSnapshot || s.Mark.Index > r.raft.commit || !r.running() || lead == 0 ||
		lead == r.rid || r.bodies.committing() {
		return
	}
	r.wake()
	r.raft.stepSnapshot(s.Mark, s.Head.Conf.Raft())
}

// installable returns the reason why a snapshot cannot be installed, or nil.
func (r *replica) installable(s *transfer.Snapshot) error {
	switch {
	case r.halted != nil:
		return r.halted
	case r.phase != phaseOpen:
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
	if in == nil || b.committing() || r.halted != nil {
		return
	}
	if why := r.installable(in.snapshot); why != nil {
		b.abortInstall(why)
		r.reclaim()
		return
	}
	wrote, err := b.appendArrived()
	r.appended = r.appended || wrote
	switch {
	case errors.Is(err, wal.ErrNotReady):
		r.stuck = true
	case errors.Is(err, fsync.ErrPoisoned):
		r.halt(err)
	case err != nil:
		b.abortInstall(storeError(err))
		r.reclaim()
	case !b.lookUpBodies(in):
		b.request(r.raft.leader(), &r.members)
	case in.phase == installFetching:
		in.phase, in.end, in.idleTicks = installFlushing, r.log.End(), 0
		r.appended = true // makes the round request a flush
		r.expects = r.log.FlushedEnd().Less(in.end)
	}
}

// beginInstallCommit has a worker commit the snapshot once its bodies are flushed and the replica has no I/O in
// progress: no task, no unanswered append and no hard state. It reports whether the commit is running. The replica
// must then start no other work.
func (r *replica) beginInstallCommit() bool {
	in := r.bodies.install
	switch {
	case in == nil || r.halted != nil:
		return false
	case in.phase == installCommitting:
		return true
	case in.phase == installFetching || r.log.FlushedEnd().Less(in.end) && !off.installFlush:
		return false
	}
	r.expects = false
	idle := r.task == noTask && r.snap.writer == nil && r.writer.drained() && len(r.applies) == 0
	if lead := r.raft.leader(); !idle || lead == 0 || lead == r.rid || r.installable(in.snapshot) != nil {
		return false
	}
	in.phase = installCommitting
	r.submit(in.snapshot.Writer.Commit, &in.ended)
	return true
}

// finishInstall handles the end of the commit. It must run before the log's Advance, which switches to the snapshot.
func (r *replica) finishInstall() {
	b, in := &r.bodies, r.bodies.install
	if !b.committing() || r.closed() {
		return
	}
	r.mu.Lock()
	end := in.ended
	r.mu.Unlock()
	if !end.done {
		return
	}
	b.install = nil
	b.receiver.ReleaseSnapshot()
	if r.halted != nil {
		return
	}
	s := in.snapshot
	if end.err != nil { // the writer has deleted its file, or the log is poisoned
		r.reclaim()
		b.rejectSnapshot(s, storeError(end.err))
	} else if err := r.installed(s); err != nil {
		r.halt(err)
	} else {
		b.report(Event{Kind: SnapshotInstalled, Group: r.id, Index: s.Mark.Index, Node: s.Node})
	}
}

// installed switches Raft, the log and the machine to a committed snapshot, in that order.
func (r *replica) installed(s *transfer.Snapshot) error {
	r.raft.stepSnapshot(s.Mark, s.Head.Conf.Raft())
	r.ready()
	if r.halted != nil {
		return r.halted
	}
	if err := r.log.Advance(); err != nil {
		return err
	}
	if r.raft.commit != s.Mark.Index || r.log.Last() != s.Mark {
		return fmt.Errorf("%w: raft is at %d, the log at %d after the snapshot at %d", errInstall, r.raft.commit,
			r.log.Last().Index, s.Mark.Index)
	}
	r.raft.storage.forget()
	r.writer.responses.early, r.background.watched = 0, 0
	r.members.pending = nil
	f, err := retryShortage(r.host, r.log.OpenSnapshot)
	if err != nil {
		return fmt.Errorf("snapshot: %w", err)
	}
	r.log.ReleaseAll()
	r.snap.forgetBodies()
	r.space.changed = true
	was := r.marks
	if err := errors.Join(r.restore(f), f.Close()); err != nil {
		r.marks = was // report no progress for a partly restored machine
		return fmt.Errorf("snapshot %d: %w", s.Mark.Index, err)
	}
	r.marks.Written, r.marks.Flushed = s.Mark.Index, s.Mark.Index
	_, in := r.members.conf.find(r.rid)
	r.members.removed = !in
	if r.holder != nil {
		r.log.Trim()
	}
	return nil
}

// reclaim releases the bodies that an aborted install retained. The log keeps those that the machine holds, and the
// settled ones that no snapshot covers yet.
func (g *groupBase) reclaim() {
	if g.holder == nil || g.halted != nil || g.closed() {
		return
	}
	g.log.ReleaseAll()
	g.retainHeld()
	for ref := range g.snap.releases.all {
		g.log.Retain(ref)
	}
	g.log.Trim()
}
