package raftstore

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"weida/fsync"
	"weida/wal"
)

// owner is a Group with one replica and no consensus. A written entry is committed. Its term is an epoch that every
// open raises and flushes, so that no ref is used twice.
type owner struct {
	groupBase
	refs

	// owned by the shard goroutine
	hard    hardState
	writing *pendingEntry // is being written; nil for none
	toApply *pendingEntry // was written before this round; nil for none
}

var _ shardGroup = (*owner)(nil)

// refs allocates the body refs of one term, for inline and large bodies alike. Any goroutine may use it.
type refs struct {
	term Term
	seq  atomic.Uint64 // allocated last
}

func (r *refs) allocate() BodyRef { return BodyRef{Term: r.term, Seq: r.seq.Add(1)} }

// pendingEntry is an owner's entry from the start of its write until it is applied. An entry is committed once it is
// written, and its proposals are refused if the disk is full. An owner therefore writes one entry at a time, and the
// proposals that arrive meanwhile form the next one.
type pendingEntry struct {
	plan      plan
	proposals []proposal
	size      int
}

// pendingEntries are shared by all owners, so that an idle one holds none.
var pendingEntries = sync.Pool{New: func() any { return new(pendingEntry) }}

func (e *pendingEntry) free() {
	e.plan.reset()
	clear(e.proposals)
	pendingEntries.Put(e)
}

// OpenOwner opens a group of which this node is the only replica, in these steps:
//
//  1. The log is opened. Every valid entry in it is committed.
//  2. The machine gets the newest snapshot, if there is one, and every entry after it.
//  3. The epoch is raised above every term in the log and flushed, so that no ref and no (term, index) is used twice.
//  4. The machine gets Role(Owner, epoch) and Moved, and the group joins its shard.
//
// All of it runs on the caller's goroutine; open many groups from many goroutines. Errors: ErrOpen, ErrNoSuchGroup,
// ErrStopped. A log that is corrupt or of another version is refused with a *segment.CorruptError or
// *segment.VersionError, and no other group is affected.
func (h *Host) OpenOwner(id GroupID, m Machine, opts OwnerOptions) (Group, error) {
	return h.openGroup(id, func() (Group, error) {
		if !opts.Create {
			if ok, err := h.o.Store.HasLog(id); err != nil || !ok {
				return nil, cmp.Or(err, ErrNoSuchGroup)
			}
		}
		log, err := h.o.Store.OpenLog(id)
		if err != nil {
			return nil, err
		}
		o := &owner{}
		o.init(o, h, id, log, m)
		o.snap.hooks = ownerSnapshots{}
		return o, o.join(o.start(opts))
	})
}

// openGroup reserves a group's ID while open runs, and frees it if open fails.
func (h *Host) openGroup(id GroupID, open func() (Group, error)) (g Group, err error) {
	if err = h.reserve(id); err == nil {
		if g, err = open(); err == nil {
			return g, nil
		}
		h.forget(id, nil)
	}
	return nil, fmt.Errorf("raftstore: open group %d: %w", uint64(id), err)
}

// join gives a group that has started without an error to its shard. Otherwise it closes the log.
func (g *groupBase) join(err error) error {
	if err == nil {
		g.writes = wal.InBackground(g.log, g.shard.writer, func() { g.shard.enqueue(g.as) })
		g.writes.OnWritten(func() { g.shard.enqueueFor(g.as, workWritten) })
		err = g.host.admit(g.as)
	}
	if err != nil {
		return errors.Join(err, g.log.Close())
	}
	g.in.open()
	g.shard.enqueue(g.as) // so that it parks even if it gets no work
	return nil
}

// start is steps 2 to 4 of OpenOwner.
func (o *owner) start(opts OwnerOptions) error {
	if a, ok := o.machine.(Attacher); ok {
		a.Attach(o)
	}
	past, err := o.load()
	if err != nil {
		return err
	}
	recovers := opts.Recovery.applies(&past)
	if past.replicated && !recovers && (!opts.Dissolved || past.joint || len(past.members) != 1) {
		return errNotDissolved
	}
	if o.holder != nil {
		o.log.Trim() // the live bodies are known, so a trim that a crash interrupted can finish
	}
	if err := o.raiseEpoch(&past, &opts); err != nil {
		return err
	}
	last := o.log.Last().Index
	o.log.DropUnnamed(o.term)
	o.status = Status{Group: o.id, Role: Owner}
	o.machine.Role(Owner, o.term, Leader{Node: o.host.o.Node})
	o.marks = Marks{Term: o.term, Written: last, Flushed: o.log.Flushed().Index, Committed: last, Applied: last}
	o.moved()
	return nil
}

// Propose implements Group. It computes the digests of inline bodies on the caller's goroutine.
func (o *owner) Propose(b *Batch) error {
	p, err := o.check(b)
	if err == nil && b.hasBodies() {
		err = o.checkFreeSpace()
	}
	if err != nil {
		return err
	}
	return o.enqueue(p)
}

// checkFreeSpace refuses messages when only the disk's reserve is left, which is for commands without bodies.
func (o *owner) checkFreeSpace() error {
	if o.host.disk.isLow() {
		return groupError(o.id, ErrDiskFull)
	}
	return nil
}

// NewBody implements Group.
func (o *owner) NewBody(n int64) (BodyWriter, error) {
	mustBeLarge(n)
	if err := o.in.refusal(); err != nil {
		return nil, err
	}
	w, err := o.newBodyWriter(&o.refs, n, o.checkFreeSpace)
	if err != nil {
		return nil, err
	}
	return w, nil
}

// Reconfigure implements Group.
func (o *owner) Reconfigure(Change) error { return groupError(o.id, ErrNoGroup) }

// advance is step 2.
func (o *owner) advance() {
	o.advanceFlag()
	if !o.advanceLog() {
		return
	}
	o.takeDamage(0)
	if o.repairLocally() {
		o.requestFlush()
	}
}

// writeAll is steps 3 and 4: it answers the proposals of the entry that has been written, and begins the next one.
func (o *owner) writeAll(_ *plan, budget int) (cost int) {
	if o.hasPending() && o.task == noTask {
		o.stuck = false // try again what failed before
	}
	if o.writing != nil {
		o.endWrite()
	}
	if why := o.refusal(); why != nil {
		o.refuseAll(why)
		return 0
	}
	for o.needFlag(); o.canWrite() && o.halted == nil && budget > 0; o.needFlag() {
		cost += o.beginWrite()
	}
	return cost
}

// beginWrite hands one entry to the log and returns its size, or 0 if the log does not take it.
func (o *owner) beginWrite() int {
	e := pendingEntries.Get().(*pendingEntry)
	n, size := e.plan.build(o.pending[o.next:], &o.refs, o.marks.Written+1, o.marks.Committed)
	if err := o.writes.Begin(&e.plan.app); err != nil {
		e.free()
		o.appendFailed(n, err)
		return 0
	}
	list := o.pop(n)
	e.proposals, e.size = append(e.proposals[:0], list...), size
	clear(list)
	o.writing = e
	return size
}

// endWrite answers the proposals of the entry that is being written, if its write is over.
func (o *owner) endWrite() {
	over, err := o.writes.End()
	if !over {
		if o.phase != phaseOpen && o.host.Err() != nil { // the write may never return
			o.halt(o.host.Err())
		}
		return
	}
	e := o.writing
	o.writing = nil
	if err != nil {
		o.pending = slices.Insert(o.pending, o.next, e.proposals...)
		o.appendFailed(len(e.proposals), err)
		e.free()
		return
	}
	if e.proposals[0].batch.Written {
		o.hard.flag.end = o.log.End()
	}
	index := o.marks.Written + 1
	o.countWrite(int64(e.size), len(e.plan.app.Bodies))
	o.marks.Written, o.marks.Committed, o.toApply = index, index, e
	o.snap.grown += int64(e.size)
	for _, q := range e.proposals {
		o.accept(q, o.term, index)
	}
}

// onHalt answers the proposals of an entry that is still being written. Whether it reaches the file is unknown until
// the log is read again. The log still refers to the entry, so it is not freed.
func (o *owner) onHalt() {
	if e := o.writing; e != nil {
		o.writing = nil
		o.drop(e.proposals, Outcome{Kind: Indeterminate, Err: o.halted})
	}
}

// appendFailed handles the failed append of the n oldest pending proposals.
func (o *owner) appendFailed(n int, err error) {
	switch {
	case errors.Is(err, wal.ErrNotReady):
		o.stuck = true // the proposals stay pending and get new refs
	case errors.Is(err, fsync.ErrPoisoned):
		// The write may have reached the file. That is unknown until the log is read again.
		o.halt(err)
		o.drop(o.pop(n), Outcome{Kind: Indeterminate, Err: o.halted})
		o.refuseAll(o.halted)
	default: // nothing was written
		if errors.Is(err, fsync.ErrDiskFull) {
			o.diskFull(err)
		}
		o.drop(o.pop(n), Outcome{Kind: Refused, Err: storeError(err)})
	}
}

// apply is step 6.
func (o *owner) apply(p *plan) {
	if o.toApply == nil {
		return
	}
	e := &o.toApply.plan.app.Entries[0]
	if err := o.applyEntry(p, o.term, e.Index, e.Data); err != nil {
		panic(fmt.Sprintf("bug: raftstore: decode entry %d, which this owner encoded: %v", e.Index, err))
	}
	o.toApply.free()
	o.toApply = nil
}

// beginTask is step 8. A stopping owner first waits for the results of its writes.
func (o *owner) beginTask() {
	if o.running() {
		o.hard.submit(&o.groupBase)
	}
	if o.phase == phaseOpen || o.writing == nil && o.hard.running == 0 {
		o.groupBase.beginTask()
	}
}

// moved is step 7: it reports the watermarks to the machine.
func (o *owner) moved() {
	if o.marks.Written < o.told.Written || o.marks.Flushed < o.told.Flushed {
		panic(fmt.Sprintf("bug: raftstore: a mark decreased: %+v after %+v", o.marks, o.told))
	}
	o.noSpaceErr = o.checkFreeSpace()
	o.publish()
	o.reportMarks()
	o.freeWritten()
}

func (o *owner) tick(n int) bool {
	if o.ended() {
		return false
	}
	o.idle += n
	if o.writing == nil || !o.writing.proposals[0].batch.Written {
		o.hard.flag.tick(&o.groupBase, n)
	}
	busy := o.busy() || o.writing != nil || o.hard.running != 0 || o.hard.flag.pending()
	return busy || o.idle <= o.shard.parkTicks() || !o.park()
}

func (o *owner) canWrite() bool {
	return o.hasPending() && !o.stuck && o.writing == nil && o.flagReady()
}

func (o *owner) ticked(int) bool {
	paused := o.hard.paused
	o.hard.paused = false
	return paused || o.snapshotUrgent() || o.phase == phaseStopping
}

func (o *owner) wrote() bool                            { return o.toApply != nil }
func (o *owner) news(n NodeID) bool                     { return n == o.host.o.Node }
func (o *owner) shrink()                                {}
func (o *owner) repairContext() (now int64, alone bool) { return 0, true }

// ownerSnapshots is the snapshotHooks of an owner, whose snapshot holds only the machine's state.
type ownerSnapshots struct{}

func (ownerSnapshots) tryBegin() bool         { return true }
func (ownerSnapshots) wrap(src Source) Source { return src }
func (ownerSnapshots) end()                   {}
func (ownerSnapshots) committed(wal.Mark)     {}
