//go:build system

package interop

import (
	"fmt"
	"strings"
	"testing"

	"weida/fuzz/testbed/tier"
)

// startRabbitCluster starts RabbitMQ nodes that last until the test ends.
func startRabbitCluster(t *testing.T, size int) []*rabbitServer {
	t.Helper()
	nodes, end, err := startRabbitMQ(t.Context(), size)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := end(); err != nil {
			t.Error(err)
		}
	})
	return nodes
}

// It is not parallel, because three Erlang machines leave little for other tests.
func TestRabbitMQClusterEvidence(t *testing.T) {
	tier.Long(t)
	nodes := startRabbitCluster(t, 3)
	r := newRig(t, 1)
	type claim struct{ evidence, loss string }
	const flushed, written = "duplicates", "duplicates,power-cut"
	cases := []struct {
		queueType, arguments, basis string
		overstated, found           claim
		rabbitCase
	}{
		{
			queueType: "quorum", basis: "quorum queue with 3 members",
			overstated: claim{"replicated:3:flushed", flushed}, found: claim{"replicated:2:flushed", flushed},
		},
		{
			queueType: "stream", basis: "stream with 3 members",
			overstated: claim{"replicated:2:flushed", flushed}, found: claim{"replicated:2", written},
		},
		{
			queueType: "quorum", arguments: `,"x-quorum-initial-group-size":1`, basis: "quorum queue with 1 member",
			overstated: claim{"replicated:2:flushed", flushed}, found: claim{"stored:flushed", flushed},
		},
	}
	for i := range cases {
		c := &cases[i]
		c.rabbitCase = r.newRabbitCase(nodes[0], c.queueType, sink)
		c.declare(`{"x-queue-type":"` + c.queueType + `"` + c.arguments + `}`)
		c.feed(numbered(0, 20))
		c.spec.Evidence, c.spec.Loss = c.overstated.evidence, c.overstated.loss
		c.apply()
	}
	shows := func(c rabbitCase, reason, evidence, basis string) {
		t.Helper()
		r.within(c.name+" shows "+evidence, func() error {
			s, err := c.state()
			a := s.Activity
			if err == nil && (a.Reason != reason || a.Evidence != evidence || !strings.Contains(a.Basis, basis)) {
				err = fmt.Errorf("%+v", a)
			}
			return err
		})
	}
	for _, c := range cases {
		shows(c.rabbitCase, string(evidenceOverstated), c.found.evidence, c.basis)
		c.stopsWith(fmt.Sprintf("write evidence: %q and loss: %q", c.found.evidence, c.found.loss))
		c.hasMovedExactly(0)
		c.spec.Evidence, c.spec.Loss = c.found.evidence, c.found.loss
		c.apply()
		r.within("the messages have moved", c.hasMoved(20))
	}

	// A member that is down still counts, and the other two are the majority. A new connection asks again.
	r.must(nodes[2].Kill())
	for _, c := range cases {
		c.spec.Policy["window"] = "100"
		c.apply()
		c.feed(numbered(20, 40))
	}
	for _, c := range cases {
		c.arrived(40)
		shows(c.rabbitCase, "", c.found.evidence, c.basis)
	}
}
