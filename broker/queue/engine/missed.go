package engine

import "weida/raftstore"

// missedEntries tells the entries that a replica applies as they are committed from those that may be old. It looks at
// no clock, so skew cannot mislead it. Where it cannot tell, an entry counts as new, which never ends a delay early.
//
// An entry is old if it comes from the disk after a restart, or in a snapshot. So is one that was committed while the
// replica had no leader; the commit index in the leader's first append shows which those are. A change between one
// replica and several opens the log again in the same process, and keeps the monotonic clock.
type missedEntries struct {
	opened    bool            // the replay of the log is over
	stored    raftstore.Index // the log's last entry when it was opened
	storedIn  raftstore.Term  // the term then; a later term's entry has replaced the stored one
	connected bool            // a leader has sent an append since the replica last knew no leader

	// The entries after from, up to to, were committed while the replica had no leader.
	from, to raftstore.Index
}

// has reports whether the entry that is being applied may be old.
func (e *missedEntries) has(t raftstore.Term, i raftstore.Index) bool {
	return e.wasStored(t, i) || (e.from < i && i <= e.to)
}

// wasStored reports whether the entry that is being applied was in the log when that was opened.
func (e *missedEntries) wasStored(t raftstore.Term, i raftstore.Index) bool {
	return !e.opened || (i <= e.stored && t <= e.storedIn)
}

// open ends the replay, unless it has ended.
func (e *missedEntries) open(marks *raftstore.Marks) {
	if !e.opened {
		e.opened, e.stored, e.storedIn = true, marks.Written, marks.Term
	}
}

// LeaderCommitted implements raftstore.Machine.
func (m *Machine) LeaderCommitted(commit raftstore.Index) {
	e := m.missed
	if e.connected {
		return
	}
	e.open(&m.marks) // an empty log reports no marks
	if e.to <= m.marks.Applied {
		e.from = m.marks.Written
	}
	e.connected, e.to = true, max(e.to, commit)
}
