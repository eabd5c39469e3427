//go:build full

package cluster_test

import (
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"testing"

	"weida/broker"
	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/endpoint/peer"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/virtual"
	"weida/raftstore"
)

// enrol adds or replaces a member through node via, and sets config i to join with an empty directory.
func enrol(r *rig.Cluster, via, i int, verb control.Verb, address string) {
	r.T.Helper()
	name := fmt.Sprint("n", i+1)
	c := r.Config(name+"-"+string(verb), address)
	res, err := r.Nodes[via].Mutate(r.Ctx, control.Mutation{
		Verb: verb, Kind: control.KindNode, Name: name,
		Node: &control.NodeSpec{Fingerprint: c.Identity.Fingerprint().String(), Address: address},
	})
	if err != nil || res.Err != nil {
		r.T.Fatal(err, res.Err)
	}
	r.Until("the change is applied", func() bool {
		return r.Nodes[via].Registry().Version >= res.Node.Metadata.ResourceVersion
	})
	c.Name, c.Number, c.Wait = name, raftstore.NodeID(res.Node.Number()), r.Ctx
	c.Join = &control.Join{ClusterID: r.Nodes[via].JoinSettings().Cluster}
	for _, n := range r.Nodes[via].Registry().Nodes {
		c.Join.Members = append(c.Join.Members, control.JoinMember{
			Number: n.Number(), Name: n.Metadata.Name, Fingerprint: n.Spec.Fingerprint, Address: n.Spec.Address,
		})
	}
	if i == len(r.Configs) {
		r.Configs, r.Nodes = append(r.Configs, c), append(r.Nodes, nil)
	}
	r.Configs[i] = c
}

// recordOf returns what node via knows of the node of config i.
func recordOf(r *rig.Cluster, via, i int) (n control.Node) {
	for _, n := range r.Nodes[via].Registry().Nodes {
		if n.Metadata.Name == r.Configs[i].Name {
			return n
		}
	}
	return n
}

// leadControl makes node i lead the control group.
func leadControl(r *rig.Cluster, i int) {
	r.T.Helper()
	r.Until("the leadership has moved", func() bool {
		if slices.ContainsFunc(r.Nodes[i].Local().Groups, func(g status.Group) bool {
			return g.Queue == "" && g.Role == status.RoleLeader
		}) {
			return true
		}
		_ = r.Nodes[i].Transfer(r.Ctx, 1, r.Nodes[i].Local().Node, false) // repeated until it has worked
		return false
	})
}

// A cluster outlives all its seeds. Each replacement gets replicas with new ids, and the queue's pin still holds.
func TestEverySeedIsReplaced(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 3)
		r.MakeQueue("q", control.QueueSpec{Replicas: 3, Placement: control.PlacementSpec{Nodes: []string{"n1", "n2", "n3"}}})
		r.AwaitNewestVersion()
		made := func(rows []control.Replica) bool {
			return len(rows) == 3 && !slices.ContainsFunc(rows, func(p control.Replica) bool { return !p.Made || p.Learner })
		}
		first := r.Placed("q", made)
		for i := range 3 {
			via, next := (i+1)%3, (i+2)%3
			r.Stop(i)
			leadControl(r, via)
			enrol(r, via, i, control.NodeReplace, r.Configs[i].Listen)
			second := r.Nodes[via].Try(control.Mutation{
				Verb: control.NodeReplace, Kind: control.KindNode, Name: r.Configs[next].Name,
				Node: &control.NodeSpec{Fingerprint: r.Key.Fingerprint().String()},
			})
			if second.Err == nil || second.Err.Reason != control.Unsafe {
				t.Fatalf("two of three nodes may be replaced at once: %v", second.Err)
			}
			r.Start(i)
			key := r.Configs[i].Identity.Fingerprint().String()
			r.Placed("q", func(rows []control.Replica) bool {
				return made(rows) && slices.ContainsFunc(rows, func(p control.Replica) bool { return p.Node == key })
			})
			r.Until("it is a member", func() bool { return recordOf(r, via, i).Status.State == control.NodeMember })
		}
		for _, p := range r.Placed("q", made) {
			if slices.ContainsFunc(first, func(old control.Replica) bool { return old.Replica == p.Replica }) {
				t.Errorf("replica %d was inherited", p.Replica)
			}
		}
		r.Stop(0)
		r.Start(0) // its file names two nodes that are gone
		r.AwaitStatus(0, "the restart", func(s status.ClusterStatus) bool { return s.Healthy })
	})
}

// A node that was down while the control leader was added learns of it from another member.
func TestStaleNodeLearnsTheLeader(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 3)
		r.AwaitNewestVersion()
		r.Registered(1)
		r.Stop(0)
		leadControl(r, 1)
		enrol(r, 1, 3, control.NodeAdd, r.FreeAddr())
		r.Start(3)
		r.Until("n4 is a member", func() bool { return recordOf(r, 1, 3).Status.State == control.NodeMember })
		r.Change(control.Mutation{Verb: control.NodeDrain, Kind: control.KindNode, Name: "n1"})
		r.Until("n4 votes", func() bool { return recordOf(r, 1, 3).Status.Voter })
		leadControl(r, 3)
		r.Start(0)
		r.Until("n1 has the log", func() bool { return recordOf(r, 0, 3).Status.Voter })
	})
}

// The registry gets only addresses that can be dialled: at the bootstrap, a join, a restart and a move.
func TestRegisteredAddresses(t *testing.T) {
	t.Parallel()
	everywhere := func(address string) string { return strings.Replace(address, "127.0.0.1", "0.0.0.0", 1) }
	r := rig.NewCluster(t, 3, func(c *broker.Config) {
		if c.Name == "n3" {
			c.Seeds = slices.Clone(c.Seeds)
			c.Seeds[2].Address, c.Listen = everywhere(c.Listen), everywhere(c.Listen)
		}
	})
	registers := func(i int, want string) {
		t.Helper()
		r.Until("the node has registered "+want, func() bool {
			n := recordOf(r, i, i)
			if host, _, _ := net.SplitHostPort(n.Spec.Address); net.ParseIP(host).IsUnspecified() {
				t.Fatalf("%s has the address %s", n.Metadata.Name, n.Spec.Address)
			}
			return n.Status.Disk != "" && n.Spec.Address == want
		})
	}
	registers(2, r.Configs[0].Seeds[2].Address)

	address := r.FreeAddr()
	byName := strings.Replace(address, "127.0.0.1", "localhost", 1)
	res := r.Nodes[0].Try(control.Mutation{
		Verb: control.NodeAdd, Kind: control.KindNode, Name: "n4",
		Node: &control.NodeSpec{Fingerprint: r.Key.Fingerprint().String(), Address: everywhere(address)},
	})
	if res.Err == nil || res.Err.Field != "spec.address" {
		t.Errorf("adding a node at 0.0.0.0: %v", res.Err)
	}
	enrol(r, 0, 3, control.NodeAdd, byName)
	r.Configs[3].Listen = everywhere(address)
	for start := range uint64(2) {
		r.Start(3)
		r.Until("this start has registered", func() bool { return recordOf(r, 3, 3).Status.Incarnation > start })
		registers(3, byName)
		r.Stop(3)
	}
	moved := r.FreeAddr()
	r.Configs[3].Listen, r.Configs[3].Advertise = everywhere(moved), moved
	r.Start(3)
	registers(3, moved)
	r.Stop(3)
	r.Configs[3].Listen, r.Configs[3].Advertise = "127.0.0.1:0", ""
	r.Start(3)
	registers(3, r.Nodes[3].Addr().String())
}

// A key outside the data directory survives the disk. Two such nodes must not found the cluster again.
func TestEmptiedNodesLeave(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 3)
		r.Registered(0)
		for _, i := range []int{1, 2} {
			r.Stop(i)
			r.Check(os.RemoveAll(r.Configs[i].Dir))
		}
		r.Start(1, 2)
		for _, n := range r.Nodes[1:] {
			r.Until("the node has left", func() bool { return n.DisplacedBy() != nil })
			if e, ok := errors.AsType[*peer.DisplacedError](n.DisplacedBy()); !ok || !e.OtherDisk {
				t.Errorf("it says %v", n.DisplacedBy())
			}
		}
		if err := r.Nodes[0].DisplacedBy(); err != nil {
			t.Error(err)
		}
	})
}

// DNS may be away. A node then forwards to the address from which the leader is linked.
func TestForwardingToANameThatDoesNotResolve(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 3)
		r.Registered(0)
		address := r.FreeAddr()
		enrol(r, 0, 3, control.NodeAdd, address)
		_, port, _ := net.SplitHostPort(address)
		name := "no..name:" + port // the resolver refuses it without a request
		r.Configs[3].Advertise = name
		r.Start(3)
		r.Until("the node has registered its name", func() bool { return recordOf(r, 0, 3).Spec.Address == name })
		r.MakeQueue("q", control.QueueSpec{Placement: control.PlacementSpec{Nodes: []string{"n4"}}})

		o := r.ClientOptions(0)
		o.Single = true
		p := r.Producer(r.Dial(o), "q", client.ProducerOptions{Want: wire.Stored(wire.Flushed)})
		if result := r.Publish(p, client.Message{}); result.Outcome != client.OK {
			t.Errorf("the publish is %v: %v", result.Outcome, result.Err)
		}
	})
}
