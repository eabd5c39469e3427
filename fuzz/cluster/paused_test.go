//go:build system

package cluster

import (
	"context"
	"fmt"
	"testing"

	"weida/broker/api/status"
	"weida/broker/wire"
	"weida/fuzz/testbed/tier"
	"weida/workload/checker"
)

// Two nodes are paused while the third loses power and restarts. Then one is paused while another loses power. This
// repeats, whichever node leads. Every confirmed message must be on as many disks as its evidence says, and the
// replicas must agree on every entry (nats-server 7567).
func TestPausedAndCut(t *testing.T) {
	tier.System(t, tier.PowerCuts)
	powered(t)
	rng := seeded(t)
	r := poweredRig(t, 3, "ext4", rng)
	l := r.create("q")
	var work []func(context.Context)
	for _, id := range []string{"p1", "p2"} {
		p := &producer{r: r, l: l, id: id, want: wire.Replicated(2, wire.Flushed), size: 64, window: 1, anyOutcome: true}
		work = append(work, p.run)
	}
	stop := r.background(work...)
	r.awaitConfirmed(20, l)
	for round := range soakCount(2, 40) {
		order := rng.Perm(3)
		a, b, x := r.nodes[order[0]], r.nodes[order[1]], r.nodes[order[2]]
		paused := []*node{a}
		if round%2 == 0 { // nothing is committed while the third loses its power
			paused = append(paused, b)
		}
		for _, p := range paused {
			r.must(p.Freeze())
		}
		done := l.Fault(checker.PowerCut, fmt.Sprint(len(paused), " are paused"), x.Name)
		r.cut(rng, anyKeep(rng), x)
		done()
		if len(paused) == 2 {
			r.must(b.Thaw())
		}
		r.start(x)
		r.awaitConfirmed(20, l) // by the one that lost its power and one that did not
		r.must(a.Thaw())
		r.awaitConfirmed(20, l)
	}
	stop()
	r.within(hang, "all replicas hold everything", func() error {
		g, err := r.group(status.QueueGroup("q"))
		if err == nil && (g.InStep != 3 || g.BehindEntries != 0) {
			err = fmt.Errorf("%d are in sync, one is %d entries behind", g.InStep, g.BehindEntries)
		}
		return err
	})
	l.Note(r.peek(r.client(), l))
	r.stop(r.nodes...)
	r.checkDisks(l)
	var report *checker.Report
	l.WithChecker(func(c *checker.Checker) { report = c.Finish() })
	t.Log("\n" + report.Table())
	l.report()
	if report.Rules[checker.Held].Judged == 0 || report.Rules[checker.Agreement].Judged == 0 {
		t.Error("nothing was compared")
	}
}
