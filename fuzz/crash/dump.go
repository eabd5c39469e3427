package main

import (
	"os"
	"path/filepath"
	"slices"

	"weida/workload/checker"
)

// dumpDisks records and returns the contents of all disks. The nodes must be down since taken. A disk with flipped
// bits may be unreadable.
func (r *run) dumpDisks(at checker.DumpAt, taken checker.Time) []checker.Event {
	scratch := filepath.Join(r.dir, "scratch")
	if err := os.MkdirAll(scratch, 0o700); err != nil {
		r.trouble("dump the disks: %v", err)
		return nil
	}
	// The dumps are collected first, so that the events of different disks do not interleave.
	lists := make([][]checker.Event, len(r.nodes))
	_ = concurrently(r.nodes, func(s *node) error { // each error is recorded where it occurs
		err := checker.DumpDisk(s.Dir, checker.DiskOptions{Node: s.Name, At: at, Taken: taken, Scratch: scratch},
			func(e checker.Event) { lists[s.index] = append(lists[s.index], e) })
		if err != nil && !s.isFlipped() {
			r.wrong("%s: its disk cannot be read: %v", s.Name, err)
		}
		return nil
	})
	all := slices.Concat(lists...)
	for _, e := range all {
		r.history.Note(e)
	}
	return all
}

// dumpAfter dumps the disks after a kill or a power cut of all nodes. It does so once per kind, because it is slow.
func (r *run) dumpAfter(f fault, taken checker.Time) {
	at := checker.AtKill
	if f.Kind == powerOff {
		at = checker.AtPowerCut
	}
	if len(f.Nodes) < r.o.nodes || f.Kind != kill && f.Kind != powerOff || r.looked[at] {
		return
	}
	r.looked[at] = true
	r.dumpDisks(at, taken)
}
