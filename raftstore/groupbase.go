package raftstore

import (
	"cmp"
	"errors"
	"fmt"
	"sync"

	"weida/fsync"
	"weida/segment"
	"weida/wal"
)

// shardGroup is a group as its shard sees it: an *owner or a *replica. The numbers are the steps of a round, which the
// package comment describes.
type shardGroup interface {
	common() *groupBase
	advance()                                // 2. takes the results of flushes and tasks
	writeAll(p *plan, budget int) (cost int) // 3. and 4. appends, and answers proposals
	wrote() bool                             // 5. reports whether the round has to request a flush
	apply(p *plan)                           // 6. applies committed entries
	moved()                                  // 7. updates Status and calls Machine.Moved
	beginTask()                              // 8. starts slow work
	canWrite() bool                          // reports whether there is work for another round

	// news says that node n came or went; or, if n is this node, that the disk state of some node changed. It reports
	// whether the group takes part in the round.
	news(n NodeID) bool
	// ticked is called before a round in which n ticks passed. It reports whether the group takes part in the round.
	ticked(n int) bool
	// tick is called after such a round, and parks an idle group. It reports whether the group needs further ticks.
	tick(n int) bool

	onHalt() // the group has become read-only
	shrink() // frees idle memory
	// repairContext returns the group's tick count, and whether no other replica exists to repair damage from.
	repairContext() (now int64, alone bool)
}

// groupBase is the part of a group that does not depend on consensus: its log, its machine, the proposals that wait,
// and the maintenance of the log.
type groupBase struct {
	as      shardGroup // the owner or replica that embeds this
	host    *Host
	shard   *shard
	id      GroupID
	log     *wal.Log
	writes  *wal.Background // set when the group joins its shard
	machine Machine
	holder  Holder // the machine, or nil if it does not implement Holder
	in      inbox
	stopped chan struct{} // closed when the machine will not be called again

	// guarded by shard.mu
	queued  workSet // not empty while the group is in shard.ready
	stopReq bool

	mu sync.Mutex
	// guarded by mu
	status      Status            // without Store, Inbox and Replication
	replication *replicationState // nil for an owner
	taskEnd     taskEnd
	reports     []damageReport
	scrub       groupScrub

	// owned by the shard goroutine
	pending []proposal // taken from the inbox and not answered; the oldest is at next
	next    int
	written []proposal // answered in this round, and freed at its end
	marks   Marks
	told    Marks    // the last argument of Machine.Moved
	last    wal.Mark // the last applied entry

	stuck      bool  // the log returned ErrNotReady and has to run a job first
	full       bool  // the last append met a full disk
	refused    bool  // buffered appends met a full disk, and are not written yet
	noSpaceErr error // why messages are refused for lack of space, or nil
	halted     error // why the group is read-only, or nil
	phase      groupPhase
	closeErr   error

	// Some writes hold no entry, so the marks do not show that the group waits for their flush.
	extraEnd       segment.Position // end of the last such write
	extraUnflushed bool             // the log is not flushed up to extraEnd
	expects        bool             // the bodies of a received snapshot are not flushed

	background  backgroundFlush
	task        taskKind
	jobReported bool // a JobFailed event was sent, and no job has succeeded since
	snap        snapshotter
	space       spaceReclaimer
	repairs     repairer
	checkpoint  checkpointTimer

	// the group's place in the shard's lists
	work       workSet // of this round; not empty while the group is in shard.groups
	listed     bool    // in shard.members, at place
	place      int
	flushing   bool // in shard.flushing
	awake      bool // in shard.awake
	wait       waitState
	idle       int // ticks without work
	idleBefore int // idle before this round reset it
}

// groupPhase is how far a group is on its way to being stopped. It only increases.
type groupPhase uint8

const (
	phaseOpen     groupPhase = iota
	phaseStopping            // the shard has seen the request to stop
	phaseClosed              // the log is closed
	phaseFinished            // the machine is not called any more
)

func (g *groupBase) common() *groupBase { return g }

// init prepares the group. It refuses proposals until its inbox is opened.
func (g *groupBase) init(as shardGroup, h *Host, id GroupID, log *wal.Log, m Machine) {
	g.as, g.host, g.shard, g.id, g.log, g.machine = as, h, h.shardOf(id), id, log, m
	g.holder, _ = m.(Holder)
	g.stopped = make(chan struct{})
	g.space.changed = true // the last run may have ended before it reclaimed the space
	g.repairs = repairer{
		group: id, log: log, event: h.o.Event, foundTotal: &h.scrub.found, repairedTotal: &h.scrub.repaired,
	}
	g.in.close(errOpening)
	log.SetWaker(g.shard)
}

// check validates a batch on the caller's goroutine, and computes its size and the digests of its inline bodies.
func (g *groupBase) check(b *Batch) (p proposal, err error) {
	p.batch = b
	medium := 0 // bytes of medium bodies
	for i := range b.Items {
		it := &b.Items[i]
		switch {
		case !it.HasBody:
			if it.Large != nil || len(it.Inline) != 0 {
				panic("bug: raftstore: an item without HasBody carries a body")
			}
		case it.Large != nil:
			if w, ok := it.Large.(*bodyWriter); !ok || w.group != g {
				return p, groupError(g.id, ErrBody)
			}
		case it.Medium && segment.IsMedium(int64(len(it.Inline))):
			medium += len(it.Inline)
		case len(it.Inline) > segment.InlineMax:
			return p, groupError(g.id, fmt.Errorf("inline body of %d bytes: %w", len(it.Inline), ErrTooLarge))
		}
		p.size += itemSize(it)
	}
	if p.size-medium > MaxBatchBytes || medium > segment.MediumMax {
		return p, groupError(g.id, fmt.Errorf("batch of %d bytes: %w", p.size, ErrTooLarge))
	}
	for i := range b.Items {
		it := &b.Items[i]
		if it.HasBody && it.Large == nil {
			it.Body = segment.Commit{Length: int64(len(it.Inline)), Digest: segment.DigestOf(it.Inline)}
		}
	}
	return p, nil
}

// enqueue puts a checked proposal into the inbox and wakes the shard.
func (g *groupBase) enqueue(p proposal) error {
	if err := claimBodies(p.batch.Items); err != nil {
		return groupError(g.id, err)
	}
	if err := g.in.put(p, g.host.o.InboxMessages, g.host.o.InboxBytes); err != nil {
		freeBodies(p.batch.Items)
		return err
	}
	g.shard.enqueueFor(g.as, workProposals)
	return nil
}

func (g *groupBase) hasPending() bool { return g.next < len(g.pending) }

// pop removes the n oldest pending proposals. The result is valid until the inbox is read again. The caller clears it
// after use, so that no batch stays referenced.
func (g *groupBase) pop(n int) []proposal {
	list := g.pending[g.next : g.next+n]
	if g.next += n; !g.hasPending() {
		g.pending, g.next = g.pending[:0], 0
	}
	return list
}

// accept answers a proposal whose entry is in the log.
func (g *groupBase) accept(q proposal, t Term, i Index) {
	g.in.answered(q)
	g.machine.Appended(q.batch.Tag, t, i)
	g.written = append(g.written, q)
}

// drop answers proposals that got no entry, frees their buffers and clears the list.
func (g *groupBase) drop(list []proposal, out Outcome) {
	for _, q := range list {
		g.in.answered(q)
		if out.Kind == Refused {
			freeBodies(q.batch.Items)
		}
		g.machine.Dropped(q.batch.Tag, out)
		q.free()
	}
	clear(list)
}

// refuseAll refuses every proposal that waits, including those in the inbox.
func (g *groupBase) refuseAll(why error) {
	g.pending = g.in.take(g.pending)
	g.drop(g.pop(len(g.pending)-g.next), Outcome{Kind: Refused, Err: why})
}

// freeWritten frees the buffers of the proposals that were accepted in this round.
func (g *groupBase) freeWritten() {
	for _, q := range g.written {
		q.free()
	}
	clear(g.written)
	g.written = g.written[:0]
}

// free returns the batch's buffers to the proposer.
func (p proposal) free() {
	if p.batch.Free != nil {
		p.batch.Free()
	}
}

// countWrite accounts for a successful append.
func (g *groupBase) countWrite(size int64, inlineBodies int) {
	if g.shard.load.appended(g.host.clock.Load()); g.shard.busy() {
		g.checkpoint.cancel() // the log is not idle any more
	}
	g.host.disk.spend(size)
	g.host.inline.Add(uint64(inlineBodies))
	if g.full {
		g.full = false
		g.host.disk.writeSucceeded()
		g.host.o.Event(Event{Kind: DiskFullOver, Group: g.id})
	}
}

// diskFull notes that the disk refused a write. It sends one event until a write succeeds again.
func (g *groupBase) diskFull(err error) {
	g.host.disk.writeRefused()
	if !g.full {
		g.full = true
		g.host.o.Event(Event{Kind: DiskFull, Group: g.id, Err: err})
	}
}

// writeFailed handles the error of a write that the caller will repeat, unless the error halts the group.
func (g *groupBase) writeFailed(err error) {
	switch {
	case errors.Is(err, wal.ErrNotReady):
		g.stuck = true
	case errors.Is(err, fsync.ErrDiskFull):
		g.diskFull(err)
	default:
		g.halt(err)
	}
}

// reserve reserves space for an append of n bytes. It has passed its error to writeFailed.
func (g *groupBase) reserve(n int64) error {
	err := g.log.Reserve(n)
	if err != nil {
		g.writeFailed(err)
	}
	return err
}

// halt makes the group read-only until it is opened again. Evidence that was given stays valid.
func (g *groupBase) halt(cause error) {
	if g.halted != nil {
		return
	}
	g.halted = groupError(g.id, fmt.Errorf("%w: %w", ErrReadOnly, cause))
	g.in.close(g.halted)
	g.host.o.Event(Event{Kind: GroupReadOnly, Group: g.id, Err: cause})
	g.as.onHalt()
	if m, ok := g.machine.(Halter); ok {
		m.Halted(g.halted)
	}
}

// running reports whether the group is neither halted nor stopping.
func (g *groupBase) running() bool { return g.halted == nil && g.phase == phaseOpen }

// ended reports whether the group is halted or its log is closed.
func (g *groupBase) ended() bool { return g.halted != nil || g.phase >= phaseClosed }

// refusal returns why the group is not running, or nil.
func (g *groupBase) refusal() error {
	if g.halted == nil && g.phase != phaseOpen {
		return groupError(g.id, ErrStopped)
	}
	return g.halted
}

// closed reports whether the log is closed, or a worker is closing it. The shard must not use the log then.
func (g *groupBase) closed() bool { return g.task == closeTask || g.phase >= phaseClosed }

// busy reports whether the group has work that keeps it from parking.
func (g *groupBase) busy() bool {
	return g.task != noTask || g.phase != phaseOpen || g.flushing || g.hasPending()
}

// awaitsFlush reports whether the group needs a round when a flush ends.
func (g *groupBase) awaitsFlush() bool {
	if g.closed() || g.halted != nil {
		return false
	}
	last := g.log.Last().Index
	if g.background.deferred {
		last = min(last, g.background.requested)
	}
	return g.marks.Flushed < last || g.extraUnflushed || g.expects
}

// advanceLog takes the results of the finished task and of flushes. It returns false if the log must not be used.
func (g *groupBase) advanceLog() bool {
	g.finishTask()
	if g.closed() || g.halted != nil {
		return false
	}
	if err := g.log.Advance(); err != nil {
		g.halt(err)
		g.refuseAll(g.halted)
		return false
	}
	if f := g.log.Flushed().Index; f > g.marks.Flushed {
		g.stuck, g.marks.Flushed, g.marks.Written = false, f, max(g.marks.Written, f)
	}
	g.takeWrites()
	return true
}

// takeWrites reacts to the end of a write or an allocation that the group was waiting for.
func (g *groupBase) takeWrites() {
	if !g.writes.Woken() {
		return
	}
	g.stuck = false
	refused := errors.Is(g.writes.Refused(), fsync.ErrDiskFull)
	if refused {
		g.diskFull(g.writes.Refused())
	} else if g.refused {
		g.countWrite(0, 0)
	}
	g.refused = refused
}

// applyEntry decodes a committed entry, retains its bodies and gives it to the machine.
func (g *groupBase) applyEntry(p *plan, t Term, i Index, data []byte) error {
	if i != g.last.Index+1 {
		panic(fmt.Sprintf("bug: raftstore: entry %d applied after entry %d", i, g.last.Index))
	}
	items, err := decodeItems(p.items[:0], data)
	p.items = items
	if err != nil {
		return err
	}
	for j := range items {
		if items[j].HasBody {
			g.log.Retain(items[j].Body.Ref)
			g.snap.retained(items[j].Body)
		}
	}
	g.noteTerm(t)
	g.last = wal.Mark{Term: t, Index: i}
	g.machine.Apply(t, i, items)
	g.marks.Applied = i
	return nil
}

// reportMarks calls Machine.Moved if the marks changed. It first asserts the invariants that evidence depends on.
// Written and Flushed may decrease, when a new leader replaces an uncommitted suffix.
func (g *groupBase) reportMarks() {
	now, before := &g.marks, &g.told
	switch {
	case *now == *before:
		return
	case now.Flushed > now.Written, now.Committed > now.Written, now.Applied > now.Committed:
		panic(fmt.Sprintf("bug: raftstore: marks out of order: %+v", *now))
	case now.Committed < before.Committed, now.Applied < before.Applied, now.Term < before.Term:
		panic(fmt.Sprintf("bug: raftstore: a mark decreased: %+v after %+v", *now, *before))
	}
	for n := 1; n < MaxVoters; n++ {
		if now.Held[n] > now.Held[n-1] {
			panic(fmt.Sprintf("bug: raftstore: Held increases with the number of replicas: %+v", *now))
		}
	}
	g.told = g.marks
	g.machine.Moved(g.marks)
}

// publish makes the round's outcome visible to Status.
func (g *groupBase) publish() {
	g.mu.Lock()
	defer g.mu.Unlock()
	st := &g.status
	st.Marks, st.First = g.marks, g.log.First()
	if g.task != closeTask { // its worker changes the log
		st.LastTerm = g.log.Written().Term
	}
	if !g.work.routine() || g.repairs.active() || st.Damage.Open > 0 {
		st.Damage, st.Damaged = g.repairs.status(g.as.repairContext())
	}
	if st.ReadOnly = cmp.Or(g.halted, g.noSpaceErr); st.ReadOnly == nil && g.full {
		st.ReadOnly = ErrDiskFull
	}
}

// Status implements Group.
func (g *groupBase) Status() Status {
	g.mu.Lock()
	st := g.statusLocked()
	scrub := g.scrub
	g.mu.Unlock()
	st.Damage.Scrubbed, st.Damage.Passes, st.Damage.SincePass = scrub.bytes, scrub.done, -1
	if scrub.done > 0 {
		st.Damage.SincePass = g.host.scrub.since(scrub.ended)
	}
	st.Inbox = g.in.waiting()
	st.Store = g.log.Stats()
	return st
}

// Stop implements Group. The machine must not call it.
func (g *groupBase) Stop() {
	g.beginStop()
	g.host.drive(g.stopped)
	<-g.stopped
}

func (g *groupBase) beginStop() {
	g.in.close(groupError(g.id, ErrStopped))
	g.shard.requestStop(g.as)
}

// park closes the log's files and frees idle memory. It returns false if it has to be called again.
func (g *groupBase) park() bool {
	err := g.log.Park()
	if g.log.CheckpointDue() { // unless the rate limit delays it, it runs before the next call closes the files
		g.checkpoint.schedule(g.host.clock.Load(), &g.shard.checkpoints)
		g.shard.waits.note(g.as)
	}
	switch {
	case errors.Is(err, fsync.ErrPoisoned):
		g.halt(err)
		g.publish()
		return true
	case err != nil: // a flush is running, or the disk is too full to record one
		return false
	}
	g.pending, g.written = nil, nil
	g.as.shrink()
	g.in.shrink()
	return true
}
