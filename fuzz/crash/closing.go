package main

import (
	"bytes"
	"context"
	"math/rand/v2"
	"os"
	"slices"
	"time"

	"weida/broker/cluster/dormant"
	"weida/broker/control"
	"weida/fuzz/testbed"
	"weida/workload/checker/load"
)

// This file has the queues that are used only now and then, so that their replicas close and open under the faults.
// Each gets a producer or a consumer for half a second, every few seconds. One has delayed messages, whose delays are
// long enough to close it. One is written if the run has written queues. Each pool has such a queue too.

const (
	closeIdleKey = "closeIdleAfter"
	// visitPauseMax lets about half of the visits find their queue closed. That takes some 6 s.
	visitPauseMax = 10 * time.Second
	// longDelay lets a queue close before its deadline.
	longDelay = 2*dormant.OpensAhead + 15*time.Second
)

// findFeatures notes whether the program closes replicas, and has pools. A node refuses a file with an unknown key.
func (r *run) findFeatures() error {
	program, err := os.ReadFile(r.o.bin)
	r.closing = bytes.Contains(program, []byte(closeIdleKey))
	r.pools = bytes.Contains(program, []byte(control.PoolRecordPrefix))
	return err
}

func (r *run) configureClosing(file testbed.NodeFile) {
	if r.closing {
		file[closeIdleKey] = dormant.CrowdedCloseAfter.String()
	}
}

func (r *run) rareSlots() []*slot {
	if !r.closing {
		return nil
	}
	most := min(3, r.o.nodes)
	list := []*slot{
		{name: "rare", most: most, rare: true},
		{name: "rare-delayed", most: most, rare: true, delays: true},
		{name: "rare-wide", most: r.o.nodes, rare: true, written: r.o.withWritten()},
	}
	if !r.pools {
		return list
	}
	return append(list,
		(&slot{name: "rare-pooled", rare: true, delays: true}).inPool(r.o),
		(&slot{name: "rare-pooled-written", rare: true, written: r.o.withWritten()}).inPool(r.o),
		(&slot{name: "rare-pooled-moved", rare: true, plan: moved}).inPool(r.o))
}

// visitRareSlots starts their clients. Every delay ends before ctx does, or within a second of that.
func (r *run) visitRareSlots(ctx context.Context, clients *load.Generator) {
	end, _ := ctx.Deadline()
	delay := func(rng *rand.Rand) time.Duration {
		if time.Until(end) > longDelay+5*time.Second && rng.IntN(4) == 0 {
			return longDelay
		}
		return time.Duration(rng.IntN(2)*rng.IntN(1000)) * time.Millisecond
	}
	for _, s := range r.slots {
		switch {
		case s.delays:
			clients.Visit(&s.Slot, load.Visits{PauseMax: visitPauseMax, Delay: delay})
		case s.rare:
			clients.Visit(&s.Slot, load.Visits{PauseMax: visitPauseMax})
		}
	}
}

// dormancy counts the changes of replicas that watchDormant has seen.
type dormancy struct {
	closed  int
	nodeOut int // of closed: while a node was not usable
	opened  int
}

// watchDormant asks each node for its replicas every second, until ctx ends. That opens none.
func (r *run) watchDormant(ctx context.Context) {
	type replica struct{ node, group uint64 }
	wasDormant := make(map[replica]bool)
	for r.closing && testbed.Sleep(ctx, time.Second) {
		for _, s := range r.nodes {
			if !s.usable() {
				continue
			}
			asking, cancel := context.WithTimeout(ctx, time.Second)
			facts, err := s.API.LocalGroups(asking)
			cancel()
			if err != nil {
				continue // a fault has hit it meanwhile
			}
			nodeOut := slices.ContainsFunc(r.nodes, func(s *node) bool { return !s.usable() })
			for _, g := range facts.Groups {
				id := replica{facts.Node, g.ID}
				r.dormancy.count(wasDormant[id], g.Dormant, nodeOut)
				wasDormant[id] = g.Dormant
			}
		}
	}
}

func (d *dormancy) count(was, is, nodeOut bool) {
	switch {
	case was && !is:
		d.opened++
	case is && !was:
		d.closed++
		if nodeOut {
			d.nodeOut++
		}
	}
}
