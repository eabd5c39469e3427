//go:build full

package cluster_test

import (
	"errors"
	"os"
	"slices"
	"testing"
	"time"

	"weida/broker"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/endpoint/peer"
	"weida/broker/tests/internal/rig"
	"weida/fuzz/testbed/virtual"
)

// All ports change, and the first attempts fail because the others are not up yet. Only n1's node file has the new
// ports of the others, so n1 must keep trying them beside the stored ones, whichever side dials.
func TestAllPortsChange(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 3)
		r.AwaitStatus(0, "the first start", func(s status.ClusterStatus) bool {
			return s.Healthy && len(s.Nodes) == 3 &&
				!slices.ContainsFunc(s.Nodes, func(m status.Member) bool { return m.Status.Disk == "" })
		})
		r.AwaitNewestVersion()
		moved := slices.Clone(r.Configs[0].Seeds)
		for i := range r.Nodes {
			r.Stop(i)
			moved[i].Address = r.FreeAddr()
		}
		for i := range r.Configs {
			c := &r.Configs[i]
			c.Seeds = slices.Clone(c.Seeds)
			c.Listen, c.Seeds[i].Address = moved[i].Address, moved[i].Address
		}
		r.Configs[0].Seeds = moved
		r.Start(0)
		time.Sleep(time.Second) // the others stay down while n1 makes its first attempts
		r.Start(1, 2)
		r.AwaitStatus(2, "the new addresses", func(s status.ClusterStatus) bool {
			return s.Healthy && !slices.ContainsFunc(moved, func(seed control.Seed) bool {
				return !slices.ContainsFunc(s.Nodes, func(m status.Member) bool { return m.Spec.Address == seed.Address })
			})
		})
	})
}

// A data directory that was restored to before the node's last start reaches the same incarnation, and a higher one
// with each failed start. No node accepts it, and it counts towards no evidence.
func TestDirectoryPutBackIsNotTheNode(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 3)
		r.Registered(0)
		registered := func() control.NodeStatus { return recordOf(r, 0, 2).Status }
		first := registered()
		if first.Nonce == "" {
			t.Fatalf("no nonce is registered: %+v", first)
		}
		r.Stop(2)
		copied := r.Dir + "/copy"
		rig.CopyDir(t, r.Configs[2].Dir, copied)
		r.Start(2)
		r.Until("the second incarnation is registered",
			func() bool { return registered().Incarnation == first.Incarnation+1 })
		second := registered()
		r.Stop(2)
		r.Check(os.RemoveAll(r.Configs[2].Dir))
		rig.CopyDir(t, copied, r.Configs[2].Dir)
		said := new(rig.LogCapture)
		said.Attach(&r.Configs[2])
		for starts := range 3 {
			r.Start(2)
			displaced(r, r.Nodes[2], false)
			if now := registered(); now.Incarnation != second.Incarnation || now.Nonce != second.Nonce {
				t.Errorf("start %d of the copy is registered: %+v", starts+1, now)
			}
			r.Stop(2)
		}
		if lines := said.With(`msg="link up`); len(lines) > 0 {
			t.Errorf("the copy was linked: %s", lines)
		}
	})
}

// A second process on a copy of a running node's directory is refused, although its incarnation is higher. The running
// node is not affected.
func TestTwinProcessIsNotTheNode(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 3)
		for i := range r.Nodes {
			r.Registered(i)
		}
		// A peer probes the running node over its link. The disks can be registered before two followers are linked.
		r.Until("all links are up", func() bool { return !slices.ContainsFunc(r.Nodes, rig.HasLinkDown) })
		for i := range r.Nodes {
			c := r.Configs[i]
			c.Dir += "-twin"
			c.Listen = virtual.AnyPort(t)
			rig.CopyDir(t, r.Configs[i].Dir, c.Dir)
			twin, err := broker.Open(c)
			r.Check(err)
			displaced(r, twin, true)
			if err := twin.Close(); err != nil {
				t.Error(err)
			}
		}
		for i, n := range r.Nodes {
			if err := n.DisplacedBy(); err != nil {
				t.Errorf("node %d gave way to a copy: %v", i+1, err)
			}
		}
		r.MakeQueue("after", control.QueueSpec{Replicas: 3, Durability: control.Flushed})
	})
}

// displaced waits until a process says that it is not the node.
func displaced(r *rig.Cluster, n *broker.Node, twin bool) {
	r.T.Helper()
	select {
	case <-n.Displaced():
	case <-r.Ctx.Done():
		r.T.Fatal("a process on a copy of a data directory does not find out")
	}
	var e *peer.DisplacedError
	if !errors.As(n.DisplacedBy(), &e) || twin && !e.Twin {
		r.T.Errorf("it says %v", n.DisplacedBy())
	}
}

// A node whose data directory was emptied keeps its key and number, but has forgotten its votes and acknowledgements.
// With a member that was down, it could form a majority that lacks confirmed messages. So that member must not accept
// it as the old node, even after its own restart.
func TestEmptiedNodeIsNotTheMember(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 3)
		r.MakeQueue("before", control.QueueSpec{Replicas: 1, Durability: control.Flushed})
		r.Registered(1)
		r.Stop(1)
		r.MakeQueue("confirmed", control.QueueSpec{Replicas: 1, Durability: control.Flushed})
		r.Stop(0, 2)
		r.Check(os.RemoveAll(r.Configs[2].Dir))
		said := new(rig.LogCapture)
		said.Attach(&r.Configs[1])
		r.Start(1, 2)
		r.Until("the link is refused", func() bool {
			refused := said.With(`msg="link refused`, "the node's disk is not the member's")
			if len(said.With(`msg="link up`)) > 0 {
				t.Fatal("the node that knows nothing was taken for the member it was")
			}
			return len(refused) > 0
		})
	})
}

// A node that was removed says so and serves nothing, while it runs and when it starts again.
func TestRemovedNodeSaysSo(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 3)
		r.Join("n4")
		r.Until("n4 is a member", func() bool { n := recordOf(r, 3, 3); return n.Metadata.UID != 0 && n.Counts() })
		r.Change(control.Mutation{Verb: control.NodeRemove, Kind: control.KindNode, Name: "n4"})
		for range 2 {
			select {
			case <-r.Nodes[3].Displaced():
			case <-r.Ctx.Done():
				t.Fatal("a node that was removed does not find out")
			}
			var e *broker.RemovedError
			if err := r.Nodes[3].DisplacedBy(); !errors.As(err, &e) || e.Number != r.Configs[3].Number {
				t.Errorf("it says %v", err)
			}
			r.Restart(3)
		}
		for i := range 3 {
			if err := r.Nodes[i].DisplacedBy(); err != nil {
				t.Errorf("node %d: %v", i+1, err)
			}
		}
	})
}
