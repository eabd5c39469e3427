package queue

import (
	"encoding/binary"

	"weida/internal/varint"
)

// The first byte of a snapshot is its version. A state is written in the lowest version that can hold it, so that nodes
// of an earlier cluster version read it.
const (
	snapshotVersion         = 2
	snapshotVersionClaims   = 3 // with a claimed producer; cluster version 2
	snapshotVersionExtended = 4 // after a command that is Extended; cluster version 5
	snapshotVersionLosses   = 5 // after a data-loss event; cluster version 6
	snapshotVersionBlock    = 6 // version 4 and then an extension block; cluster version 7
)

// pieceBytes is about how large the pieces of a snapshot are.
const pieceBytes = 32 << 10

// After its version, a snapshot has a header (see head) and these lists. Numbers are uvarints in their shortest form.
//
//	producers   count, each: slot, retired, id; if it is not retired: identity, low, number of outcomes, each:
//	            seq, count, offset, term
//	messages    uniform stretches, each as its differences from the previous one (see the flags); a zero byte
//	returned    count, each: offset minus the previous offset, attempts
//	subs        count, each: id, session, limit, delivered, count of open deliveries, each: as returned
//	claims      from version 3 on: count, each: slot, epoch, instance, number of digests, each: 8 bytes, big-endian
//
// A snapshot of version 4 has everything that one of version 3 has, but its list of claims may be empty. A second
// header (see secondHead) and these lists follow. Each starts with its count. A key is written as its difference
// from the previous key of the list, and a value of a column as a signed difference from the previous value.
//
//	marks       each: end (a key), time
//	producers   those with a last activity, each: slot (a key), that time
//	subs        one for each subscription: identity, last activity, rank, timeout, stalled, suspended, poll
//	holders     the lease subscriptions, each: identity, last activity
//	leases      each: index of its holder, offset, attempt
//	skipped     each: first offset (a key), length
//	move        each: offset (a key), sequence, attempts and reason as in dead
//	due         a column: offset, the end of its delay
//	attempts    a column: offset of a delayed message, attempts
//	dead        a column: offset, attempts times four plus the reason
//	deadlines   a column: offset of an open delivery, its deadline
//	running     a column: offset, when it expires
//	paused      the same, for messages that are under delivery, blocked or being redriven
//	tombstones  two lists, old and young, each: hash (a key), next sequence
//
// loss.go describes version 5, and extension.go version 6. Each part writes and reads its lists in its own files.
//
// Derived values are left out. Equal logs give equal bytes, whatever snapshots were taken and restored on the way.

// Pieces yields the snapshot in pieces until yield returns false. A piece is valid only during its call. Memory use
// does not depend on the size of the state.
func (v *View) Pieces(yield func([]byte) bool) {
	w := &pieces{yield: yield}
	w.losses(&v.s.losses)
	w.head(&v.s)
	w.producers(&v.s.producers)
	w.messages(&v.s.backlog)
	w.keyed(&v.s.backlog.returned, plainValue)
	w.subs(&v.s.subs)
	if v.s.producers.claimed > 0 || v.s.extended {
		w.claims(&v.s.producers)
	}
	if v.s.extended {
		w.lists(&v.s)
	}
	w.extensionBlock(&v.s)
	if !w.done && len(w.b) > 0 {
		yield(w.b)
	}
}

// Snapshot returns the whole snapshot at once.
func (s *State) Snapshot() []byte {
	var b []byte
	(&View{*s}).Pieces(func(piece []byte) bool {
		b = append(b, piece...)
		return true
	})
	return b
}

// pieces buffers a snapshot's bytes until there are enough to yield.
type pieces struct {
	b     []byte
	yield func([]byte) bool
	done  bool // yield wants no more
}

// more yields the buffer if it is full, and reports whether to continue.
func (w *pieces) more() bool {
	if len(w.b) >= pieceBytes && !w.done {
		w.done = !w.yield(w.b)
		w.b = w.b[:0]
	}
	return !w.done
}

// numbers writes the end of an item, and reports whether to continue.
func (w *pieces) numbers(list ...uint64) bool {
	w.b = varint.Append(w.b, list...)
	return w.more()
}

func (w *pieces) head(s *State) {
	version := byte(snapshotVersion)
	switch {
	case s.hasExtensions():
		version = snapshotVersionBlock
	case s.extended:
		version = snapshotVersionExtended
	case s.producers.claimed > 0:
		version = snapshotVersionClaims
	}
	w.b = append(w.b, version)
	w.b = varint.Append(w.b,
		s.backlog.next, s.backlog.cursor, s.counts.Accepted, s.counts.Rejected, s.counts.Purged, s.counts.Released,
		s.limits.messages, s.limits.bytes, s.producers.slotsUsed, uint64(s.subs.turn))
	w.b = varint.AppendBool(w.b, s.limits.closed)
}

func (w *pieces) secondHead(s *State) {
	w.b = binary.AppendVarint(varint.AppendBool(w.b, s.clock.ticked), s.clock.wall)
	w.b = s.policy.append(varint.Append(w.b, s.clock.now, s.clock.first, s.expiries.ttlSince))
	c := &s.counts
	w.numbers(c.DeadLettered, c.Redriven, c.Expired, c.Exhausted, c.TimedOut)
	w.numbers(s.subs.lastRank, s.moves.lastSeq, s.moves.target)
}

// lists writes the second header and the lists, in the order of snapshotSections.
func (w *pieces) lists(s *State) {
	w.secondHead(s)
	w.marks(s.expiries.published)
	w.activity(&s.producers)
	w.subDetails(&s.subs)
	w.leases(&s.subs)
	w.keyed(&s.backlog.skipped.tree, func(first, end uint64) uint64 { return end - first })
	w.move(&s.moves.move)
	for _, c := range columnsOf(s) {
		w.column(c)
	}
	w.keyed(&s.producers.tombstones.old, plainValue)
	w.keyed(&s.producers.tombstones.young, plainValue)
}

// columnsOf returns all columns of a state, in the order of a snapshot.
func columnsOf(s *State) [6]*column {
	b, e := &s.backlog, &s.expiries
	return [...]*column{&b.delays.due, &b.delays.attempts, &b.dead, &s.subs.deadlines.column, &e.running, &e.paused}
}

func plainValue(_, v uint64) uint64 { return v }

// keyed writes the count of a tree, and each key with what value makes of its entry.
func (w *pieces) keyed(t *tree[uint64], value func(k, v uint64) uint64) {
	w.numbers(uint64(t.len))
	last := uint64(0)
	t.from(0, func(k uint64, v *uint64) bool {
		gap := k - last
		last = k
		return w.numbers(gap, value(k, *v))
	})
}

func (w *pieces) column(c *column) {
	w.numbers(uint64(c.len))
	var lastKey, lastValue uint64
	c.all(func(k, v uint64) bool {
		w.b = appendDifference(varint.Append(w.b, k-lastKey), v-lastValue)
		lastKey, lastValue = k, v
		return w.more()
	})
}
