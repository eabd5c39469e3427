//go:build system

package cluster

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/fuzz/testbed/tier"
	"weida/workload/checker"
)

// One node at a time loses power under load, a queue's leader and a follower in turn. The node recovers its written
// queues from the others. Nothing is lost and no queue reports a loss.
func TestPowerOfOneNodeWritten(t *testing.T) {
	tier.System(t, tier.PowerCuts)
	eachWrittenFS(t, 2, 100, func(w *writtenLoad, cuts int) {
		w.load(control.Written)
		for i := range cuts {
			x := w.leader(w.queues[w.rng.IntN(len(w.queues))].queue)
			if (i+i/2)%2 == 1 { // each role both with and without the watermark file
				x = w.others(x)[w.rng.IntN(2)]
			}
			w.busy()
			w.cycle(checker.PowerCut, x)
		}
		if res := w.verify(); res.lost > 0 || res.events > 0 || res.recoveries == 0 {
			w.t.Errorf("%+v, want recoveries without a loss or an event", res)
		}
	})
}

// All nodes get kill -9 at once under load. The page cache survives, so written queues lose nothing, need no recovery
// and report no loss.
func TestPowerKeptAllKilledWritten(t *testing.T) {
	tier.Long(t, tier.PowerCuts)
	eachWrittenFS(t, 2, 50, func(w *writtenLoad, kills int) {
		w.load(control.Written)
		for range kills {
			w.busy()
			w.cycle(checker.Kill, w.nodes...)
		}
		if res := w.verify(); res.lost > 0 || res.events > 0 || res.recoveries > 0 {
			w.t.Errorf("%+v, want no loss, event or recovery", res)
		}
	})
}

// All nodes lose power at once under load. Written queues lose confirmed messages, and an event covers each of them.
// The queues serve again without an operator, and the same producers and consumers go on (nats-server 7564).
func TestPowerOfAllNodesWritten(t *testing.T) {
	tier.System(t, tier.PowerCuts)
	eachWrittenFS(t, 2, 30, func(w *writtenLoad, blackouts int) {
		w.load(control.Written)
		// A blackout directly after a flush loses nothing, so a short run may need more.
		for w.faults < blackouts || w.lostSoFar() == 0 && w.faults < blackouts+10 {
			w.busy()
			w.cycle(checker.PowerCut, w.nodes...)
		}
		if res := w.verify(); res.lost == 0 || res.events == 0 {
			w.t.Errorf("%+v: without a loss and an event the test shows nothing", res)
		}
	})
}

// lostSoFar counts the confirmed messages whose offset has been used again.
func (w *writtenLoad) lostSoFar() (n int) {
	for _, l := range w.queues {
		n += l.tally().lost
	}
	return n
}

// The durability of loaded queues changes back and forth, and one node or all lose power during or after each change.
// What was confirmed as flushed survives, and an event covers every other loss.
func TestPowerWhileDurabilityChanges(t *testing.T) {
	tier.Long(t, tier.PowerCuts)
	eachWrittenFS(t, 2, 24, func(w *writtenLoad, changes int) {
		w.load(control.Flushed)
		// This producer's messages are refused while its queue is written.
		p := &producer{
			r: w.rig, l: w.queues[0], id: "flushed", want: wire.Replicated(2, wire.Flushed), size: 100,
			every: 10 * time.Millisecond, window: 32, anyOutcome: true, opens: wire.Stored(wire.Written),
		}
		stop := w.background(p.run)
		for i := range changes {
			w.busy()
			for _, l := range w.queues {
				w.setDurability(l, []control.Durability{control.Written, control.Flushed}[i%2])
				w.confirms(w.rng.IntN(10))
			}
			if w.rng.IntN(3) == 0 {
				w.cycle(checker.PowerCut, w.nodes[w.rng.IntN(3)])
			} else {
				w.cycle(checker.PowerCut, w.nodes...)
			}
		}
		stop()
		w.verify()
	})
}

// After a blackout one node never returns. A written queue waits for it and says so, because that node may hold
// confirmed messages. `quorum recover` continues without it, and keeps what was flushed.
func TestPowerNeverReturnsToOneNode(t *testing.T) {
	tier.Long(t, tier.PowerCuts)
	powered(t)
	w := newWrittenLoad(t, "ext4", seeded(t))
	w.create(control.Flushed, "q")
	l, c := w.queues[0], w.client()
	(&producer{r: w.rig, l: l, id: "flushed", want: wire.Replicated(2, wire.Flushed), size: 100, most: 20}).run(w.ctx)
	w.setDurability(l, control.Written)
	w.observed(l.queue)
	p := &producer{
		r: w.rig, l: l, id: "p", want: wire.Replicated(2, wire.Written), size: 100, every: 5 * time.Millisecond,
		anyOutcome: true,
	}
	ended := make(chan error)
	go func() { ended <- p.publish(w.ctx, c) }()
	w.confirms(50)

	gone := w.nodes[w.rng.IntN(3)]
	done := w.fault(checker.PowerCut, w.nodes...)
	w.fault(checker.DiskLost, gone)
	w.cutPower(w.nodes...)
	c.Close()
	t.Logf("the producer has ended: %v", <-ended)
	w.start(w.others(gone)...)
	w.within(hang, "the status names "+gone.Name+" and the command", func() error {
		g, err := w.group(status.QueueGroup(l.queue))
		if err == nil && (g.Leader != "" || !strings.Contains(g.Why, gone.Name) ||
			!strings.Contains(g.Remedy, "quorum recover")) {
			err = fmt.Errorf("%+v", g)
		}
		return err
	})
	w.within(hang, "quorum recover succeeds", func() error { return w.command("quorum", "recover", l.queue, "--yes") })
	l.Note(&checker.Lost{Queue: l.id(), From: w.stored(l.queue), To: math.MaxUint64}) // the operator has accepted that
	done()
	(&producer{r: w.rig, l: l, id: "after", want: wire.Stored(wire.Written), size: 100, most: 100}).run(w.ctx)
	w.finish(l)
}
