package raftstore

import (
	"slices"

	"weida/raftstore/internal/codec"
	"weida/wal"
)

// termBoundsMax bounds the entries in termBounds: two for each of 16 terms.
const termBoundsMax = 32

// termBounds lists the applied entries on both sides of the latest changes of term, oldest first. It outlives the
// compaction of those entries, but not the process.
//
// A snapshot names only its last entry, which does not show whether it continues the receiver's committed entries. The
// leader therefore sends its bounds as known frames with each snapshot. Two logs that differ at an index disagree about
// one of the bounds.
type termBounds []wal.Mark

// note is called when next, the first entry of a term, is applied after last.
func (b *termBounds) note(last, next wal.Mark) {
	list := *b
	if last.Index != 0 {
		list = append(list, last)
	}
	list = append(list, next)
	*b = slices.Delete(list, 0, max(0, len(list)-termBoundsMax))
}

// sendTermBounds tells a member of committed entries that the snapshot for it no longer names.
func (r *replica) sendTermBounds(node NodeID, to ReplicaID) {
	for _, entry := range r.bounds {
		q := codec.Notice{Known: true, From: r.rid, To: to, Term: entry.Term, Commit: entry.Index}
		r.send(node, func(dst []byte) []byte { return codec.AppendNotice(dst, q) })
	}
}
