package raftstore

import "sync/atomic"

// snapshotSize sorts snapshots by their cost. A node takes one snapshot of each size at a time. That bounds their
// memory and processor time, and a deep queue's snapshot delays none of a shallow queue.
type snapshotSize uint8

const (
	smallSnapshot  snapshotSize = iota // takes milliseconds
	mediumSnapshot                     // takes up to about a third of a second
	largeSnapshot
	snapshotSizes
)

// sizeOfSnapshot takes the result of snapshotter.cost.
func sizeOfSnapshot(cost int64) snapshotSize {
	switch {
	case cost < 1<<20:
		return smallSnapshot
	case cost < 32<<20:
		return mediumSnapshot
	}
	return largeSnapshot
}

// snapshotSlots has a node's slot for each size. It is safe for concurrent use.
type snapshotSlots [snapshotSizes]atomic.Bool

// take claims a slot, and reports whether it was free.
func (s *snapshotSlots) take(size snapshotSize) bool { return s[size].CompareAndSwap(false, true) }

func (s *snapshotSlots) isFree(size snapshotSize) bool { return !s[size].Load() }

func (s *snapshotSlots) free(size snapshotSize) {
	if !s[size].Swap(false) {
		panic("bug: raftstore: snapshot slot freed twice")
	}
}
