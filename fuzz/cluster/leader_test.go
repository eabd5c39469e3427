//go:build system

package cluster

import (
	"testing"

	"weida/broker/control"
	"weida/broker/wire"
	"weida/fuzz/testbed/tier"
)

// The leader is killed in the middle of publishes: every message ends as ok, and is there once and in order, on as
// many disks as its evidence says.
func TestLeaderIsKilledWhilePublishing(t *testing.T) {
	tier.System(t)
	r := newRig(t, 3)
	r.apply("q", control.QueueSpec{Replicas: 3})
	l, n := r.record("q"), count(3_000, 50_000)
	p := &producer{r: r, l: l, id: "p", want: wire.Replicated(2, wire.Flushed), size: 256, most: n}
	stop := r.background(p.run)
	r.await(l, "a third is answered", func(c tally) bool { return c.answered > n/3 })
	x := r.leader("q")
	r.kill(x)
	t.Logf("%s led and is dead; %+v", x.Name, l.tally())
	r.await(l, "two thirds are answered", func(c tally) bool { return c.answered > 2*n/3 })
	r.start(x)
	r.await(l, "all are answered", func(c tally) bool { return c.answered == n })
	stop()
	l.check(r.peek(r.client(), l))
	r.stop(r.nodes...)
	r.checkDisks(l)
	r.start(r.nodes...)
	r.finish(l)
}
