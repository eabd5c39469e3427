package main

import (
	"fmt"
	"io"
	"slices"

	"weida/raftstore"
)

// faultKind is a fault as the statistics count it, with its rows in the fault matrix.
type faultKind struct {
	kind string
	rows []int
	how  string
}

// matrix lists the faults of docs/internals/testing.md that the simulator injects. That page repeats this table.
var matrix = []faultKind{
	{"kill -9", []int{1}, "`kill` ends the process. Everything that it wrote is kept."},
	{"death in a call", []int{1}, "`dieInCall` ends the process before, during or after a write to the disk."},
	{"power cut, nothing kept", []int{2}, "`cutPower` hits one node, and `blackout` hits all."},
	{"power cut, some kept", []int{3}, "A random subset of the unflushed sectors, sizes and names survives."},
	{"power cut, all kept", []int{3}, "Every write survives, but the boot id changes."},
	{"sector misplaced", []int{4}, "`memfs.KeepAstray` stores an unflushed sector in the wrong place, or twice."},
	{"file name lost", []int{5}, "The power fails before a directory is flushed."},
	{"failed flush", []int{6}, "`failFlush` fails one write-back or one flush. The unflushed data is lost."},
	{string(raftstore.GroupReadOnly), []int{6}, "A failed flush has hit a log."},
	{"full disk", []int{9}, "`fillDisk` leaves at most 128 KiB free for a while."},
	{string(raftstore.DiskFull), []int{9}, "A full disk has refused a message."},
	{"disk full, snapshot", []int{9, 29}, "A full disk has refused a local or a received snapshot."},
	{"slow disk", []int{17}, "`slowDisk` makes flushes take up to 3 s."},
	{"clock", []int{18}, "`clock` runs the ticks at half to twice their speed, or jumps up to 40 ticks."},
	{"pause", []int{19}, "`pause` stops a node for up to 6 s. The events that it missed then arrive."},
	{"partition", []int{20}, "`partition` splits the nodes into two random sets."},
	{"one-way cut", []int{21}, "`cutOneWay` cuts one direction between two nodes."},
	{"bridge", []int{22}, "`bridge` splits the nodes into two sets that one node still reaches."},
	{"bad network", []int{23}, "`lossy` loses, duplicates and delays up to 30% of the packets each."},
	{"leader isolated", []int{24}, "`isolateLeader` cuts a leader off from its peers, but not from its clients."},
	{"transfer cut", []int{29}, "`Stream` ends a transfer at a random byte."},
	{"transfer lost", []int{29}, "A node dies, or the connection ends, before the last byte."},
	{"membership", []int{30}, "`operate` moves a queue to one, three or five random nodes."},
	{"membership in a cut", []int{30}, "`operate` does so while a connection is cut."},
	{"body stalls", []int{39}, "`upload` gets a part of a large body and then nothing more."},
	{"wrong body", []int{47}, "`corruptBodies` changes a body and its digest, but not its commit record."},
}

// missing returns the kinds of the matrix that never happened.
func (s *stats) missing() (kinds []string) {
	for _, f := range matrix {
		if s.faults[f.kind]+s.hostEvents[raftstore.EventKind(f.kind)] == 0 {
			kinds = append(kinds, f.kind)
		}
	}
	return kinds
}

// enoughSeeds is the number of seeds, from 1 on, in which every kind of fault must happen.
const enoughSeeds = 30

// complete fails if a kind of fault never happened. It judges only runs that start at seed 1, which are repeatable.
func (s *stats) complete(out io.Writer, first uint64, seeds int) error {
	list := s.missing()
	if len(list) == 0 || first != 1 || seeds < enoughSeeds {
		return nil
	}
	fmt.Fprintf(out, "these faults never happened in %d seeds: %q\n", seeds, list)
	return fmt.Errorf("%d kinds of faults never happened", len(list))
}

// rows returns the rows of the fault matrix that the simulator covers.
func rows() (list []int) {
	for _, f := range matrix {
		list = append(list, f.rows...)
	}
	slices.Sort(list)
	return slices.Compact(list)
}
