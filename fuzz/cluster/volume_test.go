//go:build system

package cluster

import (
	"errors"
	"maps"
	"slices"
	"testing"
	"time"

	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/fuzz/powercut"
	"weida/fuzz/testbed"
	"weida/fuzz/testbed/tier"
)

// smallVolume is the requests a second of a small cloud volume.
const smallVolume = 500

// volumeRig returns three nodes with so many queues, whose disks are not limited yet.
func volumeRig(t *testing.T, queues int) (*rig, []string) {
	t.Helper()
	if err := powercut.Available(); err != nil {
		t.Skip(err)
	}
	r := newRigOn(t, testbed.Options{Bin: weida}, newDisks(t, 3, powercut.Options{FS: "ext4", Size: 4 << 30}, seeded(t)))
	r.setLatency(0)
	t.Cleanup(func() { r.limitVolumes(0) })
	names := queueNames(queues)
	r.applyMany(control.QueueSpec{Replicas: 3}, names)
	return r, names
}

func (r *rig) limitVolumes(requests float64) {
	for _, x := range r.nodes {
		x.disk.Limit(powercut.Limits{Requests: requests, Bytes: 125 << 20, Latency: 500 * time.Microsecond})
	}
}

// loadQueues is inUse with two messages a second on each queue.
func (r *rig) loadQueues(names []string) (queues []*recorder, finish func()) {
	r.shared = r.client()
	for _, name := range names {
		queues = append(queues, r.record(name))
	}
	return queues, r.inUse(wire.Replicated(2, wire.Flushed), 256, 500*time.Millisecond, queues...)
}

// With a thousand queues on small volumes, a start of all nodes and a node's return under load end healthy.
func TestStartsOnSmallVolumes(t *testing.T) {
	tier.Long(t, tier.Root)
	r, names := volumeRig(t, 1000)
	r.limitVolumes(smallVolume)
	healthyAfter := func(what string, list ...*node) {
		began := time.Now()
		r.start(list...)
		r.healthy(hang)
		t.Logf("the cluster is healthy %v after %s", time.Since(began).Round(time.Second), what)
	}
	r.kill(r.nodes...)
	healthyAfter("a start of all nodes", r.nodes...)
	queues, finish := r.loadQueues(names[:50])
	r.awaitConfirmed(4, queues...)
	r.kill(r.nodes[0])
	killed := time.Now()
	r.awaitConfirmed(20, queues...)
	served := time.Since(killed)
	r.within(hang, "every group has a leader", r.led)
	t.Logf("the busy queues have gone on %v after a kill, and all have leaders after %v", served.Round(time.Second),
		time.Since(killed).Round(time.Second))
	healthyAfter("the return of a node", r.nodes[0])
	finish()
}

// All volumes drop to a fraction of what the load needs for five minutes. The status says so, every message is
// confirmed and delivered once, and the cluster recovers by itself.
func TestVolumesDropUnderLoad(t *testing.T) {
	tier.Long(t, tier.Root)
	r, names := volumeRig(t, 100)
	r.limitVolumes(smallVolume)
	queues, finish := r.loadQueues(names)
	r.awaitConfirmed(10, queues...)
	terms := r.terms()
	r.limitVolumes(100)
	ends := time.Now().Add(5 * time.Minute)
	r.within(hang, "the status says that a disk is the limit", func() error {
		s, err := r.status()
		saturated := func(n status.Notice) bool { return n.Reason == status.ReasonDiskSaturated }
		if err == nil && !slices.ContainsFunc(s.Notices, saturated) {
			err = errors.New("it has no such notice")
		}
		return err
	})
	r.awaitConfirmed(10, queues...)
	time.Sleep(time.Until(ends))
	after := r.terms()
	maps.DeleteFunc(after, func(group string, term uint64) bool { return term == terms[group] })
	t.Logf("%d groups have had elections", len(after))
	r.limitVolumes(smallVolume)
	r.awaitConfirmed(10, queues...)
	r.healthy(hang)
	r.limitVolumes(0) // the audits take several flushes for each queue
	finish()
}
