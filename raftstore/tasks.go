package raftstore

import (
	"errors"
	"fmt"
	"sync/atomic"

	"weida/fsync"
	"weida/segment"
	"weida/wal"
)

// taskKind names a group's slow work. A group has at most one task at a time. Step 8 of a round gives it to a worker of
// the host, and step 2 of a later round takes the result.
type taskKind uint8

const (
	noTask       taskKind = iota
	logTask               // runs a wal.Job
	snapshotTask          // writes a snapshot
	commitTask            // commits it
	abortTask             // removes it
	closeTask             // flushes and closes the log
)

// taskResult holds a worker's result until the shard takes it.
type taskResult struct{ err atomic.Pointer[error] }

// take reports whether the worker has ended, and returns its error. It does so once for each task.
func (r *taskResult) take() (done bool, err error) {
	if p := r.err.Swap(nil); p != nil {
		return true, *p
	}
	return false, nil
}

// taskRunner maintains a group's log. It runs the log's jobs, takes snapshots, and closes the log in the end.
type taskRunner struct {
	*groupEnv
	state     *groupState
	proposals *proposalQueue
	applier   *applier
	flushes   *flushTracker
	snap      *snapshotter
	repairs   *repairer

	task        taskKind // is closeTask exactly in phaseClosing
	result      taskResult
	space       spaceReclaimer
	checkpoint  checkpointTimer
	jobReported bool          // a JobFailed event was sent, and no job has succeeded since
	closeErr    error         // is set in phaseClosed
	stopped     chan struct{} // is closed in phaseFinished
}

func (t *taskRunner) idle() bool { return t.task == noTask }

// begin is step 8.
func (t *taskRunner) begin() {
	switch s := t.snap; {
	case t.state.phase == phaseFinished:
	case t.state.phase == phaseClosed:
		t.finish()
	case !t.idle(): // its worker may be setting s.writer
	case t.state.phase != phaseOpen:
		t.state.phase = phaseClosing
		t.run(closeTask, t.closeLog)
	case t.state.halted() && s.writer == nil:
		t.endSnapshot()
	case t.state.halted():
		t.run(abortTask, s.writer.Abort)
		s.writer = nil
	case s.writer != nil && (s.mark.Index <= t.applier.marks.Flushed || off.snapshotFlush):
		t.run(commitTask, s.writer.Commit)
	default:
		t.beginMaintenance(t.host.clock.Load())
	}
}

// beginMaintenance starts the log's next job, or else a snapshot if one is due.
func (t *taskRunner) beginMaintenance(now int64) {
	if now < t.handle.wait.jobsAfter {
		return
	}
	t.handle.wait.jobsAfter = 0
	t.space.yields = t.host.disk.sparesSpace.Load()
	t.space.step(t.log, t.snap, t.applier.marks.Applied, t.host.o.SnapshotBytes, now)
	if useful := &t.host.disk.keeper.useful; t.space.due != 0 && !useful.Load() {
		useful.Store(true)
	}
	t.yieldCheckpoint(now)
	allowed := t.checkpoint.reached(now)
	t.log.HoldCheckpoint(!allowed)
	j := t.log.Job()
	if allowed && (j == nil || j.Kind == wal.JobCheckpoint) {
		t.checkpoint.due = 0
	}
	if j != nil {
		t.run(logTask, j.Run)
	} else {
		t.beginSnapshot()
	}
}

func (t *taskRunner) run(kind taskKind, run func() error) {
	if !t.idle() {
		panic(fmt.Sprintf("bug: raftstore: group %d: task %d started during task %d", uint64(t.id), kind, t.task))
	}
	t.task = kind
	if t.space.gainful && t.host.disk.isLow() {
		t.submit(func() error {
			t.host.o.Store.ReleaseReserve()
			return run()
		}, &t.result)
		return
	}
	t.submit(run, &t.result)
}

// finishTask takes the result of the running task, if it has ended.
func (t *taskRunner) finishTask() {
	if t.idle() {
		return
	}
	done, err := t.result.take()
	if !done {
		return
	}
	kind, awaited := t.task, t.state.blocked(needsJob)
	t.task = noTask
	t.state.unblock(needsJob)
	if errors.Is(err, fsync.ErrDiskFull) {
		t.space.retrySoon(t.host.clock.Load())
	}
	switch {
	case kind == logTask:
		t.finishJob(err, awaited)
	case kind == closeTask:
		t.state.phase, t.closeErr = phaseClosed, err
		t.applier.marks.Flushed = max(t.applier.marks.Flushed, t.log.Flushed().Index) // closing flushes
		t.applier.marks.Written = max(t.applier.marks.Written, t.applier.marks.Flushed)
	case err != nil:
		t.snap.writer = nil
		t.endSnapshot()
		t.report(Event{Kind: SnapshotFailed, Index: t.snap.mark.Index, Err: err})
	case kind == commitTask:
		t.snapshotCommitted()
	}
}

// finishJob takes the result of a job of the log. If the job failed, the proposals that waited for it are refused, and
// the log offers it again after the next append. After a shortage they keep waiting, and the job is repeated at the
// next tick. A failed flush is reported by the log's Advance, which halts the group.
func (t *taskRunner) finishJob(err error, awaited bool) {
	switch {
	case err == nil:
		t.jobReported = false
		return
	case fsync.IsShortage(err):
		t.handle.wait.jobsAfter = t.host.clock.Load() + 1
		return
	case errors.Is(err, fsync.ErrDiskFull) && awaited:
		t.state.writeRefused(err)
	case errors.Is(err, fsync.ErrDiskFull):
		t.state.noteDiskFull(err)
	case !t.jobReported:
		t.jobReported = true
		t.report(Event{Kind: JobFailed, Err: err})
	}
	t.proposals.refuse(len(t.proposals.unanswered()), storeError(err))
}

// snapshotUrgentAt returns the tick from which a snapshot is urgent, or 0. It is if the disk is full, and it would free
// the space of settled bodies.
func (t *taskRunner) snapshotUrgentAt() int64 {
	if t.host.DiskOf(t.host.o.Node)&DiskNoSpace == 0 || !t.snap.releases.any() || off.urgentSnapshot {
		return 0
	}
	return t.snap.at + snapshotPauseTicks
}

func (t *taskRunner) snapshotUrgent() bool {
	at := t.snapshotUrgentAt()
	return at != 0 && at <= t.host.clock.Load()
}

// beginSnapshot has a worker write the machine's state, if a snapshot is due and the host's slot is free.
func (t *taskRunner) beginSnapshot() {
	s := t.snap
	if !s.due(t.applier.marks.Applied, t.host.o.SnapshotBytes, t.snapshotUrgent(), t.log.Stats) {
		return
	}
	s.size = sizeOfSnapshot(s.cost(t.log.Stats().LiveBodies))
	t.handle.wait.snapshotSlot = !t.host.snapshots.take(s.size)
	if t.handle.wait.snapshotSlot {
		return
	}
	if !s.hooks.tryBegin() {
		t.host.snapshots.free(s.size)
		return
	}
	s.begin(t.applier.last, t.host.clock.Load())
	if t.flushes.deferred && !off.snapshotFlush { // the commit waits for the flush, and holds the host's slot meanwhile
		t.flushes.request()
	}
	src := s.hooks.wrap(t.machine.Snapshot())
	t.run(snapshotTask, func() (err error) {
		s.writer, s.written, err = newSnapshot(t.log, s.mark, src)
		return err
	})
}

// snapshotCommitted releases the bodies that the snapshot covers, and trims the log.
func (t *taskRunner) snapshotCommitted() {
	s := t.snap
	t.endSnapshot()
	s.writer, s.done, s.length = nil, s.mark.Index, s.written
	t.repairs.snapshotCommitted(s.done)
	s.hooks.committed(s.mark)
	s.releases.drop(t.log.ReleaseRun)
	t.log.Trim()
	t.report(Event{Kind: SnapshotTaken, Index: s.mark.Index})
}

// endSnapshot frees the host's slot, if the group holds it.
func (t *taskRunner) endSnapshot() {
	if t.snap.active {
		t.snap.active = false
		t.host.snapshots.free(t.snap.size)
		t.snap.hooks.end()
	}
}

// closeLog is the group's last task.
func (t *taskRunner) closeLog() error {
	var err error
	if w := t.snap.writer; w != nil {
		err = w.Abort()
	}
	return errors.Join(err, t.log.Close())
}

// finish removes a closed group from its shard and host. The machine is not called afterwards.
func (t *taskRunner) finish() {
	t.state.phase = phaseFinished
	t.endSnapshot()
	if t.closeErr != nil {
		t.report(Event{Kind: CloseFailed, Err: t.closeErr})
	}
	t.handle.leave()
	t.host.forget(t.id, t.closeErr)
	close(t.stopped)
}

// A log that goes idle asks for a checkpoint, which costs two flush rounds. Their rate is limited, so that neither a
// queue with a message every few seconds nor a thousand queues that go idle together keep the disk busy.
const (
	checkpointBurst   = 3                   // checkpoints that one group may take without a pause
	checkpointTicks   = 30 * ticksPerSecond // between two checkpoints of one group, in the long run
	checkpointsInTick = 16                  // that one shard begins
	// A checkpoint that has to wait for over checkpointBacklogTicks takes checkpointBacklogSlots. Thousands of them, as
	// after the start of a cluster, would otherwise fill the CPUs for half a minute.
	checkpointBacklogTicks, checkpointBacklogSlots = ticksPerSecond, 4
	// checkpointWaitTicks is the longest wait. Cancelled checkpoints keep their slots, so it needs a limit.
	checkpointWaitTicks = 150 * ticksPerSecond
)

// checkpointTimer says when one group may take its next checkpoint.
type checkpointTimer struct {
	due     int64 // tick; 0 if none is scheduled
	paidOff int64 // tick at which the earlier ones no longer count against the burst

	minorEnd     segment.Position // the checkpoint is minor while this is the log's CheckpointEnd
	waitsForTurn bool             // the group is in minorCheckpoints.waiting
}

// schedule sets the time of the next checkpoint, unless it is set.
func (c *checkpointTimer) schedule(now int64, shard *checkpointSpread) {
	if c.due != 0 {
		return
	}
	if c.due = c.paidOff - (checkpointBurst-1)*checkpointTicks; c.due <= now {
		c.due = shard.next(now)
	}
	c.paidOff = max(c.paidOff, now) + checkpointTicks
}

// cancel withdraws a checkpoint that has not begun. It then does not count against the burst.
func (c *checkpointTimer) cancel() {
	if c.due != 0 {
		c.due, c.paidOff = 0, c.paidOff-checkpointTicks
	}
}

// reached reports whether a checkpoint is scheduled and its time has come.
func (c *checkpointTimer) reached(now int64) bool { return c.due != 0 && c.due <= now }

// checkpointSpread spreads the checkpoints of one shard over ticks.
type checkpointSpread struct {
	slot int64 // the next free one; tick t has those from t*checkpointsInTick on
}

// next returns the first tick after now that has a free slot.
func (s *checkpointSpread) next(now int64) int64 {
	if tick := s.slot / checkpointsInTick; tick <= now || tick > now+checkpointWaitTicks {
		s.slot = (now + 1) * checkpointsInTick
	}
	tick := s.slot / checkpointsInTick
	if tick > now+checkpointBacklogTicks {
		s.slot += checkpointBacklogSlots
	} else {
		s.slot++
	}
	return tick
}
