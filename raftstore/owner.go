package raftstore

import (
	"errors"
	"fmt"
	"sync/atomic"

	"weida/fsync"
	"weida/segment"
	"weida/wal"
)

// owner is the Group with one replica: no term but its epoch, no vote, no peer. What is written
// is committed; what is flushed follows.
type owner struct {
	groupBase
	refs // the term is the epoch: raised and flushed by every open, so refs are never used twice

	// owned by the shard goroutine
	entries []roundData // written in this round, to be applied
}

var _ shardGroup = (*owner)(nil)

// refs gives out the body refs of one term, for inline and large bodies alike. Any goroutine.
type refs struct {
	term Term
	seq  atomic.Uint64 // given out last
}

func (r *refs) give() BodyRef { return BodyRef{Term: r.term, Seq: r.seq.Add(1)} }

// roundData is one entry written in the round.
type roundData struct {
	index Index
	data  []byte
}

// Propose implements Group. Digests of inline bodies are computed here, on the caller's goroutine.
func (o *owner) Propose(b *Batch) error {
	p, err := o.check(b)
	if err == nil && b.carries() {
		err = o.reserveKept()
	}
	if err != nil {
		return err
	}
	return o.take(p)
}

// reserveKept refuses messages where what is left of the disk is kept for commands without bodies.
func (o *owner) reserveKept() error {
	if !o.host.disk.isLow() {
		return nil
	}
	return fmt.Errorf("raftstore: group %d: %w", uint64(o.id), ErrDiskFull)
}

// NewBody implements Group.
func (o *owner) NewBody(n int64) (BodyWriter, error) {
	if n <= segment.InlineMax {
		panic("bug: raftstore: a body that fits inline in a file of its own")
	}
	if err := o.in.refusal(); err != nil {
		return nil, err
	}
	if err := o.reserveKept(); err != nil {
		return nil, err
	}
	ref := o.refs.give()
	f, err := o.newBodyFile(ref, n)
	if err != nil {
		return nil, fmt.Errorf("raftstore: group %d: body %v: %w", uint64(o.id), ref, storeError(err))
	}
	f.Account(o.host.disk.spend)
	return &bodyWriter{group: &o.groupBase, file: f, admits: o.reserveKept}, nil
}

// Reconfigure implements Group.
func (o *owner) Reconfigure(Change) error {
	return fmt.Errorf("raftstore: group %d: %w", uint64(o.id), ErrNoGroup)
}

// OpenOwner opens a group of which this node is the only replica, in these steps:
//
//  1. The log is opened: what is valid in it is committed, for written is committed here.
//  2. The machine gets the newest snapshot, if there is one, and every entry after it.
//  3. The epoch is raised above every term in the log and flushed: no ref and no (term, index) of an
//     earlier life is ever given out again.
//  4. Role(Owner, epoch) and Moved; then the group is on its shard.
//
// All of it runs on the caller's goroutine; open many groups from many goroutines. Errors: ErrOpen,
// ErrNoSuchGroup, ErrStopped; a log that is corrupt or of another version is refused as its own
// *segment.CorruptError or *segment.VersionError, and no other group is affected.
func (h *Host) OpenOwner(g GroupID, m Machine, opts OwnerOptions) (Group, error) {
	if err := h.reserve(g); err != nil {
		return nil, fmt.Errorf("raftstore: open group %d: %w", uint64(g), err)
	}
	o, err := h.openOwner(g, m, opts)
	if err != nil {
		h.forget(g, nil)
		return nil, fmt.Errorf("raftstore: open group %d: %w", uint64(g), err)
	}
	return o, nil
}

func (h *Host) openOwner(g GroupID, m Machine, opts OwnerOptions) (*owner, error) {
	if !opts.Create {
		if ok, err := h.o.Store.HasLog(g); err != nil {
			return nil, err
		} else if !ok {
			return nil, ErrNoSuchGroup
		}
	}
	log, err := h.o.Store.OpenLog(g)
	if err != nil {
		return nil, err
	}
	o := &owner{}
	o.sit(o, h, g, log, m)
	if err := o.start(opts.Dissolved); err != nil {
		return nil, errors.Join(err, log.Close())
	}
	if err := h.admit(o); err != nil {
		return nil, errors.Join(err, log.Close())
	}
	o.in.open()
	o.shard.enqueue(o) // to be parked if nothing comes
	return o, nil
}

// start is steps 2 to 4 of OpenOwner.
func (o *owner) start(dissolved bool) error {
	if a, ok := o.machine.(Attacher); ok {
		a.Attach(o)
	}
	h, err := o.load()
	if err != nil {
		return err
	}
	if h.replicas && (!dissolved || h.joint || len(h.members) != 1) {
		return errNotDissolved
	}
	if _, ok := o.machine.(Holder); ok {
		o.log.Trim() // what is live is known now; what a crash kept from going may go
	}
	o.term = max(o.log.HardState().Term, o.log.Last().Term) + 1
	if h.replicas {
		if err := o.turn(o.term, o.wrapSnapshot); err != nil {
			return err
		}
	} else if err := o.log.SetHardState(wal.HardState{Term: o.term}); err != nil {
		return fmt.Errorf("raise the epoch to %d: %w", uint64(o.term), storeError(err))
	}
	last := o.log.Last()
	o.log.DropUnnamed(o.term)
	o.status = Status{Group: o.id, Role: Owner}
	o.machine.Role(Owner, o.term, Leader{Node: o.host.o.Node})
	o.marks = Marks{
		Term:      o.term,
		Written:   last.Index,
		Flushed:   o.log.Flushed().Index,
		Committed: last.Index,
		Applied:   last.Index,
	}
	o.moved()
	return nil
}

// canWrite reports whether the next round could write pending proposals.
func (o *owner) canWrite() bool { return o.next < len(o.pending) && !o.stuck }

// writeAll is steps 3 and 4: it writes pending proposals until they or the budget are used up, or the
// log needs a job first, and returns what they cost. What can't be written any more is refused.
func (o *owner) writeAll(p *plan, budget int) (used int) {
	if why := o.refusal(); why != nil {
		o.refuseAll(why)
		return 0
	}
	if o.next < len(o.pending) && o.task == noTask {
		o.stuck = false // new work: try again what failed before
	}
	budget = min(budget, roundBytesGroup)
	for o.canWrite() && used < budget {
		size, ok := o.writeOne(p)
		if !ok {
			break
		}
		used += size
	}
	return used
}

// writeOne writes one entry. It returns false when the group can't go on in this round.
func (o *owner) writeOne(p *plan) (size int, ok bool) {
	index := o.marks.Written + 1
	n, size := p.build(&o.groupBase, &o.refs, index)
	err := o.log.Append(&p.app)
	switch {
	case err == nil:
		o.accept(p, index, n, size)
		return size, true
	case errors.Is(err, wal.ErrNotReady):
		p.discard()
		o.stuck = true // the refs just given out are passed over
		return 0, false
	case errors.Is(err, fsync.ErrPoisoned):
		// The write itself may have reached the file: nobody knows before the log is read again.
		p.discard()
		o.halt(err)
		o.drop(n, Outcome{Kind: Indeterminate, Err: o.halted})
		o.refuseAll(o.halted)
		return 0, false
	default: // nothing was written, and the log is as it was
		p.discard()
		if errors.Is(err, fsync.ErrDiskFull) {
			o.diskFull(err)
		}
		o.drop(n, Outcome{Kind: Refused, Err: storeError(err)})
		return 0, true
	}
}

// accept answers the n oldest pending proposals: they are entry (term, index), written.
func (o *owner) accept(p *plan, index Index, n, size int) {
	o.host.disk.spend(int64(size))
	o.host.inline.Add(uint64(len(p.app.Bodies)))
	o.fullOver()
	o.marks.Written, o.marks.Committed = index, index
	o.entries = append(o.entries, roundData{index: index, data: p.app.Entries[0].Data})
	o.snap.grown += int64(size)
	list := o.pop(n)
	for _, q := range list {
		o.in.answered(q)
		o.machine.Appended(q.batch.Tag, o.term, index)
		o.written = append(o.written, q)
	}
	clear(list)
}

// wrote reports whether this round appended something.
func (o *owner) wrote() bool { return len(o.entries) > 0 }

func (o *owner) onHalt() {}

func (o *owner) news(n NodeID) bool { return n == o.host.o.Node } // its disk is another one than before

func (o *owner) ticked(int) bool { return o.givesRoom() }

func (o *owner) shrink() { o.entries = nil }

// advance is step 2: what finished since the last round.
func (o *owner) advance() {
	if !o.takeUp() {
		return
	}
	if f := o.log.Flushed().Index; f > o.marks.Flushed {
		o.stuck = false
		o.marks.Flushed = f
	}
	o.takeDamage(0)
	if o.mendLocal() {
		o.log.RequestFlush()
		o.shard.awaitFlush(o)
	}
}

func (o *owner) lookAt() (now int64, alone bool) { return 0, true }

// apply is step 6.
func (o *owner) apply(p *plan) {
	for i, e := range o.entries {
		o.applyEntry(p, o.term, e.index, e.data)
		o.entries[i] = roundData{}
	}
	o.entries = o.entries[:0]
}

// moved is step 7.
func (o *owner) moved() {
	o.short = o.reserveKept()
	o.marks.Term = o.term
	o.publish()
	if o.marks != o.told {
		checkMarks(o.marks, o.told)
		o.told = o.marks
		o.machine.Moved(o.marks)
	}
	o.freeWritten()
}

// tick counts idle time and parks the group when there was enough of it. It returns false when the
// group needs no more ticks.
func (o *owner) tick(n int) bool {
	if o.gone || o.halted != nil {
		return false
	}
	o.idle += n
	busy := o.task != noTask || o.stopping || o.flushing || o.next < len(o.pending)
	if busy || o.idle <= o.host.o.ParkTicks {
		return true
	}
	return !o.park()
}
