//go:build system

package cluster

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"weida/broker/control"
	"weida/broker/wire"
	"weida/fuzz/powercut"
	"weida/fuzz/testbed"
	"weida/fuzz/testbed/tier"
)

// diskFault is a fault of the disk of a queue's leader, in a cluster of three.
type diskFault struct {
	name string
	// begin makes it.
	begin func(d *powercut.Disk)
	// ends says that the node has to end by itself.
	ends bool
}

var diskFaults = []diskFault{
	{name: "one queue's blocks fail", begin: func(d *powercut.Disk) {
		d.FailWrites(powercut.Fault{Pattern: []byte("queue a producer")})
	}},
	{name: "one write fails", begin: func(d *powercut.Disk) {
		d.FailWrites(powercut.Fault{Pattern: []byte("producer"), Count: 1})
	}},
	{name: "one flush of the device fails", begin: func(d *powercut.Disk) {
		d.FailFlush(1)
	}},
	{name: "it stalls", begin: func(d *powercut.Disk) {
		d.Stall()
	}},
	{name: "it turns read-only", ends: true, begin: func(d *powercut.Disk) {
		d.FailWrites(powercut.Fault{})
	}},
}

// The disk of a leader fails in several ways. The other nodes serve all queues, and the node recovers when its disk
// does, by itself or after a restart. No confirmed message is lost, even after a power cut of all nodes.
func TestPowerTroubles(t *testing.T) {
	tier.Long(t, tier.PowerCuts)
	// Beside other tests, the disks of these twelve nodes are so slow that the clusters never become healthy.
	onEachFS(t, func(t *testing.T, fs string, _ *rand.Rand) {
		// Each diskFault mostly waits, so two clusters share them.
		var clusters sync.WaitGroup
		for i, list := range [][]diskFault{diskFaults[:2], diskFaults[2:]} {
			clusters.Go(func() {
				t.Run(fmt.Sprint("cluster", i+1), func(t *testing.T) { runDiskFaults(t, fs, list) })
			})
		}
		clusters.Wait()
	})
}

// runDiskFaults injects faults into one cluster, one after the other.
func runDiskFaults(t *testing.T, fs string, list []diskFault) {
	rng := seeded(t)
	// The producers go on during a recovery, which may take until hang. A full disk would be a second fault.
	disks := newDisks(t, 3, powercut.Options{FS: fs, Size: 1 << 30}, rng)
	r := newRigOn(t, testbed.Options{Bin: weida}, disks)
	for _, x := range list {
		t.Run(x.name, func(t *testing.T) {
			outer := r.t
			r.t = t
			defer func() { r.t = outer }()
			r.runDiskFault(rng, x)
		})
		if t.Failed() {
			return
		}
	}
}

// runDiskFault injects one fault and waits for the recovery.
func (r *rig) runDiskFault(rng *rand.Rand, t diskFault) {
	r.t.Helper()
	names := [4]string{"a", "b", "c", "d"}
	c := newCuts(r, rng, control.QueueSpec{Replicas: 3}, wire.Replicated(2, wire.Flushed), names)
	r.awaitConfirmed(20, c.queues...)
	x := r.leader("a")
	t.begin(x.disk)
	began := time.Now()
	r.awaitConfirmed(100, c.queues...)
	r.t.Logf("%s led; all queues are confirmed to %v after it began", x.Name, time.Since(began).Round(time.Millisecond))
	if t.ends {
		r.awaitExit(x)
	}
	r.heal(x, t)
	r.within(hang, "every group is healthy", func() error {
		if !x.Alive() { // its file system may have ended with the fault, and it with its file system
			r.remount(x)
			r.start(x)
		}
		return r.unhealthy()
	})
	r.t.Logf("all is well %v after it began", time.Since(began).Round(time.Millisecond))
	c.once()
	c.end()
	r.drop(names[:]...)
}

// heal ends a disk's fault.
func (r *rig) heal(x *node, t diskFault) {
	r.t.Helper()
	x.disk.Heal()
	x.disk.Slow(diskLatency)
	if t.ends {
		r.refusesReadOnly(x)
	}
}

// refusesReadOnly checks that a node refuses to start on a read-only file system and says why.
func (r *rig) refusesReadOnly(x *node) {
	r.t.Helper()
	r.must(x.disk.RemountReadOnly())
	err := x.Start()
	var ended *testbed.EndedError
	if !errors.As(err, &ended) {
		r.t.Fatalf("a start on a read-only file system: %v", err)
	}
	if said := x.Output(1000); !strings.Contains(said, "read-only") {
		r.t.Errorf("a node on a read-only file system said: %s", said)
	}
}
