package control

import (
	"cmp"
	"slices"

	"weida/internal/varint"
)

// lostEntries are the indexes that refoundings of a cluster with pools have skipped, and all between them. The old
// control log may have created queues there. A surviving log of a pool may hold their messages.
type lostEntries struct{ after, until uint64 }

// noteLostEntries is part of a refounding that continues at a version.
func (s *State) noteLostEntries(version uint64) {
	if !slices.ContainsFunc(s.ordered, func(q *Queue) bool { return q.Spec.IsPool }) {
		return
	}
	s.lostEntries.after = cmp.Or(s.lostEntries.after, s.version)
	s.lostEntries.until = version
}

// wasDeleted reports whether the queue with a uid is gone, and is not one that a refounding may have lost.
func (s *State) wasDeleted(uid uint64) bool {
	return uid <= s.version && !s.MayHaveLost(uid) && s.QueueVersion(uid) == 0
}

// MayHaveLost reports whether a refounding may have lost the record of the queue with a uid.
func (s *State) MayHaveLost(uid uint64) bool {
	return s.lostEntries.after < uid && uid <= s.lostEntries.until && s.QueueVersion(uid) == 0
}

func (l *lostEntries) write(add func([]byte)) {
	if l.until != 0 {
		add(varint.Append(varint.Append(nil, l.after), l.until))
	}
}

func (l *lostEntries) read(d *decoder) {
	l.after = d.Uint()
	l.until = d.Uint()
	if l.until <= l.after {
		d.Fail("it has no entry")
	}
}
