//go:build full

package cluster_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"weida/broker"
	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
	"weida/raftstore"
)

// previous is the cluster version of the previous release.
const previous = control.MinClusterVersion

// A node without seeds has its version when Open returns. Only a hold keeps it lower, and only before the raise.
func TestVersionOfSingleNode(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		for _, founded := range []inprocess.Option{inprocess.Seedless, rig.FoundedAt(2), rig.FoundedAt(10)} {
			r := inprocess.New(t, 1, inprocess.Seedless, founded)
			for i, start := range []struct{ hold, want uint32 }{
				{previous, previous}, {previous, previous}, {0, rig.Newest}, {previous, rig.Newest},
			} {
				r.Configs[0].HoldVersion = start.hold
				r.Start(0)
				if got := r.Nodes[0].Registry().ClusterVersion; got != start.want {
					t.Errorf("start %d: version %d, want %d", i+1, got, start.want)
				}
				r.Stop(0)
			}
		}
	})
}

// A new cluster reaches the newest version. A node keeps it across a restart without a leader, even with a damaged
// file.
func TestVersionOfNewCluster(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 3)
		r.AwaitNewestVersion()
		r.StopAll()
		r.Check(os.WriteFile(filepath.Join(r.Configs[1].Dir, "cluster-version"), []byte("damaged"), 0o600))
		for i := range 2 {
			r.Start(i)
			if got := rig.ClusterVersionOf(r.Nodes[i]); got != rig.Newest {
				t.Errorf("n%d is at version %d after a restart", i+1, got)
			}
			r.Stop(i)
		}
		rig.SupportVersion(&r.Configs[1], previous)
		n, err := broker.Open(r.Configs[1])
		if err == nil {
			t.Fatal("an older build opened the directory", n.Close())
		}
		if !strings.Contains(err.Error(), fmt.Sprint("is at cluster version ", rig.Newest)) {
			t.Error(err)
		}
	})
}

// An old or stopped member holds the version back. After the raise an old build cannot join, and a new one can.
func TestVersionRisesWithTheLastMember(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 3, rig.AtVersion(previous))
		r.Registered(0)
		for i := range 2 {
			rig.SupportVersion(&r.Configs[i], rig.Newest)
			r.Restart(i)
		}
		heldBack := func(why string) {
			t.Helper()
			r.AwaitStatus(0, why, func(s status.ClusterStatus) bool {
				return slices.Equal(s.ClusterVersion.HeldBackBy, []status.VersionHold{{Node: "n3", Why: why}})
			})
		}
		heldBack(fmt.Sprint("supports only version ", previous))
		r.Stop(2)
		heldBack("does not answer")
		c := r.Config("n4", r.FreeAddr())
		r.MakeQueue("q", control.QueueSpec{Replicas: 1}) // the control group has a leader of the newest version that commits
		if got := r.Nodes[0].Registry().ClusterVersion; got != previous {
			t.Fatalf("version %d with a member of the previous release", got)
		}
		rig.SupportVersion(&r.Configs[2], rig.Newest)
		r.Start(2)
		r.AwaitNewestVersion()

		res := r.Change(control.Mutation{
			Verb: control.NodeAdd, Kind: control.KindNode, Name: "n4",
			Node: &control.NodeSpec{Fingerprint: c.Identity.Fingerprint().String()},
		})
		ctx, cancel := context.WithCancel(r.Ctx)
		defer cancel()
		c.Seeds, c.Number, c.Wait = r.Configs[0].Seeds, raftstore.NodeID(res.Node.Number()), ctx
		for i := range r.Nodes {
			r.AwaitStatus(i, "n4", func(s status.ClusterStatus) bool { return len(s.Nodes) == 4 && s.Nodes[3].Live != nil })
		}
		old := c
		rig.SupportVersion(&old, previous)
		refused := make(chan bool, 1)
		go func() {
			n, err := broker.Open(old)
			if err == nil {
				t.Error("a node of the previous release joined", n.Close())
			}
			refused <- true
		}()
		r.AwaitStatus(0, "the refusal", func(s status.ClusterStatus) bool {
			want := fmt.Sprint("supports cluster version ", previous, ", and the cluster requires version ", rig.Newest)
			return strings.Contains(s.Nodes[3].Live.Why, want)
		})
		cancel()
		<-refused
		c.Wait = r.Ctx
		r.Configs, r.Nodes = append(r.Configs, c), append(r.Nodes, nil)
		r.Start(3)
		r.AwaitNewestVersion()
	})
}

// A new cluster has its version before it has members, although a seed has not started.
func TestNewClusterIsFoundedAtTheNewestVersion(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := inprocess.New(t, 3)
		r.Start(0)
		r.Start(1)
		r.Until("the cluster has members", func() bool { return len(r.Nodes[1].Registry().Nodes) == 3 })
		if got := r.Nodes[1].Registry().ClusterVersion; got != rig.Newest {
			t.Errorf("the cluster is founded at version %d", got)
		}
	})
}

// One node's hold is enough, also while that node is down. The version rises when the hold is taken away.
func TestHoldOfOneNode(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 3, rig.Holding)
		r.Registered(0)
		wantHeld := func(when string) {
			t.Helper()
			r.MakeQueue(when, rig.On("n1"))
			time.Sleep(10 * time.Second)
			if got := r.Nodes[0].Registry().ClusterVersion; got != previous {
				t.Fatalf("%s: version %d", when, got)
			}
		}
		wantHeld("founded")
		for i := range 2 {
			r.Configs[i].HoldVersion = 0
			r.Restart(i)
		}
		leadControl(r, 0)
		wantHeld("one")
		r.AwaitStatus(0, "the hold", func(s status.ClusterStatus) bool {
			list := s.ClusterVersion.HeldBackBy
			return len(list) == 1 && list[0].Node == "n3" && list[0].Why == fmt.Sprint(broker.HoldVariable, "=", previous)
		})
		r.Stop(2)
		wantHeld("down")
		r.Configs[2].HoldVersion = 0
		r.Start(2)
		r.AwaitNewestVersion()

		// A hold after the raise changes nothing, and the node serves.
		rig.Holding(&r.Configs[2])
		r.Restart(2)
		r.MakeQueue("late", rig.On("n3"))
		r.Store(r.Client(2), "late", client.Message{})
		r.AwaitStatus(0, "the late hold", func(s status.ClusterStatus) bool {
			return slices.Equal(s.ClusterVersion.LateHolds, []string{"n3"}) && len(s.ClusterVersion.HeldBackBy) == 0
		})
	})
}

// The removal of the only node with the hold would raise the version, also while that node is down.
func TestHolderThatIsDownIsNotRemoved(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 5, rig.Holding, inprocess.AdminPort)
		r.Registered(0)
		for i := range 4 {
			r.Configs[i].HoldVersion = 0
			r.Restart(i)
		}
		leadControl(r, 0)
		remove := func(name string) error {
			_, err := r.Admin(0).ChangeNode(r.Ctx, control.NodeRemove, name, adminclient.ChangeOptions{DryRun: true})
			return err
		}
		time.Sleep(10 * time.Second)
		r.Stop(3, 4)
		time.Sleep(10 * time.Second)
		if err := remove("n5"); !adminclient.HasCode(err, wire.Unsafe) {
			t.Errorf("the removal of the holder ends with %v", err)
		}
		r.Check(remove("n4"))

		r.Start(3)
		r.Restart(0)
		time.Sleep(10 * time.Second)
		if err := remove("n5"); !adminclient.HasCode(err, wire.Unsafe) || !strings.Contains(err.Error(), "held") {
			t.Errorf("after a restart of the answering node, the removal of the holder ends with %v", err)
		}
		rig.Holding(&r.Configs[1])
		r.Restart(1)
		time.Sleep(10 * time.Second)
		r.Check(remove("n5"))
	})
}

// A node remembers across its restart that a hold has ended.
func TestFormerHolderThatIsDownIsRemoved(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 5, rig.Holding, inprocess.AdminPort)
		r.Registered(0)
		time.Sleep(10 * time.Second)
		r.Stop(4) // the version cannot rise without it
		for i := range 4 {
			r.Configs[i].HoldVersion = 0
			r.Restart(i)
		}
		time.Sleep(10 * time.Second)
		r.Stop(0, 3)
		r.Start(0)
		time.Sleep(10 * time.Second)
		_, err := r.Admin(0).ChangeNode(r.Ctx, control.NodeRemove, "n4", adminclient.ChangeOptions{DryRun: true})
		r.Check(err)
	})
}
