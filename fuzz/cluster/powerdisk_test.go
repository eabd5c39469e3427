//go:build system

package cluster

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"testing"
	"time"

	"weida/broker/control"
	"weida/broker/wire"
	"weida/fuzz/testbed/tier"
	"weida/workload/checker"
)

// awaitDiskState waits until the cluster reports a node's disk in a state.
func (r *rig) awaitDiskState(x *node, state string) {
	r.t.Helper()
	r.within(hang, "the disk of "+x.Name+" is told as "+state, func() error {
		s, err := r.status()
		if err != nil {
			return err
		}
		for _, n := range s.Nodes {
			if n.Metadata.Name != x.Name || n.Live == nil || n.Live.Disk == nil {
				continue
			}
			if n.Live.Disk.State == state {
				return nil
			}
			err = fmt.Errorf("it is %+v", *n.Live.Disk)
		}
		return err
	})
}

// moved waits until another node leads the queue or, with back, until x leads it again.
func (r *rig) moved(queue string, x *node, back bool) {
	r.t.Helper()
	r.within(hang, fmt.Sprintf("%s is led by %s: %v", queue, x.Name, back), func() error {
		if y := r.leader(queue); (y == x) != back {
			return fmt.Errorf("%s leads it", y.Name)
		}
		return nil
	})
}

// The leader's disk fills up. Leadership moves and every publish is confirmed. When space is freed, the replica catches
// up and leads again, and all three disks hold the same messages.
func TestPowerFullLeader(t *testing.T) {
	tier.Long(t, tier.PowerCuts)
	eachFS(t, func(t *testing.T, fs string, rng *rand.Rand) {
		r := poweredRig(t, 3, fs, rng)
		l := r.create("q")
		p := &producer{r: r, l: l, id: "p", want: wire.Replicated(2, wire.Flushed), size: 2_000, every: time.Millisecond}
		stop := r.background(p.run)
		r.awaitConfirmed(101, l)
		x := r.leader("q")
		r.must(x.disk.Fill(0))
		r.moved("q", x, false)
		r.awaitDiskState(x, "full")
		r.awaitConfirmed(1_001, l)
		if y := r.leader("q"); y == x {
			t.Errorf("%s leads again with a full disk", x.Name)
		}
		r.put("another", control.QueueSpec{Replicas: 1})
		r.must(x.disk.Free())
		r.awaitDiskState(x, "ok")
		r.moved("q", x, true)
		r.awaitConfirmed(101, l)
		stop()
		l.check(r.peek(r.client(), l))
		r.healthy(hang)
		r.stop(r.nodes...)
		r.checkDisks(l)
		r.checkSameOffsets(l.uid)
	})
}

// checkSameOffsets fails the test unless the disks of all stopped nodes hold the same messages of a group.
func (r *rig) checkSameOffsets(group uint64) {
	r.t.Helper()
	var first map[uint64]bool
	for i, d := range r.read(checker.AtStop) {
		k := d.offsets(group)
		if i == 0 {
			first = k
		}
		if !maps.Equal(first, k) {
			r.t.Errorf("%s holds %d messages, %s %d, or others", r.nodes[i].Name, len(k), r.nodes[0].Name, len(first))
		}
	}
}

// The leader's disk becomes slow, but never stalls for a whole election timeout. The leader transfers leadership and
// publishing continues.
func TestPowerSlowLeader(t *testing.T) {
	tier.Long(t, tier.PowerCuts)
	eachFS(t, func(t *testing.T, fs string, rng *rand.Rand) {
		r := poweredRig(t, 3, fs, rng)
		l := r.create("q")
		p := &producer{r: r, l: l, id: "p", want: wire.Replicated(2, wire.Flushed), size: 200, every: time.Millisecond}
		stop := r.background(p.run)
		x := r.leader("q")
		x.disk.Slow(400 * time.Millisecond)
		r.moved("q", x, false)
		r.awaitDiskState(x, "slow")
		r.awaitConfirmed(201, l)
		if y := r.leader("q"); y == x {
			t.Errorf("%s leads again with a slow disk", x.Name)
		}
		x.disk.Slow(diskLatency)
		stop()
		l.check(r.peek(r.client(), l))
	})
}
