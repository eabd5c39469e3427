package cluster_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"weida/broker"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/internal/admin/status"
	"weida/internal/testbed/inprocess"
	"weida/internal/testbed/virtual"
	"weida/raftstore"
)

// A node without seeds is at its newest version when Open returns, on a new directory and on an older one.
func TestVersionOfSingleNode(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		for _, limits := range [][]uint32{{3, 3}, {1, 1, 2, 2, 3}} {
			r := inprocess.New(t, 1, inprocess.Seedless, func(c *broker.Config) { c.Identity = nil })
			for i, limit := range limits {
				rig.SupportVersion(&r.Configs[0], limit)
				r.Start(0)
				if got := rig.ClusterVersionOf(r.Nodes[0]); got != limit {
					t.Errorf("start %d of %v: version %d", i+1, limits, got)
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
		rig.SupportVersion(&r.Configs[1], 1)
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
		r := rig.NewCluster(t, 3, rig.Only("n3", rig.AtVersion(1)))
		heldBack := func(why string) {
			t.Helper()
			r.AwaitStatus(0, why, func(s status.ClusterStatus) bool {
				return slices.Equal(s.ClusterVersion.HeldBackBy, []status.VersionHold{{Node: "n3", Why: why}})
			})
		}
		heldBack("supports only version 1")
		r.Stop(2)
		heldBack("does not answer")
		c := r.Config("n4", r.FreeAddr())
		r.MakeQueue("q", control.QueueSpec{Replicas: 1}) // the control group has a leader of the newest version that commits
		if got := r.Nodes[0].Registry().ClusterVersion; got != 1 {
			t.Fatalf("version %d with a member of version 1", got)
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
		rig.SupportVersion(&old, 1)
		refused := make(chan bool, 1)
		go func() {
			n, err := broker.Open(old)
			if err == nil {
				t.Error("a node of version 1 joined", n.Close())
			}
			refused <- true
		}()
		r.AwaitStatus(0, "the refusal", func(s status.ClusterStatus) bool {
			want := fmt.Sprint("supports cluster version 1, and the cluster requires version ", rig.Newest)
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

func TestNewClusterGetsTheVersionOfItsOldestMember(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := &rig.Cluster{Cluster: inprocess.New(t, 3, rig.Only("n3", rig.AtVersion(8)))}
		r.Start(0, 1)
		leadControl(r, 0)
		r.Start(2)
		r.Until("version 8", func() bool { return rig.ClusterVersionOf(r.Nodes[2]) == 8 })
		rig.SupportVersion(&r.Configs[2], rig.Newest)
		r.Restart(2)
		r.AwaitNewestVersion()
	})
}
