//go:build system

package cluster

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"time"

	"weida/broker/control"
	"weida/broker/wire"
	"weida/fuzz/testbed/tier"
)

// A queue goes from three replicas to one and back under continuous load. No message is lost, duplicated or refused.
func TestFactorFallsAndRisesInUse(t *testing.T) {
	tier.System(t)
	r := newRig(t, 3)
	l := r.create("q")
	finish := r.inUse(wire.Stored(wire.Flushed), 200, time.Millisecond, l)
	r.awaitTraffic(l)
	for range count(1, 10) {
		for _, factor := range []int{1, 3} {
			r.apply("q", control.QueueSpec{Replicas: factor})
			t.Logf("factor %d: %+v", factor, l.tally())
			r.awaitTraffic(l)
		}
	}
	finish()
}

// A queue is deleted and recreated while one of its replicas is down. When that node returns, it serves nothing of the
// old queue and deletes its files.
func TestNameIsTakenAgainWhileANodeIsDown(t *testing.T) {
	tier.System(t)
	t.Parallel()
	r := newRig(t, 3)
	old := r.create("q")
	(&producer{r: r, l: old, id: "old", want: wire.Replicated(3, wire.Flushed), size: 100, most: 100}).run(r.ctx)
	old.check(r.peek(r.client(), old))
	down := r.others(r.leader("q"))[0]
	r.kill(down)
	r.drop("q")
	l := r.create("q")
	if l.uid == old.uid {
		t.Fatalf("the new queue has the old uid %d", l.uid)
	}
	p := &producer{r: r, l: l, id: "new", want: wire.Stored(wire.Flushed), size: 100, most: 50}
	p.run(r.ctx)
	r.start(down)
	p.run(r.ctx)
	r.healthy(hang)
	r.within(hang, down.Name+" has nothing of the old queue", func() error {
		for _, x := range r.nodes {
			if _, err := os.Stat(filepath.Join(x.Dir, "groups", fmt.Sprint(old.uid))); !errors.Is(err, fs.ErrNotExist) {
				return errors.Join(fmt.Errorf("%s has its group %d", x.Name, old.uid), err)
			}
		}
		return nil
	})
	r.finish(l)
	r.checkStoredCount(l)
}

// Every node is killed at once, in the middle of publishes, and started again: what was confirmed is there.
func TestAllAreKilledAtOnce(t *testing.T) {
	tier.System(t)
	t.Parallel()
	r := newRig(t, 3)
	names := []string{"a", "b", "c", "d"}
	r.applyAll(control.QueueSpec{Replicas: 3}, names...)
	var recorders []*recorder
	var work []func(context.Context)
	for _, name := range names {
		l := r.record(name)
		recorders = append(recorders, l)
		for i := range 2 {
			p := &producer{r: r, l: l, id: fmt.Sprintf("p%d", i), want: wire.Replicated(2, wire.Flushed), size: 300}
			p.every = 2 * time.Millisecond
			work = append(work, p.run)
		}
	}
	stop := r.background(work...)
	for round := range count(2, 10) {
		r.awaitConfirmed(51, recorders...)
		r.kill(r.nodes...)
		if round == 0 { // what the disks have now is all that there is
			for _, l := range recorders {
				r.checkDisks(l)
			}
		}
		r.start(r.nodes...)
	}
	stop()
	for _, l := range recorders {
		r.finish(l)
	}
}
