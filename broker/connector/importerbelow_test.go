package connector_test

import (
	"fmt"
	"path/filepath"
	"slices"
	"testing"

	"weida/broker"
	"weida/broker/connector"
	"weida/broker/control"
	"weida/broker/endpoint"
)

// trio returns three nodes of one cluster, and their trust. The rigs share r's key and context.
func (r *rig) trio() (nodes []*rig, trust *endpoint.Trust) {
	ports, err := endpoint.FreePorts(3)
	if err != nil {
		r.t.Fatal(err)
	}
	var seeds []control.Seed
	keys := make(map[endpoint.Fingerprint]endpoint.Role)
	for i, port := range ports {
		name, addr := fmt.Sprint("m", i), fmt.Sprint("127.0.0.1:", port)
		own := r.identity(name)
		keys[own.Fingerprint()] = endpoint.RoleNode
		seeds = append(seeds, control.Seed{Name: name, Fingerprint: own.Fingerprint().String(), Address: addr})
		nodes = append(nodes, &rig{t: r.t, ctx: r.ctx, c: broker.Config{
			Dir: filepath.Join(r.keys, name), Listen: addr, Name: name, Identity: own, Trust: r.c.Trust,
		}})
	}
	for _, n := range nodes {
		n.c.Seeds = seeds
		n.start()
		r.t.Cleanup(n.stop)
	}
	return nodes, endpoint.NewTrust(keys)
}

func TestRemoteSourceAcknowledgesNothingBelowItsEvidence(t *testing.T) {
	t.Parallel()
	r, m := newRig(t), newMemory()
	r.stop()
	nodes, trust := r.trio()
	for nodes[0].n.ApplyQueue(r.ctx, "q", control.QueueSpec{Replicas: 3}) != nil && r.ctx.Err() == nil {
		connector.Pause(r.ctx, r.options(sinkSpec()).BackoffMax) // the control group may have no leader yet
	}
	if err := nodes[0].n.AwaitQueue(r.ctx, "q"); err != nil {
		t.Fatal(err)
	}
	nodes[2].stop()
	m.add("p", 1, "with a position")
	m.add("", 0, "without one")
	o := r.through(m, memorySpec("source", "duplicates"))
	o.Spec.Evidence, o.Client.Addrs, o.Client.Trust = "replicated:3:flushed", []string{nodes[0].c.Listen}, trust
	u := r.run(o)
	s := u.until("below", func(s connector.Status) bool { return s.Below > 0 && s.Reason == "NotReached" })
	if s.Messages > 0 || m.is(func() bool { return slices.Contains(m.settled, true) }) {
		t.Fatalf("a message counts as stored on two replicas: %+v", s)
	}
	nodes[2].start()
	s = u.untilTrue("settled", m.allSettled)
	u.stop()
	if s.Messages+s.Duplicates != 2 { // a new connection counts the first as a repeat
		t.Errorf("%+v", s)
	}
}
