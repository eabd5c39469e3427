package raftstore

import (
	"weida/segment"
	"weida/wal"
)

// Machine is the deterministic state machine that a group drives, with the sessions around it. It is called on the
// group's shard, one call at a time, and must not block.
type Machine interface {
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
	// Snapshot returns the state as of the last Apply, as a stream that stays consistent while Apply goes on.
	Snapshot() Source
	// Restore replaces the state by a snapshot's.
	Restore(Source) error
}

// Holder is implemented by machines whose state holds bodies. Only their groups take snapshots and trim their logs,
// because no body may be dropped without knowing which ones a restored state holds.
type Holder interface {
	// Bodies yields every body that is applied and not released, preferably in the order of their refs. It is called on
	// the shard, after Restore.
	Bodies(yield func(BodyRef) bool)
}

// historyHolder is a Holder that may keep a history: long runs of bodies, which its state does not list one by one.
type historyHolder interface {
	// HeldBodies returns what Holder.Bodies yields. It is called in its place.
	HeldBodies() BodySource
	// ListedBodies reports whether the state has a history, and how many bodies it lists one by one beside that.
	ListedBodies() (n uint64, history bool)
	// DiscardAbsent is called in place of Discarder.Discard. It does not read the bodies of a history.
	DiscardAbsent(*LogReader) uint64
}

// Attacher is implemented by machines that need their Group before OpenOwner has returned it: replay
// may already call Release.
type Attacher interface {
	// Attach is called once, before Restore and the first Apply, on the goroutine that opens the group.
	Attach(Group)
}

// Halter is implemented by machines that need to know at once when their group becomes read-only. Flushed then stops
// increasing, and every later proposal is refused. Earlier calls of Appended stay valid.
type Halter interface {
	// Halted is called once, on the shard. err wraps ErrReadOnly and the reason.
	Halted(err error)
}

// Waiter is implemented by machines that need to know of entries that wait too long for free space on other disks.
type Waiter interface {
	// Overdue is called on a leader's shard, repeatedly while the leader refuses messages. The uncommitted entries up to
	// last have waited for OverdueTicks. They may still be committed, and are then applied as usual. why wraps
	// ErrUncommitted.
	Overdue(last Index, why error)
}

// Tracker is implemented by machines that must tell the entries that a follower catches up on from those that it
// receives as they are made.
type Tracker interface {
	// LeaderCommitted is called on a follower's shard for each append that arrives from its leader, before any entry of
	// it is applied. commit is the commit index that the leader had when it sent the append.
	LeaderCommitted(commit Index)
}

// Discarder is implemented by machines that can give up what depends on a missing body. A follower stores a tombstone
// in place of a body that was settled in an entry that it has not received yet. After a Recovery it never will.
type Discarder interface {
	// Discard releases every body for which lacks returns true, and returns their number. It is called before OpenOwner
	// returns.
	Discard(lacks func(segment.Commit) bool) uint64
}

// LossRecorder is implemented by machines that record data-loss events.
type LossRecorder interface {
	// Lost says that confirmed entries after the given one may have been lost in a power cut, and that their indexes are
	// used again. It is called directly before the Apply of the next entry, which has the given term. Like Apply, it is
	// called on every replica, and again when the entry is replayed. A Recovery may call it before its snapshot.
	Lost(after wal.Mark, term Term)
}

// Mark names an entry. The alias saves a LossRecorder from importing wal.
type Mark = wal.Mark

// LossTerms is by how much a group raises its term above that of its last entry when confirmed entries may have been
// lost. The jump between two entries is the record of the loss, so every replica sees it at the same place in the log.
const LossTerms Term = 100_000

// lossTermsMax is the least jump that records no loss. Only an operator's Recovery skips that many terms, and it
// reports its loss itself.
const lossTermsMax = 10 * LossTerms

// fullMachine is a Machine with all optional methods. Groups call their machines only through it.
type fullMachine interface {
	Machine
	Holder
	Attacher
	Halter
	Waiter
	Tracker
	Discarder
	LossRecorder
}

// machineAdapter completes a Machine. It passes each optional method that the machine lacks to noMethods.
type machineAdapter struct {
	Machine
	Holder
	Attacher
	Halter
	Waiter
	Tracker
	Discarder
	LossRecorder
}

// adaptMachine returns m as a fullMachine, and whether m itself is a Holder.
func adaptMachine(m Machine) (full fullMachine, holder bool) {
	if full, ok := m.(fullMachine); ok {
		return full, true
	}
	_, holder = m.(Holder)
	var none noMethods
	return &machineAdapter{
		m, optional[Holder](m, none), optional[Attacher](m, none), optional[Halter](m, none), optional[Waiter](m, none),
		optional[Tracker](m, none), optional[Discarder](m, none), optional[LossRecorder](m, none),
	}, holder
}

func optional[T any](m Machine, otherwise T) T {
	if t, ok := m.(T); ok {
		return t
	}
	return otherwise
}

// noMethods implements the optional methods of a Machine, and does nothing in them.
type noMethods struct{}

func (noMethods) Bodies(func(BodyRef) bool)                {}
func (noMethods) Attach(Group)                             {}
func (noMethods) Halted(error)                             {}
func (noMethods) Overdue(Index, error)                     {}
func (noMethods) LeaderCommitted(Index)                    {}
func (noMethods) Discard(func(segment.Commit) bool) uint64 { return 0 }
func (noMethods) Lost(wal.Mark, Term)                      {}
