package raftstore

import (
	"io"

	"weida/segment"
	"weida/wal"
)

// Machine is the deterministic state machine that a group drives, with the sessions around it. It is called on the
// group's shard, one call at a time, and must not block.
//
// It may call its group's Propose, Release, NewBody, OpenBody and Status, but not Stop.
type Machine interface {
	// Attach is called once, before Restore and the first Apply, on the goroutine that opens the group. The replay may
	// already call Group.Release.
	Attach(Group)
	// Appended answers a proposal: its items are in this node's log as entry (term, index). The entry is committed when
	// Marks.Committed reaches the index in this term.
	Appended(tag uint64, t Term, i Index)
	// Dropped answers a proposal that did not get an entry, or lost it.
	Dropped(tag uint64, o Outcome)
	// Apply passes the committed entries in index order, each once per open of the group. After Restore it continues
	// after the snapshot's index. Items alias buffers that are valid only during the call.
	Apply(t Term, i Index, items []Item)
	// Moved reports changed marks, at most once per round and after the round's Apply calls. Status already shows them.
	Moved(Marks)
	// Role reports the current role and leader. A replica becomes leader only after it has applied the first entry of its
	// term. Status already shows the role.
	Role(Role, Term, Leader)

	// Snapshot returns the state as of the last Apply, as a stream that stays consistent while Apply goes on. It lists
	// every body that is applied and not released. The group may drop any other body.
	Snapshot() BodySource
	// Restore replaces the state by a snapshot's.
	Restore(Source) error
	// ListedBodies reports whether the state has a history: long runs of bodies that it does not list one by one. n is
	// the number of its other bodies.
	ListedBodies() (n uint64, history bool)
	// Parts counts the small states that a snapshot encodes one by one. They cost much more than their length shows.
	Parts() int
	// DiscardAbsent releases every body that the log lacks, and returns their number. It is called in a Recovery, before
	// OpenOwner returns. A follower stores a tombstone in place of a body that was settled in an entry that it has not
	// received yet. After a Recovery it never will.
	DiscardAbsent(*LogReader) uint64

	// Halted is called once, when the group becomes read-only. Flushed then stops increasing, and every later proposal is
	// refused. Earlier calls of Appended stay valid. err wraps ErrReadOnly and the reason.
	Halted(err error)
	// Overdue is called on a leader, repeatedly while it refuses messages for lack of space on other disks. The
	// uncommitted entries up to last have waited for OverdueTicks. They may still be committed, and are then applied as
	// usual. why wraps ErrUncommitted.
	Overdue(last Index, why error)
	// LeaderCommitted is called on a follower for each append that arrives from its leader, before any entry of it is
	// applied. commit is the commit index that the leader had when it sent the append. It separates the entries that the
	// follower catches up on from those that it receives as they are made.
	LeaderCommitted(commit Index)
	// Lost says that confirmed entries after the given one may have been lost in a power cut, and that their indexes are
	// used again. It is called directly before the Apply of the next entry, which has the given term. Like Apply, it is
	// called on every replica, and again when the entry is replayed. A Recovery may call it before its snapshot.
	Lost(after Mark, term Term)
}

// Mark names an entry. The alias saves a Machine from importing wal.
type Mark = wal.Mark

// LossTerms is by how much a group raises its term above that of its last entry when confirmed entries may have been
// lost. The jump between two entries is the record of the loss, so every replica sees it at the same place in the log.
const LossTerms Term = 100_000

// lossTermsMax is the least jump that records no loss. Only an operator's Recovery skips that many terms, and it
// reports its loss itself.
const lossTermsMax = 10 * LossTerms

// BaseMachine has the methods of a Machine that holds no bodies and needs no reports. Such a machine embeds it.
type BaseMachine struct{}

// Attach implements Machine.
func (BaseMachine) Attach(Group) {}

// ListedBodies implements Machine.
func (BaseMachine) ListedBodies() (n uint64, history bool) { return 0, false }

// Parts implements Machine.
func (BaseMachine) Parts() int { return 0 }

// DiscardAbsent implements Machine.
func (BaseMachine) DiscardAbsent(*LogReader) uint64 { return 0 }

// Halted implements Machine.
func (BaseMachine) Halted(error) {}

// Overdue implements Machine.
func (BaseMachine) Overdue(Index, error) {}

// LeaderCommitted implements Machine.
func (BaseMachine) LeaderCommitted(Index) {}

// Lost implements Machine.
func (BaseMachine) Lost(Mark, Term) {}

// PlainSnapshot is the encoded state of a machine that holds no bodies.
type PlainSnapshot []byte

// WriteTo implements Source.
func (s PlainSnapshot) WriteTo(w io.Writer) (int64, error) {
	n, err := w.Write(s)
	return int64(n), err
}

// Bodies implements BodySource.
func (PlainSnapshot) Bodies(func(BodyRef, uint64) bool) {}

// LargeBodies implements BodySource.
func (PlainSnapshot) LargeBodies(func(segment.Commit) bool) {}
