package main

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"weida/fuzz/internal/mutant"
)

// breakable maps each value of --break to the switches that disable its safety rule. Only the binary of
// mutant.Build has these switches.
//
// A run with --break passes at its first violation, and fails if it finds none. The simulator detects each of these.
// This command detects only some:
//
//   - flush-before-ack: A replica acknowledges, and an owner confirms, before the flush. With --faults kill,powercut
//     --fs ext4, settled messages return and offsets are reused (Q7, Q3). The power cut tests detect it too.
//   - body-before-entry: A replica accepts an entry before it has the bodies that the entry names. With --faults
//     kill,pause,partition, queues stop because no replica can follow the leader.
//   - digest: A body from a peer is accepted without a check of its digest. No fault here sends a wrong body.
//   - directory-flush: The manifest names a new segment whose directory entry is not flushed. No run here notices that,
//     because ext4 and xfs persist a new file's name when the file is flushed. The crash tests of wal detect it,
//     because their simulated disk promises only what POSIX does.
//   - incarnation: Acknowledgements from before a node's restart still count as evidence. A run rarely notices that,
//     because a confirmation has to fall between a power cut and that node's first response.
var breakable = map[string]string{
	"flush-before-ack":  "wal.advanceEarly raftstore.answersWait",
	"body-before-entry": "raftstore.gate",
	"digest":            "raftstore.bodyProof",
	"directory-flush":   "wal.createDirFlush",
	"incarnation":       "raftstore.incarnation",
}

// patches are the further values of --break. Only a run with --jobs notices those of groups and levers.
var patches = map[string]mutant.Patch{
	"group-order": { // a message that returns goes to the end of its group
		Package: "weida/broker/queue", File: "groups_admit.go", Old: "s.enterLine(offset, attempts)",
		New: "s.groups.owner.take(offset); s.groups.edit(hash).admitted--; s.block(s.groups.edit(hash), offset)",
	},
	"group-cap": {
		Package: "weida/broker/queue", File: "groups_admit.go", Old: "g.admitted < g.concurrency",
		New: "g.admitted < g.concurrency+g.concurrency/2",
	},
	"lever-pause": {
		Package: "weida/broker/queue", File: "assign.go", Old: "&& !s.pause.active() && s.ready() > 0",
		New: "&& s.ready() > 0",
	},
	"lever-move": { // a move removes its messages, and stores none
		Package: "weida/broker/admin", File: "routes_levers_messages.go",
		Old: "if r.To != 0 {", New: "if false {",
	},
	"history-body": mutant.OtherBody,
	"history-gap":  mutant.SilentGap,
	"history-cut":  mutant.EarlyCut,
}

// breakables lists the values of --break.
func breakables() string {
	return strings.Join(append(slices.Sorted(maps.Keys(breakable)), slices.Sorted(maps.Keys(patches))...), ", ")
}

// breakRule disables a safety rule in all nodes that start afterwards. It does nothing for "" or a patch.
func breakRule(name string) error {
	if _, patched := patches[name]; patched || name == "" {
		return nil
	}
	if switches, ok := breakable[name]; ok {
		return os.Setenv(mutant.Variable, switches)
	}
	return fmt.Errorf("unknown rule %q; --break takes %s", name, breakables())
}

// brokenVerdict says whether the run detected the disabled rule.
func (res *result) brokenVerdict() string {
	if !res.failed() {
		return fmt.Sprintf("NOT NOTICED: rule %s was disabled, but no violation was found in %v\n", res.o.broken,
			res.o.duration.Round(time.Second))
	}
	return fmt.Sprintf("NOTICED: disabling rule %s caused a violation after %v\n", res.o.broken,
		res.noticed.Round(time.Second))
}
