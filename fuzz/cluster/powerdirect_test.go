package cluster

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"strconv"
	"testing"

	"weida/broker/control"
	"weida/broker/wire"
)

var directWritesMetric = regexp.MustCompile(`(?m)^weida_direct_writes_total (\S+)$`)

// directWrites returns the smallest count of direct writes among the nodes. A node that does not answer counts zero.
func (r *rig) directWrites() (least float64) {
	for i, x := range r.nodes {
		reply, err := r.ask(x, "GET", "/metrics", nil)
		if err != nil {
			return 0
		}
		found := directWritesMetric.FindSubmatch(reply.Body)
		if found == nil {
			r.t.Fatalf("%s reports no direct writes", x.Name)
		}
		n, err := strconv.ParseFloat(string(found[1]), 64)
		if err != nil {
			r.t.Fatal(err)
		}
		if i == 0 || n < least {
			least = n
		}
	}
	return least
}

// All nodes lose power while so many queues are busy that the nodes write past the page cache.
func TestPowerOfBusyQueues(t *testing.T) {
	eachFS(t, func(t *testing.T, fs string, rng *rand.Rand) {
		r := poweredRig(t, 3, fs, rng)
		var names []string
		for i := range 10 {
			names = append(names, fmt.Sprintf("q%d", i))
		}
		c := newCutsOf(r, rng, control.QueueSpec{Replicas: 3}, wire.Replicated(2, wire.Flushed), []int{100}, names)
		for range count(1, 20) {
			r.await(c.queues[0], "every node writes directly", func(tally) bool { return r.directWrites() >= 100 })
			c.once()
		}
		c.end()
	})
}
