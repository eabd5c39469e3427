package raftstore

import (
	"errors"
	"fmt"
	"sync"

	"weida/fsync"
	"weida/segment"
	"weida/wal"
)

// member is a group on a shard, as a round sees it: an *owner or a *replica. The methods are called by
// the shard, in the order of a round's steps.
type shardGroup interface {
	common() *groupBase
	advance()                                // 2. takes up what finished since the last round
	writeAll(p *plan, budget int) (cost int) // 3. and 4.
	wrote() bool                             // 5. something was appended whose flush is to be asked for
	apply(p *plan)                           // 6.
	moved()                                  // 7.
	beginTask()                              // 8.
	canWrite() bool                          // there is work for another round
	news(n NodeID) bool                      // a node came or went; true if that is work for this round
	ticked(n int) bool                       // before a round in which time passed; true if the group takes part in it
	tick(n int) bool                         // after it; false if no more ticks matter
	onHalt()                                 // the group turned read-only
	shrink()                                 // gives idle memory back
	lookAt() (now int64, alone bool)         // the time, and that there is no other replica to get something from
	wrapSnapshot(src Source) Source          // what is written as a snapshot; WriteTo runs on a worker
	maySnapshot() bool                       // a snapshot may be begun: none is arriving
	snapshotOver()                           // it is committed, or given up
	snapshotTaken()                          // the snapshot at seat.snap.mark is flushed and named
}

// seat is what every group on a shard has, whoever decides for it: its log, its machine, its inbox, the
// slow work and the snapshots.
type groupBase struct {
	as      shardGroup // this group
	host    *Host
	shard   *shard
	id      GroupID
	log     *wal.Log
	machine Machine
	in      inbox
	stopped chan struct{} // closed when the machine will not be called again

	queued  bool // in the shard's list of groups with work; guarded by shard.mu
	stopReq bool // guarded by shard.mu

	mu sync.Mutex
	// guarded by mu
	status Status // without Store and Inbox
	ended  taskEnd
	hurts  []hurt
	scrub  seatScrub

	// owned by the shard goroutine
	pending  []proposal // taken from the inbox, not answered, oldest at next
	next     int
	written  []proposal // answered in this round, freed at its end
	marks    Marks
	told     Marks    // what the machine knows
	last     wal.Mark // applied
	stuck    bool     // the log said ErrNotReady: wait for its job
	jobTold  bool     // that jobs fail
	full     bool     // the last append met a full disk
	short    error    // why messages are not taken for want of room, nil if they are
	halted   error
	task     taskKind
	stopping bool
	gone     bool // the log is closed
	finished bool
	closeErr error
	inRound  bool // in the shard's round list
	seated   bool // in the shard's list of all, at place
	place    int
	flushing bool // in the shard's flushing list
	expects  bool // a flush of what is no entry would be news
	awake    bool // in the shard's awake list
	idle     int  // ticks without work
	snap     snapshotState
	releases releases
	mends    mends
	noted    segment.Position // up to there the log is to be flushed, besides its entries
	noting   bool             // as of the last time that the log was asked, it is not

	space      spaceState
	checkpoint checkpointTimer
	wait       waitState
	idleBefore int // idle before this round's work set it back
}

func (o *groupBase) common() *groupBase { return o }

// sit gives a group its place; until its inbox is opened, proposals are refused.
func (o *groupBase) sit(as shardGroup, h *Host, g GroupID, log *wal.Log, m Machine) {
	o.as, o.host, o.shard, o.id, o.log, o.machine = as, h, h.shardOf(g), g, log, m
	o.stopped = make(chan struct{})
	o.space.changed = true // the last run may have ended before it returned the space
	o.in.close(errOpening)
	log.SetWaker(o.shard)
}

// check is what Propose may refuse about a batch on the caller's goroutine. It computes the digests of inline
// bodies and what the batch costs.
func (o *groupBase) check(b *Batch) (p proposal, err error) {
	p.batch = b
	for i := range b.Items {
		it := &b.Items[i]
		switch {
		case !it.HasBody:
			if it.Large != nil || len(it.Inline) != 0 {
				panic("bug: raftstore: an item without HasBody carries a body")
			}
		case it.Large != nil:
			w, ok := it.Large.(*bodyWriter)
			if !ok || w.group != o {
				return p, fmt.Errorf("raftstore: group %d: %w", uint64(o.id), ErrBody)
			}
		case len(it.Inline) > segment.InlineMax:
			return p, fmt.Errorf("raftstore: group %d: inline body of %d bytes: %w", uint64(o.id), len(it.Inline), ErrTooLarge)
		}
		p.size += itemSize(it)
	}
	if p.size > MaxBatchBytes {
		return p, fmt.Errorf("raftstore: group %d: batch of %d bytes: %w", uint64(o.id), p.size, ErrTooLarge)
	}
	for i := range b.Items {
		it := &b.Items[i]
		if it.HasBody && it.Large == nil {
			it.Body = segment.Commit{Length: int64(len(it.Inline)), Digest: segment.DigestOf(it.Inline)}
		}
	}
	return p, nil
}

// take puts a checked proposal into the inbox.
func (o *groupBase) take(p proposal) error {
	if err := claimBodies(p.batch.Items); err != nil {
		return fmt.Errorf("raftstore: group %d: %w", uint64(o.id), err)
	}
	if err := o.in.put(p, o.host.o.InboxMessages, o.host.o.InboxBytes); err != nil {
		freeBodies(p.batch.Items)
		return err
	}
	o.shard.enqueue(o.as)
	return nil
}

// newBodyFile creates the file of a large body, on the caller's goroutine. It waits for a shortage to pass.
func (o *groupBase) newBodyFile(ref BodyRef, n int64) (*wal.BodyFile, error) {
	for try := 0; ; try++ {
		if f, err := o.log.NewBody(ref, n); !o.host.awaitShortage(err, try) {
			return f, err
		}
	}
}

// OpenBody implements Group.
func (o *groupBase) OpenBody(c segment.Commit) (BodyReader, error) {
	r, err := o.log.OpenBody(c)
	if err != nil {
		return nil, fmt.Errorf("raftstore: group %d: body %v: %w", uint64(o.id), c.Ref, o.readDamage(c, err))
	}
	if c.Large {
		return watchedBody{r, o}, nil
	}
	return r, nil
}

// Status implements Group.
func (o *groupBase) Status() Status {
	o.mu.Lock()
	st := o.status
	scrub := o.scrub
	o.mu.Unlock()
	st.Damage.Scrubbed, st.Damage.Passes, st.Damage.SincePass = scrub.bytes, scrub.done, -1
	if scrub.done > 0 {
		st.Damage.SincePass = o.host.scrub.since(scrub.ended)
	}
	if st.Replication != nil {
		st.Replication = st.Replication.aged(o.host.clock.Load())
	}
	st.Inbox = o.in.waiting()
	st.Store = o.log.Stats()
	return st
}

// Stop implements Group. It must not be called from the machine.
func (o *groupBase) Stop() {
	o.beginStop()
	o.host.drive(o.stopped)
	<-o.stopped
}

func (o *groupBase) beginStop() {
	o.in.close(fmt.Errorf("raftstore: group %d: %w", uint64(o.id), ErrStopped))
	o.shard.requestStop(o.as)
}

// publish makes the round's outcome visible to Status.
func (o *groupBase) publish() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.status.Marks = o.marks
	o.status.First = o.log.First()
	o.status.ReadOnly = o.halted
	was := o.status.Damaged
	o.status.Damage, o.status.Damaged = o.damage(o.as.lookAt())
	if err := o.status.Damaged; err != nil && was == nil && !o.mends.failed {
		o.mends.failed = true
		o.host.o.Event(Event{Kind: DamageStays, Group: o.id, Err: err})
	}
	switch {
	case o.halted != nil:
	case o.short != nil:
		o.status.ReadOnly = o.short
	case o.full:
		o.status.ReadOnly = ErrDiskFull
	}
}

// This file holds what a round does to one group, in the order of the steps.

// refusal is why the group writes nothing any more, nil if it does.
func (o *groupBase) refusal() error {
	switch {
	case o.halted != nil:
		return o.halted
	case o.stopping:
		return fmt.Errorf("raftstore: group %d: %w", uint64(o.id), ErrStopped)
	}
	return nil
}

// pop takes the n oldest pending proposals out. The answer is valid until the inbox is
// taken again; clear it after use, so that no batch is kept.
func (o *groupBase) pop(n int) []proposal {
	list := o.pending[o.next : o.next+n]
	o.next += n
	if o.next == len(o.pending) {
		o.pending, o.next = o.pending[:0], 0
	}
	return list
}

// drop answers the n oldest pending proposals without an entry and gives their buffers back.
func (o *groupBase) drop(n int, out Outcome) {
	list := o.pop(n)
	for _, q := range list {
		o.dropOne(q, out)
	}
	clear(list)
}

func (o *groupBase) dropOne(q proposal, out Outcome) {
	o.in.answered(q)
	if out.Kind == Refused {
		freeBodies(q.batch.Items)
	}
	o.machine.Dropped(q.batch.Tag, out)
	q.free()
}

// refuseAll answers everything that waits; nothing of it was written.
func (o *groupBase) refuseAll(why error) {
	o.pending = o.in.take(o.pending)
	o.drop(len(o.pending)-o.next, Outcome{Kind: Refused, Err: why})
}

// free gives the proposer's buffers back.
func (p proposal) free() {
	if p.batch.Free != nil {
		p.batch.Free()
	}
}

// diskFull notes that there is no room; told once.
func (o *groupBase) diskFull(err error) {
	o.host.disk.refuse()
	if !o.full {
		o.full = true
		o.host.o.Event(Event{Kind: DiskFull, Group: o.id, Err: err})
	}
}

// fullOver notes that something was written, whatever was refused before.
func (o *groupBase) fullOver() {
	if o.full {
		o.full = false
		o.host.disk.took()
		o.host.o.Event(Event{Kind: DiskFullOver, Group: o.id})
	}
}

// halt makes the group read-only until it is opened anew. What was answered stands.
func (o *groupBase) halt(cause error) {
	if o.halted != nil {
		return
	}
	o.halted = readOnly(o.id, cause)
	o.in.close(o.halted)
	o.host.o.Event(Event{Kind: GroupReadOnly, Group: o.id, Err: cause})
	o.as.onHalt()
	if m, ok := o.machine.(Halter); ok {
		m.Halted(o.halted)
	}
}

// takeUp takes up the finished task and confirmed flushes. It returns false when the log is not to be used any
// more.
func (o *groupBase) takeUp() bool {
	if kind, err, done := o.takeTask(); done {
		o.stuck = false
		o.finishTask(kind, err)
	}
	if o.closed() || o.halted != nil {
		return false
	}
	if err := o.log.Advance(); err != nil {
		o.halt(err)
		o.refuseAll(o.halted)
		return false
	}
	return true
}

// closed reports whether the log is being closed or is closed: only its worker may touch it.
func (o *groupBase) closed() bool { return o.task == closeTask || o.gone }

// applyEntry gives one committed entry to the machine. The data was written by this build or verified
// by its checksum, so what can't be decoded is a defect.
func (o *groupBase) applyEntry(p *plan, t Term, i Index, data []byte) {
	if err := o.applyRead(p, t, i, data); err != nil {
		panic("bug: raftstore: an entry just written can't be read: " + err.Error())
	}
}

// applyRead is applyEntry for data that comes from the log.
func (o *groupBase) applyRead(p *plan, t Term, i Index, data []byte) error {
	if i != o.last.Index+1 {
		panic("bug: raftstore: entries applied out of order")
	}
	items, err := decodeItems(p.items[:0], data)
	p.items = items
	if err != nil {
		return err
	}
	for j := range items {
		if items[j].HasBody {
			o.retain(items[j].Body)
		}
	}
	o.last = wal.Mark{Term: t, Index: i}
	o.machine.Apply(t, i, items)
	o.marks.Applied = i
	return nil
}

// freeWritten gives back the buffers of what was answered in this round.
func (o *groupBase) freeWritten() {
	for i, q := range o.written {
		q.free()
		o.written[i] = proposal{}
	}
	o.written = o.written[:0]
}

// checkMarks asserts what every proof of evidence rests on.
func checkMarks(now, before Marks) {
	switch {
	case now.Flushed > now.Written, now.Committed > now.Written, now.Applied > now.Committed:
		panic("bug: raftstore: marks out of order")
	case now.Written < before.Written, now.Flushed < before.Flushed, now.Applied < before.Applied:
		panic("bug: raftstore: a mark fell")
	}
}

// This file holds the slow work of one group: at most one task at a time, run by a worker of the host
// (inline when stepped), begun in step 8 of a round and taken up in step 2 of a later one.

// taskKind is what a worker does for the group; at most one at a time.
type taskKind uint8

const (
	noTask taskKind = iota
	logTask
	snapshotTask
	commitTask
	abortTask
	closeTask
)

// taskEnd is how a task ended, until the shard takes it up.
type taskEnd struct {
	done bool
	err  error
}

// begin hands work to the host's workers.
func (o *groupBase) begin(kind taskKind, run func() error) {
	if o.task != noTask {
		panic("bug: raftstore: two tasks of one group")
	}
	o.task = kind
	o.submit(run, &o.ended)
}

// submit runs work on a worker; its end is noted in end, guarded by o.mu, and wakes the group.
func (o *groupBase) submit(run func() error, end *taskEnd) {
	o.host.pool.Submit(func() {
		err := run()
		o.mu.Lock()
		end.done, end.err = true, err
		o.mu.Unlock()
		o.shard.enqueue(o.as)
	})
}

// takeTask reports the end of the running task, once.
func (o *groupBase) takeTask() (kind taskKind, err error, done bool) {
	if o.task == noTask {
		return noTask, nil, false
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.ended.done {
		return noTask, nil, false
	}
	kind, err = o.task, o.ended.err
	o.task, o.ended = noTask, taskEnd{}
	return kind, err, true
}

// beginTask is the group's part of step 8.
func (o *groupBase) beginTask() {
	switch {
	case o.gone:
		o.finish()
	case o.task != noTask:
	case o.stopping:
		o.begin(closeTask, o.closeLog)
	case o.halted != nil:
		o.abortSnapshot()
	case o.snap.writer != nil && o.snap.mark.Index <= o.marks.Flushed:
		o.begin(commitTask, o.snap.writer.Commit)
	default:
		o.beginUpkeep(o.host.clock.Load())
	}
}

// beginUpkeep begins the log's next job, or else a snapshot.
func (o *groupBase) beginUpkeep(now int64) {
	if now < o.wait.jobsAfter {
		return
	}
	o.wait.jobsAfter = 0
	o.returnSpace(now)
	allowed := o.checkpoint.reached(now)
	o.log.HoldCheckpoint(!allowed)
	j := o.log.Job()
	o.checkpoint.running = j != nil && j.Kind == wal.JobCheckpoint
	if allowed && (j == nil || o.checkpoint.running) {
		o.checkpoint.due = 0
	}
	if j != nil {
		o.begin(logTask, j.Run)
	} else if o.snapshotDue() {
		o.beginSnapshot()
	}
}

// finishTask takes a finished task up.
func (o *groupBase) finishTask(kind taskKind, err error) {
	switch kind {
	case logTask:
		if o.checkpoint.running && o.idleBefore > o.host.o.ParkTicks && o.next == len(o.pending) {
			o.idle = o.idleBefore // the end of a checkpoint is no work that keeps the group awake
		}
		if err != nil {
			o.jobFailed(err)
		} else {
			o.jobTold = false
		}
	case snapshotTask:
		o.snapshotWritten(err)
	case commitTask:
		o.snapshotCommitted(err)
	case abortTask:
		if err != nil {
			o.snapshotFailed(err)
		}
	case closeTask:
		o.gone = true
		o.closeErr = err
		o.marks.Flushed = max(o.marks.Flushed, o.log.Flushed().Index) // closing flushes
	default:
		panic("bug: raftstore: unknown task")
	}
}

// jobFailed refuses what waited for the job: it was not written. The log offers the job again after
// the next append. A failed flush shows in the log's Advance and halts the group there.
// After a shortage the proposals keep waiting, and the job is repeated at the next tick.
func (o *groupBase) jobFailed(err error) {
	if fsync.IsShortage(err) {
		o.wait.jobsAfter = o.host.clock.Load() + 1
		return
	}
	if errors.Is(err, fsync.ErrDiskFull) {
		o.diskFull(err)
	} else if !o.jobTold {
		o.jobTold = true
		o.host.o.Event(Event{Kind: JobFailed, Group: o.id, Err: err})
	}
	o.drop(len(o.pending)-o.next, Outcome{Kind: Refused, Err: storeError(err)})
}

// closeLog flushes and closes the log; a worker runs it, as the group's last task.
func (o *groupBase) closeLog() error {
	var err error
	if w := o.snap.writer; w != nil {
		err = w.Abort()
	}
	return errors.Join(err, o.log.Close())
}

// finish ends the group: the machine was called for the last time.
func (o *groupBase) finish() {
	if o.finished {
		return
	}
	o.finished = true
	o.endSnapshot()
	if o.closeErr != nil {
		o.host.o.Event(Event{Kind: CloseFailed, Group: o.id, Err: o.closeErr})
	}
	o.shard.leave(o)
	o.host.forget(o.id, o.closeErr)
	close(o.stopped)
}

// awaitsFlush reports whether a finished flush would be news for the group.
func (o *groupBase) awaitsFlush() bool {
	behind := o.marks.Flushed < o.marks.Written || o.noting
	return !o.closed() && o.halted == nil && (behind || o.expects)
}

// park gives the descriptors and the idle memory back. It returns false if that takes another try.
func (o *groupBase) park() bool {
	err := o.log.Park()
	if o.log.CheckpointDue() { // unless its rate is limited, it is taken before the next try closes the files
		o.checkpoint.schedule(o.host.clock.Load(), &o.shard.checkpoints)
		o.shard.waits.note(o.as)
	}
	switch {
	case errors.Is(err, fsync.ErrPoisoned):
		o.halt(err)
		o.publish()
		return true
	case err != nil: // a flush has to end first, or there is no room for its promise
		return false
	}
	o.pending, o.written = nil, nil
	o.as.shrink()
	o.in.shrink()
	return true
}
