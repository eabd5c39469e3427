//go:build full

package cluster_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"weida/broker"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/fsync"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/relay"
	"weida/fuzz/testbed/tier"
	"weida/fuzz/testbed/virtual"
)

// awaitRemedy waits until the cluster is not healthy because of a notice that has a text.
func awaitRemedy(r *rig.Cluster, node int, object, text string) {
	r.T.Helper()
	r.AwaitStatus(node, "the remedy "+text, func(s status.ClusterStatus) bool {
		return !s.Healthy && slices.ContainsFunc(s.Notices, func(n status.Notice) bool {
			return n.Object == object && n.Unhealthy && strings.Contains(n.Message, text)
		})
	})
}

func changeNode(r *rig.Cluster, verb control.Verb, name string) {
	r.T.Helper()
	r.Change(control.Mutation{Verb: verb, Kind: control.KindNode, Name: name})
}

func TestDamagedListsAreRewritten(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		said := new(rig.LogCapture)
		r := rig.NewCluster(t, 3, rig.Only("n2", said.Attach))
		r.AwaitNewestVersion()
		r.MakeQueue("before", control.QueueSpec{Replicas: 3})
		r.Placed("before", rig.AllMade)
		r.Stop(1)
		files := []string{"begun", "members", "diverged"}
		for _, name := range files {
			r.Check(os.WriteFile(filepath.Join(r.Configs[1].Dir, name), []byte("damaged"), 0o600))
		}
		for i := range 2 {
			r.Restart(1)
			r.MakeQueue(fmt.Sprint("after", i), control.QueueSpec{Replicas: 3})
			r.AwaitVoters(3)
		}
		if len(said.With("level=ERROR")) != len(files) || len(said.With("file damaged")) != len(files) {
			t.Errorf("the errors are %q", said.With("level=ERROR"))
		}
	})
}

// smallDisk reports a size of its own.
type smallDisk struct {
	fsync.FS
	bytes int64
}

func (d smallDisk) Space(string) (fsync.Space, error) {
	return fsync.Space{Free: d.bytes, Total: d.bytes}, nil
}

func TestDrainToASmallDiskIsReported(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 4, rig.Only("n4", func(c *broker.Config) { rig.OnFiles(c, smallDisk{fsync.OS(), 1 << 20}) }))
		r.AwaitNewestVersion()
		r.MakeQueue("q", rig.On("n1", "n2", "n3"))
		r.PublishOne(r.Client(), "q", "p", make([]byte, 2<<20))
		r.MakeQueue("q", control.QueueSpec{Replicas: 3})
		changeNode(r, control.NodeDrain, "n3")
		awaitRemedy(r, 0, "node/n3", "has room for it")
		awaitRemedy(r, 0, "node/n3", "`weida node undrain n3`")
		if got := replicasOn(r); got[3] != 0 {
			t.Errorf("the nodes have %v replicas", got)
		}
		r.Join("n5")
		r.AwaitStatus(0, "the end of the drain", func(s status.ClusterStatus) bool {
			return s.Healthy && slices.Equal(replicasOn(r), []int{1, 1, 0, 0, 1})
		})
	})
}

func TestJoiningNodeIsNamed(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 3, inprocess.AdminPort)
		r.AwaitNewestVersion()
		r.Change(control.Mutation{Verb: control.NodeAdd, Kind: control.KindNode, Name: "n4", Node: &control.NodeSpec{
			Fingerprint: r.Identity("n4").Fingerprint().String(), Address: r.FreeAddr(),
		}})
		awaitRemedy(r, 0, "node/n4", "`weida node remove n4`")
		plan, err := r.Admin(0).Rebalance(r.Ctx, false)
		r.Check(err)
		if !strings.Contains(string(plan.JSON), `"node":"n4"`) || !strings.Contains(string(plan.JSON), "joining") {
			t.Errorf("the plan is %s", plan.JSON)
		}
		r.Check(r.Admin(0).AwaitRebalance(r.Ctx))
		changeNode(r, control.NodeRemove, "n4")
		r.AwaitVoters(3)
	})
}

// Every node answers the control leader, but the queue's leader does not reach the new replica.
func TestMoveOverACutLinkIsReported(t *testing.T) {
	tier.Volume(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		network := inprocess.Relay(inprocess.New(t, 3, inprocess.AdminPort, rig.NoTunnels))
		r := &rig.Cluster{Cluster: network.Cluster}
		r.StartAll()
		r.AwaitNewestVersion()
		r.MakeQueue("q", rig.On("n2"))
		r.Until("n1 leads the control group", func() bool {
			res, err := r.Admin(0).TransferLeader(r.Ctx, "control", "n1", false)
			return err == nil && !res.Begun
		})
		network.Network.Set(relay.Faults{Cut: func(from, to int) bool { return min(from, to) == 1 && max(from, to) == 2 }})
		r.ApplyQueue("q", rig.On("n3"))
		awaitRemedy(r, 0, "queue/q", "its learner on n3 does not answer its leader on n2")
		network.Network.Set(relay.Faults{})
		r.AwaitStatus(0, "the end of the move", func(s status.ClusterStatus) bool {
			return s.Healthy && replicasOn(r)[1] == 0
		})
	})
}

// The transfer makes the leaderships uneven, and no other queue can even them out.
func TestTransferredLeadershipStays(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 3, inprocess.AdminPort)
		r.AwaitNewestVersion()
		r.MakeQueue("two", rig.On("n2"))
		r.MakeQueue("three", rig.On("n3"))
		r.MakeQueue("q", control.QueueSpec{Replicas: 3})
		r.AwaitVoters(3)
		_, err := r.Admin(0).TransferLeader(r.Ctx, "queue/q", "n2", false)
		r.Check(err)
		time.Sleep(20 * time.Second)
		if leader := r.Live("q").Leader; leader != "n2" {
			t.Errorf("%s leads", leader)
		}
		changeNode(r, control.NodeDrain, "n3")
		awaitRemedy(r, 0, "node/n3", "undrain")
		if _, err = r.Admin(0).TransferLeader(r.Ctx, "queue/q", "n3", true); err == nil ||
			!strings.Contains(err.Error(), "n3 is draining") {
			t.Errorf("a transfer to a draining node: %v", err)
		}
	})
}

// The later queues make the leaderships uneven, and only the first can even them out.
func TestLeaderThatLeadsAlreadyStays(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 3, inprocess.AdminPort)
		r.AwaitNewestVersion()
		r.AwaitVoters(3)
		r.MakeQueue("q", control.QueueSpec{Replicas: 3})
		r.Placed("q", rig.AllMade)
		var leader string
		r.Until("the leader is chosen", func() bool {
			leader = r.Live("q").Leader
			res, err := r.Admin(0).TransferLeader(r.Ctx, "queue/q", leader, false)
			return err == nil && !res.Begun
		})
		r.MakeQueue("one", rig.On(leader))
		r.MakeQueue("two", rig.On(leader))
		time.Sleep(5 * time.Second)
		if now := r.Live("q").Leader; now != leader {
			t.Errorf("%s leads in place of %s", now, leader)
		}
	})
}

// The links are slow, so the learner is gone before the entry that begins its promotion is committed.
func TestOtherLearnerOfTheControlGroupVotes(t *testing.T) {
	tier.Volume(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		network := inprocess.Relay(inprocess.New(t, 7, inprocess.AdminPort))
		r := &rig.Cluster{Cluster: network.Cluster}
		r.StartAll()
		r.AwaitNewestVersion()
		r.AwaitStatus(0, "health", func(s status.ClusterStatus) bool { return s.Healthy })
		s := r.StatusOf(0)
		index := func(number uint64) int {
			return slices.IndexFunc(r.Nodes, func(n *broker.Node) bool { return n.Local().Node == number })
		}
		leader := index(s.Groups[0].LeaderNode)
		drained := s.Nodes[slices.IndexFunc(s.Nodes, func(m status.Member) bool {
			return m.Status.Voter && m.Number() != s.Groups[0].LeaderNode
		})]
		var dying uint64 // the learner with the lowest number is promoted first
		for _, m := range s.Nodes {
			if !m.Status.Voter && (dying == 0 || m.Number() < dying) {
				dying = m.Number()
			}
		}
		slow := relay.Faults{Delay: 300 * time.Millisecond}
		network.Network.Set(slow)
		time.Sleep(3 * time.Second)
		slow.Cut = relay.Isolate(index(dying), false)
		network.Network.Set(slow)
		_, err := r.Nodes[leader].Mutate(r.Ctx, control.Mutation{
			Verb: control.NodeDrain, Kind: control.KindNode, Name: drained.Metadata.Name,
		})
		r.Check(err)
		r.Until("the other learner votes", func() bool {
			return !slices.ContainsFunc(r.Nodes[leader].Registry().Nodes, func(n control.Node) bool {
				return n.Status.Voter == (n.Number() == dying || n.Number() == drained.Number())
			})
		})
		network.Network.Set(relay.Faults{})
		r.AwaitStatus(leader, "the return of the learner", func(s status.ClusterStatus) bool { return s.Healthy })
	})
}
