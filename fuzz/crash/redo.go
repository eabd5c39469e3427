package main

import (
	"fmt"
	"math"
	"strings"

	"weida/fuzz/testbed"
	"weida/internal/lists"
)

// redoNodes returns the nodes that have the setting redo.
//
// The run fails if one of them never uses its redo file. The report counts the starts that replayed records.
func (r *run) redoNodes() []*node { return r.nodes[len(r.nodes)-r.o.redo:] }

// configureRedo is testbed.Options.Configure.
func (r *run) configureRedo(x *testbed.Node, file testbed.NodeFile) {
	for _, s := range r.redoNodes() {
		if x.Name == fmt.Sprint("n", s.index+1) {
			file["redo"] = true
		}
	}
}

// watchRedo notes the nodes that have used their redo file. The process lane calls it.
func (r *run) watchRedo() {
	for _, s := range r.redoNodes() {
		s.usedRedo = s.usedRedo || testbed.UsesRedo(s.Dir)
	}
}

// checkRedo fails a run in which a node with the setting has not used it. It returns how many starts found records.
func (r *run) checkRedo() (replays int) {
	for _, s := range r.redoNodes() {
		if !s.usedRedo {
			r.wrong("%s has never used its redo file; the run needs more queues or more time", s.Name)
		}
	}
	return lists.Sum(r.redoNodes(), func(s *node) int {
		return strings.Count(s.Output(math.MaxInt32), testbed.RedoReplayed)
	})
}
