package raftstore

import (
	"crypto/rand"
	"encoding/binary"
	"slices"
	"sort"

	"go.etcd.io/raft/v3/raftpb"

	"weida/raftstore/internal/codec"
	"weida/segment"
	"weida/wal"
)

// Raft takes two entries with the same term and index for equal. That fails once a disk has gone back in time: its
// replica votes again, and a term gets a second leader. So each leader draws a random ID for its term, and stores it in
// the term's first entry. Two entries with the same term, ID and index are equal, and so are all entries before them.

// recentTerms is how many terms a replica sends with a vote, and keeps when their entries are compacted.
const recentTerms = 16

// termList lists the terms of a log, oldest first. The first term may have begun before its Index, and the last has no
// end.
type termList []codec.TermStart

// position returns the position of the term of an entry, or -1 if the list begins after the entry.
func (l termList) position(i Index) int {
	if n := len(l); n > 0 && l[n-1].Index <= i {
		return n - 1
	}
	return sort.Search(len(l), func(k int) bool { return l[k].Index > i }) - 1
}

// idOf returns the ID of a term, and whether the list has the term.
func (l termList) idOf(t Term) (id uint64, ok bool) {
	for _, s := range slices.Backward(l) {
		if s.Term <= t {
			return s.ID, s.Term == t
		}
	}
	return 0, false
}

// differsAt reports whether both lists know an entry, and name different terms or IDs for it.
func (l termList) differsAt(other termList, i Index) bool {
	a, b := l.position(i), other.position(i)
	return a >= 0 && b >= 0 && (l[a].Term != other[b].Term || l[a].ID != other[b].ID)
}

// firstDifference returns the first entry at which two lists differ, and the higher of their terms there. The index is
// 0 if they do not differ.
func (l termList) firstDifference(other termList) (first wal.Mark) {
	for _, list := range [...]termList{l, other} {
		k := slices.IndexFunc(list, func(s codec.TermStart) bool { return l.differsAt(other, s.Index) })
		if k >= 0 && (first.Index == 0 || list[k].Index < first.Index) {
			i := list[k].Index
			first = wal.Mark{Index: i, Term: max(l[l.position(i)].Term, other[other.position(i)].Term)}
		}
	}
	return first
}

// reusedTerm returns the start of a term that both lists have with different IDs. The index is 0 if there is none.
func (l termList) reusedTerm(other termList) wal.Mark {
	for _, s := range other {
		if id, ok := l.idOf(s.Term); ok && id != s.ID {
			return wal.Mark{Term: s.Term, Index: s.Index}
		}
	}
	return wal.Mark{}
}

// termHistory is the termList of raft's log, including the entries that are not written yet. Only the shard goroutine
// uses it.
type termHistory struct {
	list    termList
	allowed func() bool // HostOptions.Compare; may be nil
	active  bool
}

// inUse reports whether this replica draws IDs, sends histories and compares states. An ID in the log shows that every
// node understands them, even if this node does not know that yet.
func (h *termHistory) inUse() bool {
	h.active = h.active || h.allowed != nil && h.allowed()
	return h.active
}

// reset begins the history at a snapshot. terms is the snapshot's list, which is empty if no term had an ID.
func (h *termHistory) reset(snapshot wal.Mark, terms termList) {
	h.list = snapshotTerms(snapshot, slices.Clone(terms))
	h.active = h.active || len(terms) > 0
}

// snapshotTerms returns what is known of the terms of a snapshot whose head has a list, or none.
func snapshotTerms(snapshot wal.Mark, terms termList) termList {
	if len(terms) == 0 {
		return termList{{Index: snapshot.Index, Term: snapshot.Term}}
	}
	return terms
}

// appended notes an entry, which replaces those at the same or higher indexes.
func (h *termHistory) appended(e *segment.Entry) {
	h.list = h.list[:h.list.position(e.Index-1)+1]
	if n := len(h.list); n > 0 && h.list[n-1].Term == e.Term {
		return
	}
	start := codec.TermStart{Index: e.Index, Term: e.Term}
	if e.Type == segment.EntryNormal {
		start.ID = codec.TermID(e.Data)
	}
	h.list = append(h.list[max(0, len(h.list)+1-codec.TermsMax):], start)
	h.active = h.active || start.ID != 0
}

// addTermID puts a new ID into the first entry of a leader, which raft has created without data. Raft's log and its
// messages share the entry, so it must be called before anything of the Ready is sent or stored.
func (h *termHistory) addTermID(entries []*raftpb.Entry, term Term) {
	if _, begun := h.list.idOf(term); begun || !h.inUse() {
		return
	}
	if k := slices.IndexFunc(entries, func(e *raftpb.Entry) bool { return Term(e.GetTerm()) == term }); k >= 0 {
		entries[k].Data = codec.TermIDEntry(randomID())
	}
}

// randomID returns a random number that is not 0.
func randomID() uint64 {
	var b [8]byte
	_, _ = rand.Read(b[:]) // never fails
	return binary.LittleEndian.Uint64(b[:]) | 1
}

// since returns the terms from that of an entry on.
func (h *termHistory) since(i Index) termList { return h.list[max(0, h.list.position(i)):] }

// recent returns the last terms.
func (h *termHistory) recent() termList { return h.list[max(0, len(h.list)-recentTerms):] }

// forSnapshot returns the list for a snapshot at an entry, or nil if no term has an ID. It also forgets old terms.
// first is the first entry that the log still has.
func (h *termHistory) forSnapshot(at, first Index) termList {
	h.list = slices.Delete(h.list, 0, max(0, h.list.position(first-1)-recentTerms))
	list := h.list[:h.list.position(at)+1]
	if !slices.ContainsFunc(list, func(s codec.TermStart) bool { return s.ID != 0 }) {
		return nil
	}
	return slices.Clone(list)
}

// contradiction returns the first known entry at which another log differs from this one, if no correct Raft history
// explains that: both logs have a term with different IDs, or they differ at or before the entry committed. Otherwise
// the index is 0.
func (h *termHistory) contradiction(other termList, committed Index) wal.Mark {
	if len(other) == 0 || len(h.list) == 0 {
		return wal.Mark{}
	}
	if last := other[len(other)-1]; last.ID != 0 && last == h.list[len(h.list)-1] {
		return wal.Mark{}
	}
	first, reused := h.list.firstDifference(other), h.list.reusedTerm(other)
	if first.Index != 0 && (first.Index <= committed || reused.Index != 0) {
		return first
	}
	return reused
}
