//go:build full

package cluster_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"weida/broker"
	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/relay"
	"weida/fuzz/testbed/tier"
	"weida/fuzz/testbed/virtual"
)

// replicasOn counts each node's replicas in the first running node's registry.
func replicasOn(r *rig.Cluster) (counts []int) {
	counts = make([]int, len(r.Configs))
	for _, q := range r.Any().Registry().Queues {
		for _, p := range q.Status.Placement {
			counts[slices.IndexFunc(r.Configs, func(c broker.Config) bool {
				return c.Identity.Fingerprint().String() == p.Node
			})]++
		}
	}
	return counts
}

func hasNotice(s status.ClusterStatus, object, reason string) bool {
	return slices.ContainsFunc(s.Notices, func(n status.Notice) bool { return n.Object == object && n.Reason == reason })
}

// A cluster grows, is rebalanced, loses a node and repairs itself, while a producer gets only confirms.
func TestGrowAndLoseANode(t *testing.T) {
	tier.Volume(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 3, inprocess.AdminPort)
		r.AwaitNewestVersion()
		for i := range 5 {
			r.MakeQueue(fmt.Sprint("q", i), control.QueueSpec{Replicas: 3})
		}
		r.Join("n4")
		r.Join("n5")
		r.AwaitStatus(0, "five members", func(s status.ClusterStatus) bool {
			return s.Healthy && s.Placement.RepairAfter == "15m0s" &&
				!slices.ContainsFunc(s.Nodes, func(m status.Member) bool { return !m.Status.Voter })
		})
		c, a := r.Client(), r.Admin(0)
		stop := r.KeepPublishing(r.Producer(c, "q0", rig.ReplicatedAs("p")), 0, func(client.Result) {})
		for _, want := range []int{6, 0} {
			plan, err := a.Rebalance(r.Ctx, false)
			r.Check(err)
			r.Check(a.AwaitRebalance(r.Ctx))
			if got := replicasOn(r); len(plan.Moves) != want || !slices.Equal(got, []int{3, 3, 3, 3, 3}) {
				t.Fatalf("the plan %s has led to %v", plan.JSON, got)
			}
		}

		if _, err := a.SetRepairAfter(r.Ctx, "1s"); err == nil || !strings.Contains(err.Error(), "at least 10s") {
			t.Errorf("a repair after a second: %v", err)
		}
		_, err := a.SetRepairAfter(r.Ctx, "off")
		r.Check(err)
		r.Stop(4)
		r.AwaitStatus(0, "the hint", func(s status.ClusterStatus) bool {
			return hasNotice(s, "node/n5", status.ReasonRepair)
		})
		_, err = a.SetRepairAfter(r.Ctx, "10s")
		r.Check(err)
		r.Until("the replicas have left n5", func() bool { return replicasOn(r)[4] == 0 })
		r.Start(4)
		r.AwaitStatus(0, "health", func(s status.ClusterStatus) bool { return s.Healthy && s.Nodes[4].Live.Replicas == 0 })
		r.ConsumeNumbered(c, "q0", stop())
	})
}

func TestUpgradedClusterHasZonesAndNoRepair(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 3, inprocess.AdminPort, func(c *broker.Config) { c.Zone = "z" + c.Name }, rig.FoundedAt(7))
		r.MakeQueue("a", control.QueueSpec{Replicas: 3})
		lacksZone := func(m status.Member) bool { return m.Status.Zone == "" }
		r.AwaitStatus(0, "the zones", func(s status.ClusterStatus) bool {
			return s.Placement.RepairAfter == "off" && len(s.Nodes) == 3 && !slices.ContainsFunc(s.Nodes, lacksZone)
		})
	})
}

func TestAnyZoneCanStop(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 6, inprocess.AdminPort, func(c *broker.Config) { c.Zone = fmt.Sprint("z", (c.Name[1]-'1')/2) })
		r.AwaitStatus(0, "the zones", func(s status.ClusterStatus) bool {
			return len(s.Nodes) == 6 && !slices.ContainsFunc(s.Nodes, func(m status.Member) bool { return m.Status.Zone == "" })
		})
		r.MakeQueue("a", control.QueueSpec{Replicas: 3})
		r.MakeQueue("b", control.QueueSpec{Replicas: 3})
		for zone := range 3 {
			other := (2*zone + 2) % 6
			r.Until("the zone can stop", func() bool {
				v, err := r.Admin(other).Check(r.Ctx, status.CheckCanStopZone, fmt.Sprint("z", zone))
				return err == nil && v.OK
			})
			r.Stop(2*zone, 2*zone+1)
			r.MakeQueue(fmt.Sprint("new", zone), control.QueueSpec{Replicas: 3})
			c := r.Client(other)
			for _, queue := range []string{"a", "b"} {
				r.PublishNumbered(r.Producer(c, queue, rig.ReplicatedAs(fmt.Sprint("p", zone))), 0, 1)
			}
			r.Start(2*zone, 2*zone+1)
		}
		r.MakeQueue("pinned", rig.On("n1", "n2", "n3"))
		r.AwaitStatus(0, "the notice", func(s status.ClusterStatus) bool {
			return len(s.Notices) == 1 && hasNotice(s, "queue/pinned", status.ReasonOneZone)
		})
		if v, err := r.Admin(0).Check(r.Ctx, status.CheckCanStopZone, "z0"); err != nil || v.OK {
			t.Errorf("a zone with a majority can stop: %+v, %v", v, err)
		}
	})
}

// A node that loses a fifth of its packets gives up its leadership, and gets it back after a quiet time.
func TestLeadershipLeavesALossyNode(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		network := inprocess.Relay(inprocess.New(t, 3, inprocess.AdminPort))
		r := &rig.Cluster{Cluster: network.Cluster}
		r.StartAll()
		r.AwaitNewestVersion()
		r.LedBy("q", 0)
		stop := r.KeepPublishing(r.Producer(r.Dial(network.OptionsFrom(1)), "q", rig.ReplicatedAs("p")), 0,
			func(client.Result) {})
		network.Network.Set(relay.Faults{Cut: func(from, to int) bool { return (from == 0 || to == 0) && rand.IntN(5) == 0 }})
		r.AwaitLive("q", "another leader", func(l status.Live) bool { return l.Leader != "n1" })
		r.AwaitStatus(1, "the notice", func(s status.ClusterStatus) bool {
			return !s.Healthy && len(s.Notices) == 1 && hasNotice(s, "node/n1", status.ReasonSlow)
		})
		network.Network.Set(relay.Faults{})
		if metrics := r.Metrics(0); !strings.Contains(metrics, `weida_node_slow{sign="packet_loss"} 1`) {
			t.Errorf("the metrics are\n%s", metrics)
		}
		stop()
		time.Sleep(20 * time.Second)
		if l := r.Live("q"); l.Leader == "n1" {
			t.Error("the leadership is back before the quiet time has ended")
		}
		r.AwaitLive("q", "the first leader", func(l status.Live) bool { return l.Leader == "n1" })
	})
}

func TestOrderlyRestartLogsNoWarning(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		said := new(rig.LogCapture)
		r := rig.NewCluster(t, 3, said.Attach)
		r.MakeQueue("q", control.QueueSpec{Replicas: 3})
		for i := range r.Nodes {
			r.AwaitStatus(i, "health", func(s status.ClusterStatus) bool { return s.Healthy })
			r.Stop(i)
			time.Sleep(10 * time.Second)
			r.Start(i)
		}
		if len(said.Warnings()) > 0 || len(said.With("link down", "name=n1")) == 0 {
			t.Errorf("the log is\n%s", said)
		}
		r.Stop(2)
		r.Until("the warning", func() bool { return len(said.With("level=WARN", "name=n3", "for a minute")) == 2 })
	})
}

// While one of three nodes is drained, applications can still create replicated queues.
func TestNewQueueBesideADrainedNode(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 3, inprocess.AdminPort)
		r.AwaitNewestVersion()
		res, err := r.Nodes[0].Mutate(r.Ctx, control.Mutation{Verb: control.NodeDrain, Kind: control.KindNode, Name: "n3"})
		if err != nil || res.Err != nil {
			t.Fatal(err, res.Err)
		}
		r.MakeQueue("three", control.QueueSpec{Replicas: 3})
		r.MakeQueue("one", control.QueueSpec{Replicas: 1})
		r.AwaitStatus(0, "the drain waits", func(s status.ClusterStatus) bool {
			return hasNotice(s, "node/n3", control.ReasonBlocked) && s.Nodes[2].Live.Replicas == 1
		})
		if leader := r.Live("three").Leader; leader == "n3" {
			t.Error("the drained node leads")
		}
	})
}
