package raftstore

import (
	"bytes"
	"errors"
	"fmt"

	"go.etcd.io/raft/v3"

	"weida/raftstore/internal/codec"
	"weida/segment"
	"weida/wal"
)

// OpenReplica opens this node's replica of a group, in these steps:
//
//  1. The log is opened. A new one begins with a flushed snapshot at the genesis, which holds the members and an empty
//     machine; without members it begins empty and waits for the leader's snapshot.
//  2. The machine gets the newest snapshot, and then every entry that is known to be committed: the commit index that
//     the log has heard of is a hint. Entries behind it stay undecided.
//  3. Role, Moved; then the group is on its shard, and a group with one voter elects it.
//
// All of it runs on the caller's goroutine; open many groups from many goroutines. Errors: ErrOpen, ErrNoSuchGroup,
// ErrStopped, errors about the genesis; a log that is corrupt or of another version is refused as its own
// *segment.CorruptError or *segment.VersionError, and no other group is affected.
func (h *Host) OpenReplica(g GroupID, m Machine, o ReplicaOptions) (Group, error) {
	if h.o.Transport == nil {
		panic("bug: raftstore: OpenReplica without a Transport")
	}
	if err := h.reserve(g); err != nil {
		return nil, fmt.Errorf("raftstore: open group %d: %w", uint64(g), err)
	}
	r, err := h.openReplica(g, m, o)
	if err != nil {
		h.forget(g, nil)
		return nil, fmt.Errorf("raftstore: open group %d: %w", uint64(g), err)
	}
	return r, nil
}

func (h *Host) openReplica(g GroupID, m Machine, o ReplicaOptions) (*replica, error) {
	if o.Self == 0 || codec.IsLocalID(uint64(o.Self)) {
		return nil, fmt.Errorf("%w: replica %d is none", errGenesis, uint64(o.Self))
	}
	here, err := h.o.Store.HasLog(g)
	if err != nil {
		return nil, err
	}
	if !here && o.Genesis == nil {
		return nil, ErrNoSuchGroup
	}
	if err := o.Genesis.check(o.Self); err != nil {
		return nil, err
	}
	origin, err := o.Genesis.origin(o.Self)
	if err != nil {
		return nil, err
	}
	log, err := h.o.Store.OpenLogFrom(g, origin)
	if err != nil {
		return nil, err
	}
	if o.Stored != nil {
		if err := o.Stored(); err != nil {
			return nil, errors.Join(err, log.Close())
		}
	}
	r := &replica{rid: o.Self, prompt: o.Prompt}
	r.sit(r, h, g, log, m)
	if err := r.start(o.Genesis, !here); err != nil {
		return nil, errors.Join(err, log.Close())
	}
	if err := h.admit(r); err != nil {
		return nil, errors.Join(err, log.Close())
	}
	r.in.open()
	r.shard.enqueue(r)
	return r, nil
}

var (
	errGenesis = errors.New("no group can begin like that")
	errNoHead  = errors.New("the log ends before the snapshot")
)

// check says whether a group can begin like this.
func (g *Genesis) check(self ReplicaID) error {
	if !g.founds() {
		return nil
	}
	if err := codec.CheckMembers(g.Members); err != nil {
		return fmt.Errorf("%w: %w", errGenesis, err)
	}
	if g.Term == 0 || g.Index == 0 {
		return fmt.Errorf("%w: at term %d and index %d, both have to be at least 1", errGenesis, uint64(g.Term),
			uint64(g.Index))
	}
	for _, m := range g.Members {
		if m.Replica == self {
			return nil
		}
	}
	return fmt.Errorf("%w: replica %d is not among its members; one that joins later has none", errGenesis, uint64(self))
}

// founds reports whether the replica is one with which the group begins.
func (g *Genesis) founds() bool { return g != nil && len(g.Members) > 0 }

// origin is the snapshot with which every replica of a new group begins; nil for one that joins later. The others begin
// having voted for the first member in the term that it is about to ask for: a vote may be given before it is asked
// for, and this one costs no flush of its own. If that member never asks, the term has no leader.
func (g *Genesis) origin(self ReplicaID) (o *wal.Origin, err error) {
	if g.founds() {
		head := newConfig(g.Index, g.Members).head()
		head.Empty = true
		var b bytes.Buffer
		_, err = codec.WriteSnapshot(&b, &head, nil)
		o = &wal.Origin{Mark: wal.Mark{Term: g.Term, Index: g.Index}, Snapshot: b.Bytes()}
		if first := g.Members[0].Replica; first != self {
			o.HardState = wal.HardState{Term: g.Term + 1, Vote: uint64(first)}
		}
	}
	return o, err
}

// start is steps 1 to 3; made says that the log was not there before.
func (r *replica) start(g *Genesis, made bool) error {
	if a, ok := r.machine.(Attacher); ok {
		a.Attach(r)
	}
	r.bodies.init(bodyReplicatorOptions{
		group: r.id, self: r.rid, log: r.log, stored: r.holds, wake: func() { r.shard.enqueue(r) }, out: &r.shard.out,
		report: r.host.o.Event, workers: &r.host.pool, transfers: r.host.transfers, budget: &r.host.staging,
	})
	r.gate.room = r.bodies.staged
	fresh, err := r.takeLog(g, made)
	if err != nil {
		return err
	}
	if err := r.startRaft(); err != nil {
		return err
	}
	if err := r.replay(); err != nil {
		return err
	}
	// One that was removed is opened all the same until it is discarded: who stays may not know yet that the change is
	// committed, and need its vote. It calls no election, and nobody counts a replica that is none of his members.
	if _, ok := r.nodeOf(r.rid); !ok && len(r.conf.members) > 0 {
		r.removed = true
	}
	if _, ok := r.machine.(Holder); ok {
		r.log.Trim()
	}
	r.settled = true // what was replayed is known to be committed
	r.moved()
	r.eager = fresh && g.founds() && g.Members[0].Replica == r.rid
	r.unused = r.eager
	if (r.eager || len(r.conf.state.Voters) == 1) && r.conf.votes(r.rid) {
		r.campaign = eagerTicks
		r.guard(func() { _ = r.node.Campaign() }) // the election timeout comes anyhow
	}
	return r.halted
}

// takeLog brings machine and configuration to the newest snapshot, and makes that if the group begins here.
func (r *replica) takeLog(g *Genesis, made bool) (fresh bool, err error) {
	if made && g.founds() { // what was just written is not read again
		r.standAt(wal.Mark{Term: g.Term, Index: g.Index}, newConfig(g.Index, g.Members).head())
		return true, nil
	}
	if made {
		return true, r.restore()
	}
	owned, err := r.owned()
	if err != nil {
		return false, err
	}
	if owned {
		return false, r.adopt(g)
	}
	fresh = r.log.Recovered().Snapshot.Index == 0
	if fresh && g.founds() {
		if err := r.begin(g); err != nil {
			return fresh, err
		}
	}
	return fresh, r.restore()
}

// begin gives the origin to a log that is there and empty: that of an owner who never appended.
func (r *replica) begin(g *Genesis) error {
	o, err := g.origin(r.rid)
	if err != nil {
		return err
	}
	w, err := r.log.NewSnapshot(o.Mark)
	if err != nil {
		return err
	}
	if _, err := w.Write(o.Snapshot); err != nil {
		return errors.Join(err, w.Abort())
	}
	if err := w.Commit(); err != nil {
		return err
	}
	return r.log.Advance()
}

// restore gives the newest snapshot to the machine and takes the configuration from it.
func (r *replica) restore() error {
	r.conf = &config{}
	s, err := r.log.OpenSnapshot()
	if errors.Is(err, wal.ErrAbsent) {
		r.store.conf, r.store.now = r.conf, r.conf
		return nil
	}
	if err != nil {
		return fmt.Errorf("snapshot: %w", err)
	}
	err = errors.Join(r.restoreFrom(s), s.Close())
	if err != nil {
		return fmt.Errorf("snapshot %d: %w", s.Mark().Index, err)
	}
	return nil
}

// standAt takes the place and the configuration of a snapshot.
func (r *replica) standAt(m wal.Mark, h codec.SnapshotHead) {
	r.last = m
	r.conf = &config{index: m.Index, term: m.Term, state: h.Conf, members: h.Members}
	r.store.snap, r.store.conf, r.store.now = m, r.conf, r.conf
	r.snap.taken, r.snap.done = m.Index, m.Index
	r.marks.Applied, r.marks.Committed = m.Index, m.Index
}

// restoreFrom makes a snapshot the state of the machine.
func (r *replica) restoreFrom(s *wal.SnapshotReader) error {
	f, err := codec.ReadSnapshot(s)
	if err != nil {
		return err
	}
	if s.Mark().Index > r.log.Last().Index {
		return errNoHead
	}
	r.standAt(s.Mark(), f.Head)
	if f.Head.Empty {
		return nil // the machine is as it was made
	}
	holder, ok := r.machine.(Holder)
	if !ok {
		return errNoHolder
	}
	for {
		run, ok, err := f.NextRun()
		if err != nil {
			return err
		}
		if !ok {
			break
		}
		if run.Large.Large {
			r.noteLarge(run.Large)
		}
	}
	if err := r.machine.Restore(f); err != nil {
		return err
	}
	holder.Bodies(func(ref BodyRef) bool {
		r.log.Retain(ref)
		return true
	})
	return nil
}

// startRaft makes raft of what the log says.
func (r *replica) startRaft() error {
	rec := r.log.Recovered()
	last := r.log.Last()
	r.store.log, r.store.host, r.store.wanted = r.log, r.host, &r.snap.wanted
	r.store.hard = r.log.HardState()
	if r.store.hard.Term < last.Term {
		r.store.hard = wal.HardState{Term: last.Term}
	}
	if err := r.findChanges(); err != nil {
		return err
	}
	r.store.hint = min(max(rec.Commit, r.store.snap.Index, r.decided()), last.Index)
	r.hard.want = r.store.hard
	r.term, r.commit = r.store.hard.Term, r.store.hint
	r.marks.Written, r.marks.Flushed = last.Index, r.log.Flushed().Index
	o := r.host.o
	ok := r.guard(func() {
		var err error
		r.node, err = raft.NewRawNode(&raft.Config{
			ID:                        uint64(r.rid),
			ElectionTick:              o.ElectionTicks,
			HeartbeatTick:             o.HeartbeatTicks,
			Storage:                   &r.store,
			Applied:                   uint64(r.last.Index),
			AsyncStorageWrites:        true,
			MaxSizePerMsg:             codec.MessageBytes,
			MaxCommittedSizePerReady:  applyBytes,
			MaxUncommittedEntriesSize: uncommittedBytes,
			MaxInflightMsgs:           inflightMessages,
			MaxInflightBytes:          inflightBytes,
			CheckQuorum:               true,
			PreVote:                   true,
			Logger:                    quietLogger{},
			DisableProposalForwarding: true,
			StepDownOnRemoval:         true,
		})
		if err != nil {
			panic("bug: raftstore: raft refuses its configuration: " + err.Error())
		}
	})
	if !ok {
		return r.halted
	}
	return nil
}

// decided is the last change of configuration in the log that is known to be committed, because another one stands
// behind it: a leader begins a change only when it has applied the one before. The commit index that the log has
// heard of may be lower, and a replica that took up an older configuration than one it has acted upon could be elected
// by a majority that is none any more.
func (r *replica) decided() Index {
	if n := len(r.changes); n > 1 && !off.decided {
		return r.changes[n-2].index
	}
	return 0
}

const (
	// applyBytes bounds the entries that are applied at a time.
	applyBytes = 1 << 20
	// uncommittedBytes bounds the entries that a leader has appended and that are not committed.
	uncommittedBytes = 16 << 20
	// inflightMessages and inflightBytes bound what is sent to a member and not answered.
	inflightMessages = 256
	inflightBytes    = 4 << 20
)

// findChanges looks for changes of configuration among the entries behind the snapshot.
func (r *replica) findChanges() error {
	end := r.log.Last().Index + 1
	for i := r.last.Index + 1; i < end; {
		entries, err := r.log.Entries(i, end, replayBytes)
		if err != nil {
			return fmt.Errorf("entry %d: %w", uint64(i), err)
		}
		for _, e := range entries {
			if e.Type == segment.EntryNormal {
				continue
			}
			c, err := codec.ParseConfChange(e.Data)
			if err != nil {
				return fmt.Errorf("entry %d: %w", uint64(e.Index), err)
			}
			r.changes = append(r.changes, pendingConfig{index: e.Index, members: c.Members})
		}
		i += Index(len(entries))
	}
	return nil
}

// replay applies what is known to be committed.
func (r *replica) replay() error {
	var p plan
	for {
		before := r.last.Index
		r.ready()
		r.apply(&p)
		if r.halted != nil {
			return r.halted
		}
		if r.last.Index == before {
			return nil
		}
	}
}

// holds reports whether the log has a body that an entry names, or a tombstone for it.
func (r *replica) holds(c segment.Commit) bool {
	ok, err := r.log.Holds(c)
	if err != nil {
		r.halt(err)
	}
	return ok
}
