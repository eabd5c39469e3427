package broker_test

import (
	"slices"
	"testing"
	"time"

	"weida/broker/admin"
	"weida/broker/control"
)

// All ports change, and the first attempts fail because the others are not up yet. Only n1's node file has the new
// ports of the others, so n1 must keep trying them beside the stored ones, whichever side dials.
func TestAllPortsChange(t *testing.T) {
	t.Parallel()
	r := newCluster(t, 3)
	r.awaitStatus(0, "the first start", func(s admin.ClusterStatus) bool {
		return s.Healthy && len(s.Nodes) == 3 &&
			!slices.ContainsFunc(s.Nodes, func(m admin.Member) bool { return m.Status.Disk == "" })
	})
	r.awaitVersion2()
	moved := slices.Clone(r.configs[0].Seeds)
	for i := range r.nodes {
		r.stop(i)
		moved[i].Address = freeAddr(t)
	}
	for i := range r.configs {
		c := &r.configs[i]
		c.Seeds = slices.Clone(c.Seeds)
		c.Listen, c.Seeds[i].Address = moved[i].Address, moved[i].Address
	}
	r.configs[0].Seeds = moved
	r.start(0)
	time.Sleep(time.Second) // the others stay down while n1 makes its first attempts
	r.start(1)
	r.start(2)
	r.awaitStatus(2, "the new addresses", func(s admin.ClusterStatus) bool {
		return s.Healthy && !slices.ContainsFunc(moved, func(seed control.Seed) bool {
			return !slices.ContainsFunc(s.Nodes, func(m admin.Member) bool { return m.Spec.Address == seed.Address })
		})
	})
}
