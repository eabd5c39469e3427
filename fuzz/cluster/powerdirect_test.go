//go:build system

package cluster

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"weida/broker/control"
	"weida/broker/wire"
	"weida/fuzz/testbed"
	"weida/fuzz/testbed/tier"
)

// directWrites returns the smallest count of direct writes among the nodes. A node that does not answer counts zero.
func (r *rig) directWrites() (least float64) {
	for i, x := range r.nodes {
		metrics, err := testbed.Metrics(r.ctx, x.API)
		if err != nil {
			return 0
		}
		n, found := metrics["weida_direct_writes_total"]
		if !found {
			r.t.Fatalf("%s reports no direct writes", x.Name)
		}
		if i == 0 || n < least {
			least = n
		}
	}
	return least
}

// All nodes lose power while so many queues are busy that the nodes write past the page cache.
func TestPowerOfBusyQueues(t *testing.T) {
	tier.System(t, tier.PowerCuts)
	// Beside other tests, the disks are so slow that the nodes make no direct writes.
	onEachFS(t, func(t *testing.T, fs string, rng *rand.Rand) {
		r := poweredRig(t, 3, fs, rng)
		r.setLatency(0) // a node makes no direct writes to a disk that is its limit
		var names []string
		for i := range 10 {
			names = append(names, fmt.Sprintf("q%d", i))
		}
		c := newCutsOf(r, rng, control.QueueSpec{Replicas: 3}, wire.Replicated(2, wire.Flushed), []int{100}, names)
		for range soakCount(1, 20) {
			r.await(c.queues[0], "every node writes directly", func(tally) bool { return r.directWrites() >= 100 })
			r.setLatency(diskLatency)
			short := c.cutAndCheck()
			r.setLatency(0)
			for _, why := range short {
				c.queues[0].fail("%s", why)
			}
			c.serve()
		}
		c.end()
	})
}
