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
//
// An owner confirms every entry after its write. For written entries (Batch.Written) it also keeps the unflushed flag,
// so that it can report a possible loss after a power cut. It has no peer to recover from: it starts with what
// survived, and appends an empty entry whose term records the loss (LossTerms).
type owner struct {
	groupBase
	refs
	temporary bool // see OwnerOptions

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
		exists, err := h.o.Store.HasLog(id)
		if err != nil || !exists && !opts.Create {
			return nil, cmp.Or(err, ErrNoSuchGroup)
		}
		// The flushes that create a log also cover its first epoch and its first segment.
		origin := wal.Origin{HardState: wal.HardState{Term: max(opts.FirstTerm, 1)}, Temporary: opts.Temporary}
		log, err := h.o.Store.OpenLogFrom(id, &origin)
		if err != nil {
			return nil, err
		}
		if opts.Shared {
			log.ShareAmongMany()
		}
		o := &owner{temporary: opts.Temporary}
		if !exists {
			o.term = log.HardState().Term
		}
		o.init(newGroupEnv(h, o, id, log, m), o.onHalt)
		o.snap.hooks = ownerSnapshots{}
		return o, h.join(o, o.start(opts))
	})
}

// start is steps 2 to 4 of OpenOwner.
func (o *owner) start(opts OwnerOptions) error {
	o.machine.Attach(o)
	past, err := o.load()
	if err != nil {
		return err
	}
	recovers := opts.Recovery.applies(&past)
	if past.replicated && !recovers && (!opts.Dissolved || past.joint || len(past.members) != 1) {
		return errNotDissolved
	}
	o.log.Trim() // the live bodies are known, so a trim that a crash interrupted can finish
	if err := o.raiseEpoch(&past, &opts); err != nil {
		return err
	}
	last := o.log.Last().Index
	o.log.DropUnnamed(o.term)
	o.published.status = Status{Group: o.id, Role: Owner}
	o.machine.Role(Owner, o.term, Leader{Node: o.host.o.Node})
	o.marks = Marks{Term: o.term, Written: last, Flushed: o.log.Flushed().Index, Committed: last, Applied: last}
	o.moved()
	return nil
}

// raiseEpoch makes the owner's term durable, and converts a replica's log. If the log may have lost entries, it first
// records that.
func (o *owner) raiseEpoch(past *pastMembership, opts *OwnerOptions) (err error) {
	o.term = cmp.Or(o.term, nextEpoch(o.log)) // a new log has its epoch
	lost := o.log.Recovered().MayHaveLost
	if lost && !off.lossJump {
		o.term = max(o.term, o.log.Last().Term+LossTerms)
	}
	switch {
	case opts.Recovery.applies(past):
		err = o.takeOver(opts.Recovery)
	case past.replicated:
		err = o.convert(o.term)
	case lost:
		err = o.appendEpoch(o.term)
	}
	o.hard.want = wal.HardState{Term: o.term}
	if err != nil || o.log.HardState() == o.hard.want {
		return err
	}
	if err = o.log.SetHardState(o.hard.want); err != nil {
		return fmt.Errorf("raise the epoch to %d: %w", uint64(o.term), storeError(err))
	}
	return nil
}

// takeOver converts the loaded log into an owner's. The snapshot of the conversion records what was discarded.
func (o *owner) takeOver(r *Recovery) error {
	last, reader := o.last, LogReader{Log: o.log}
	discarded := o.machine.DiscardAbsent(&reader)
	if reader.Err != nil {
		return reader.Err
	}
	o.term += r.SkipTerms
	if r.RecordLoss {
		o.machine.Lost(last, o.term)
	}
	if err := o.convert(o.term); err != nil {
		return err
	}
	r.Done(last, discarded)
	return nil
}

// Propose implements Group. It computes the digests of inline bodies on the caller's goroutine.
func (o *owner) Propose(b *Batch) error {
	p, err := o.proposals.check(b)
	if err == nil && b.hasBodies() {
		err = o.checkFreeSpace()
	}
	if err != nil {
		return err
	}
	return o.proposals.enqueue(p)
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
	if err := o.proposals.inbox.refusal(); err != nil {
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
	o.parking.parked = false // the round may open files
	o.advanceFlag()
	if !o.advanceLog() {
		return
	}
	o.repairs.takeReports(0)
	if o.repairs.step() {
		o.flushes.request()
	}
}

// flagReady reports whether the oldest pending proposal may be written. A written one waits until the flag is durable,
// which takes one flush after an idle time.
func (o *owner) flagReady() bool {
	return !o.needsFlag() || o.hard.flag.usable()
}

// needsFlag reports whether the oldest pending proposal needs the flag.
func (o *owner) needsFlag() bool { return o.proposals.unanswered()[0].batch.Written && !o.temporary }

// needFlag asks for the flag if the oldest pending proposal needs it.
func (o *owner) needFlag() {
	if o.proposals.any() && o.needsFlag() {
		o.hard.flag.need(o.host)
	}
}

// advanceFlag takes the result of a write of the flag. On a full disk, the proposals that wait for it are refused.
func (o *owner) advanceFlag() {
	if o.hard.collect(&o.state) && o.proposals.any() && !o.flagReady() {
		o.proposals.refuse(len(o.proposals.unanswered()), storeError(fsync.ErrDiskFull))
	}
}

// writeAll is steps 3 and 4: it answers the proposals of the entry that has been written, and begins the next one.
func (o *owner) writeAll(_ *plan, budget int) (cost int) {
	if o.proposals.any() && o.tasks.idle() {
		o.state.unblock(needsJob) // try again what failed before
	}
	if o.writing != nil {
		o.endWrite()
	}
	if why := o.state.refusal(); why != nil {
		o.proposals.refuseAll(why)
		return 0
	}
	for o.needFlag(); o.canWrite() && !o.state.halted() && budget > 0; o.needFlag() {
		cost += o.beginWrite()
	}
	return cost
}

// beginWrite hands one entry to the log and returns its size, or 0 if the log does not take it.
func (o *owner) beginWrite() int {
	e := pendingEntries.Get().(*pendingEntry)
	n, size := e.plan.build(o.proposals.unanswered(), &o.refs, o.marks.Written+1, o.marks.Committed, false)
	if err := o.writes.Begin(&e.plan.app); err != nil {
		e.plan.returnRefs(&o.refs)
		e.free()
		o.appendFailed(n, err)
		return 0
	}
	list := o.proposals.pop(n)
	e.proposals, e.size = append(e.proposals[:0], list...), size
	clear(list)
	o.writing = e
	return size
}

// endWrite answers the proposals of the entry that is being written, if its write is over.
func (o *owner) endWrite() {
	over, err := o.writes.End()
	if !over {
		if o.state.phase != phaseOpen && o.host.Err() != nil { // the write may never return
			o.state.halt(o.host.Err())
		}
		return
	}
	e := o.writing
	o.writing = nil
	if err != nil {
		o.proposals.pending = slices.Insert(o.proposals.pending, o.proposals.next, e.proposals...)
		o.appendFailed(len(e.proposals), err)
		e.free()
		return
	}
	if e.proposals[0].batch.Written {
		o.hard.flag.end = o.log.End()
	}
	if o.inBackground(e) {
		o.shard.background.add(&o.flushes)
	}
	index := o.marks.Written + 1
	o.countWrite(int64(e.size), len(e.plan.app.Bodies))
	o.marks.Written, o.marks.Committed, o.toApply = index, index, e
	o.snap.grown += int64(e.size)
	for _, q := range e.proposals {
		o.proposals.accept(q, o.term, index)
	}
}

// inBackground reports whether the flush of an entry is left to the background.
func (o *owner) inBackground(e *pendingEntry) bool {
	return o.temporary && e.proposals[0].batch.Written
}

// onHalt answers the proposals of an entry that is still being written. Whether it reaches the file is unknown until
// the log is read again. The log still refers to the entry, so it is not freed.
func (o *owner) onHalt() {
	if e := o.writing; e != nil {
		o.writing = nil
		o.proposals.drop(e.proposals, Outcome{Kind: Indeterminate, Err: o.state.haltErr})
	}
}

// appendFailed handles the failed append of the n oldest pending proposals.
func (o *owner) appendFailed(n int, err error) {
	switch {
	case errors.Is(err, wal.ErrNotReady):
		o.state.block(needsJob) // the proposals stay pending and get new refs
	case errors.Is(err, fsync.ErrPoisoned):
		// The write may have reached the file. That is unknown until the log is read again.
		o.state.halt(err)
		o.proposals.drop(o.proposals.pop(n), Outcome{Kind: Indeterminate, Err: o.state.haltErr})
		o.proposals.refuseAll(o.state.haltErr)
	default: // nothing was written
		if errors.Is(err, fsync.ErrDiskFull) {
			o.state.writeRefused(err)
		}
		o.proposals.refuse(n, storeError(err))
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
	if o.state.running() {
		o.hard.submit(o.groupEnv)
	}
	if o.state.phase == phaseOpen || o.writing == nil && o.hard.running == 0 {
		o.tasks.begin()
	}
}

// moved is step 7: it reports the watermarks to the machine.
func (o *owner) moved() {
	if o.marks.Written < o.told.Written || o.marks.Flushed < o.told.Flushed {
		panic(fmt.Sprintf("bug: raftstore: a mark decreased: %+v after %+v", o.marks, o.told))
	}
	o.state.noSpaceErr = o.checkFreeSpace()
	o.publish(0)
	o.reportMarks()
	o.proposals.freeAccepted()
}

// deadline implements shardGroup.
func (o *owner) deadline() int64 {
	switch {
	case o.state.ended():
		return 0
	case o.hard.paused || o.state.phase != phaseOpen:
		return o.shard.now + 1
	}
	return earliest(o.parkAt(), o.hard.flag.dueAt(o.host))
}

func (o *owner) canWrite() bool {
	return o.proposals.any() && !o.state.blocked(needsJob) && o.writing == nil && o.flagReady()
}

// expired implements shardGroup.
func (o *owner) expired() workSet {
	if o.state.ended() {
		return 0
	}
	if o.writing == nil || !o.writing.proposals[0].batch.Written {
		o.hard.flag.tick(&o.flushes)
	}
	if o.hard.paused || o.state.phase != phaseOpen {
		o.hard.paused = false
		return workAll
	}
	busy := o.handle.work != 0 || o.busy() || o.writing != nil || o.hard.running != 0 || o.hard.flag.pending()
	if !busy && o.mayPark() {
		o.park(0)
	}
	return 0
}

func (o *owner) wrote() bool {
	return o.toApply != nil && (!o.inBackground(o.toApply) || o.writes.DescriptorsScarce())
}

func (o *owner) nodeChanged(n NodeID) bool { return n == o.host.o.Node }

func (o *owner) nodeSilent(NodeID, int64) bool { return false }

// ownerSnapshots is the snapshotHooks of an owner, whose snapshot holds only the machine's state.
type ownerSnapshots struct{}

func (ownerSnapshots) tryBegin() bool             { return true }
func (ownerSnapshots) wrap(src BodySource) Source { return src }
func (ownerSnapshots) end()                       {}
func (ownerSnapshots) committed(wal.Mark)         {}
