//go:build full

package storage_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"weida/broker"
	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/cluster/dormant"
	"weida/broker/control"
	"weida/broker/testhook"
	"weida/broker/tests/internal/rig"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

// idleCluster has the queues "q" and "other", with one message each. Its first node leads them.
type idleCluster struct{ *rig.Cluster }

func leavesIdleClosed(c *broker.Config) { testhook.Of(c).DormantFrom = 1 }

func newIdleCluster(t *testing.T, nodes int) idleCluster {
	options := []inprocess.Option{inprocess.AdminPort, leavesIdleClosed}
	if nodes == 1 {
		options = append(options, inprocess.Seedless)
	}
	return withIdleQueues(rig.NewCluster(t, nodes, options...))
}

func withIdleQueues(r *rig.Cluster) idleCluster {
	c := idleCluster{r}
	c.AwaitNewestVersion()
	for _, name := range []string{"q", "other"} {
		c.MakeQueue(name, c.spec())
		c.store(name, client.Message{Bytes: []byte("the first of " + name)})
	}
	return c
}

func (c idleCluster) spec() control.QueueSpec {
	return control.QueueSpec{Replicas: len(c.Nodes), Placement: control.PlacementSpec{PreferredLeader: "n1"}}
}

func (c idleCluster) store(queue string, m client.Message) {
	conn := c.Client()
	defer conn.Close()
	c.Store(conn, queue, m)
}

// stopAll stops the leader last, so that it hands nothing over.
func (c idleCluster) stopAll() {
	for i := range slices.Backward(c.Nodes) {
		c.Stop(i)
	}
}

// startAll starts the nodes at the same time.
func (c idleCluster) startAll() {
	var all sync.WaitGroup
	for i := range c.Nodes {
		all.Go(func() { c.Start(i) })
	}
	all.Wait()
}

// coldStart lets the queues become idle, and restarts all nodes.
func (c idleCluster) coldStart() {
	time.Sleep(15 * time.Second)
	c.stopAll()
	c.startAll()
	c.awaitHealthy()
}

func (c idleCluster) awaitHealthy() {
	c.T.Helper()
	c.AwaitStatus(len(c.Nodes)-1, "health", func(s status.ClusterStatus) bool { return s.Healthy })
}

// wantDormant checks that all running nodes have exactly these queues dormant, once all elections have ended.
func (c idleCluster) wantDormant(queues ...string) {
	c.T.Helper()
	time.Sleep(5 * time.Second)
	for i, n := range c.Nodes {
		if n == nil {
			continue
		}
		var got []string
		for _, g := range n.Local().Groups {
			if g.Dormant && rig.ReplicaOf(n, g.Queue) == nil {
				got = append(got, g.Queue)
			}
		}
		if !slices.Equal(got, queues) {
			c.T.Fatalf("node %d has the dormant queues %q, want %q", i+1, got, queues)
		}
	}
}

func TestIdleQueuesStayClosedUntilAClientComes(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := newIdleCluster(t, 3)
		quota := &control.QuotaSpec{Match: "q", Bytes: 1 << 20}
		c.Change(control.Mutation{Verb: control.Apply, Kind: control.KindQuota, Name: "all", Quota: quota})
		c.coldStart()
		c.coldStart()                // a summary outlasts a process in which its replica was never open
		time.Sleep(75 * time.Second) // the scrub has read the logs
		live, last := c.Reported(), 2
		if live == nil || live.Ready != 1 || live.Leader != "n1" || live.OldestAgeSeconds < 100 {
			t.Errorf("the admin API reports %+v", live)
		}
		if counts := rig.ViewOf(c.Nodes[last]).AllQueueCounts(c.Ctx); len(counts) != 2 {
			t.Errorf("the polled counts are %v", counts)
		}
		polled, err := rig.ViewOf(c.Nodes[last]).QueueCounts(c.Ctx, c.Queue("q").Metadata.UID)
		if err != nil || polled.Ready != 1 || !polled.Dormant {
			t.Errorf("the polled counts of one queue are %+v, %v", polled, err)
		}
		if used := c.Nodes[last].Registry().Quotas[0].Status.Used.Bytes; used == 0 {
			t.Error("the quota does not count the dormant queue")
		}
		if h := c.Nodes[last].Health(); len(h.Ready)+len(h.Queues) > 0 {
			t.Errorf("the node has the problems %+v", h)
		}
		if !strings.Contains(c.Metrics(0), `weida_queues_messages{state="ready"} 2`) {
			t.Error("the metrics lack the ready messages")
		}
		c.MakeQueue("q", c.spec())
		c.wantDormant("other", "q")

		conn := c.Client(last)
		c.PublishOne(conn, "q", "p", []byte("the second"))
		if got := strings.Join(c.Consume(conn, "q", 2), ", "); got != "the first of q, the second" {
			t.Errorf("the queue has %q", got)
		}
		c.wantDormant("other")
	})
}

func TestOnlyReplicaIsDormantOnlyWithoutMessages(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := newIdleCluster(t, 1)
		c.MakeQueue("empty", c.spec())
		c.coldStart()
		c.wantDormant("empty")
		c.store("empty", client.Message{})
		c.wantDormant()
	})
}

// A candidate repeats its pre-vote after at least 100 ms, and the other replicas open only because of the first.
func TestFirstRequestWaitsForNoTimer(t *testing.T) {
	t.Parallel()
	for node := range 2 {
		virtual.Test(t, func(t *testing.T) {
			c := newIdleCluster(t, 3)
			c.coldStart()
			c.wantDormant("other", "q")
			conn, began := c.Client(node), time.Now()
			c.PublishOne(conn, "q", "p", []byte("the second"))
			if took := time.Since(began); took >= 100*time.Millisecond {
				t.Errorf("through node %d, it has taken %v of virtual time", node+1, took)
			}
			began = time.Now()
			_, err := rig.ViewOf(c.Nodes[node]).ProducerIDs(c.Ctx, c.Queue("other").Metadata.UID)
			if took := time.Since(began); err != nil || took >= 100*time.Millisecond {
				t.Errorf("through node %d, a call to the leader gives %v after %v", node+1, err, took)
			}
		})
	}
}

func TestQueuesWithWorkAreOpenedAtTheStart(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := newIdleCluster(t, 3)
		c.MakeQueue("delayed", c.spec())
		c.MakeQueue("waiting", rig.DyingTo("other", c.spec()))
		c.MakeQueue("written", c.spec())
		c.store("delayed", client.Message{Delay: time.Minute})
		c.store("waiting", client.Message{TTL: time.Minute})
		time.Sleep(15 * time.Second)
		c.store("written", client.Message{}) // after its summary
		c.stopAll()
		c.startAll()
		c.awaitHealthy()
		c.wantDormant("other", "q")
		c.AwaitLive("written", "it has its message", func(l status.Live) bool { return l.Ready == 1 })
		c.AwaitLive("delayed", "its message is due", func(l status.Live) bool { return l.Ready == 1 })
		c.AwaitLive("other", "it has the dead letter", func(l status.Live) bool { return l.Ready == 2 })
	})
}

func TestOperatorsReachDormantQueues(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(idleCluster){
		"a new spec": func(c idleCluster) {
			spec := c.spec()
			spec.Delivery.TTL = control.Duration(time.Second)
			c.MakeQueue("q", spec)
			c.AwaitLive("q", "the policy applies", func(l status.Live) bool { return l.Expired == 1 })
		},
		"a deletion": func(c idleCluster) {
			dir := c.GroupDir(2, "q")
			c.Change(rig.Remove("q", 0))
			c.AwaitGone("q")
			c.Until("its files are gone", func() bool { _, err := os.Stat(dir); return os.IsNotExist(err) })
		},
		"a transfer": func(c idleCluster) {
			c.Check(rig.ViewOf(c.Nodes[0]).Transfer(c.Ctx, c.Queue("q").Metadata.UID, c.Nodes[1].Local().Node, true))
			c.AwaitLive("q", "n2 leads", func(l status.Live) bool { return l.Leader == "n2" })
		},
		"a redrive": func(c idleCluster) {
			c.MakeQueue("target", c.spec())
			res, err := c.Admin(2).Redrive(c.Ctx, "q", adminclient.RedriveOptions{To: "target"})
			if err != nil || c.Live("target").Ready != 1 {
				c.T.Errorf("the redrive gives %+v, %v", res, err)
			}
		},
	} {
		virtual.Run(t, name, func(t *testing.T) {
			c := newIdleCluster(t, 3)
			c.coldStart()
			c.wantDormant("other", "q")
			change(c)
			c.wantDormant("other")
		})
	}
}

func TestDormantQueuesOpenWhenTheClusterChanges(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*rig.Disks){
		"a node joins":   func(d *rig.Disks) { d.Join("n4") },
		"a disk is full": func(d *rig.Disks) { d.Full(1) },
	} {
		virtual.Run(t, name, func(t *testing.T) {
			d := rig.NewDisks(t, inprocess.AdminPort, leavesIdleClosed)
			c := withIdleQueues(d.Cluster)
			c.coldStart()
			c.wantDormant("other", "q")
			change(d)
			c.wantDormant()
		})
	}
}

// One node is down while the queue gets a message. Its own log and summary still agree.
func TestDormantReplicaThatIsBehindCatchesUp(t *testing.T) {
	t.Parallel()
	for behind := range 2 {
		virtual.Test(t, func(t *testing.T) {
			c := newIdleCluster(t, 3)
			time.Sleep(15 * time.Second)
			c.Stop(behind)
			c.store("q", client.Message{})
			c.coldStart()
			c.Until("the replica has caught up", func() bool {
				q := rig.ReplicaOf(c.Nodes[behind], "q")
				return q != nil && q.Counts().Ready == 2
			})
		})
	}
}

func TestDamageInADormantLogIsRepaired(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := newIdleCluster(t, 3)
		c.coldStart()
		c.wantDormant("other", "q")
		c.Flip(1, "the first of q")
		c.Until("the damage is counted", func() bool {
			counters := c.Nodes[1].Counters()
			return counters.Scrub.Found > 0 || len(counters.Damaged) > 0
		})
		c.Until("the node has the message again", func() bool {
			q := rig.ReplicaOf(c.Nodes[1], "q")
			return q != nil && q.Counts().Ready == 1
		})
		c.awaitHealthy()
		c.wantDormant("other")
	})
}

func TestMissingFilesAreFoundAtTheStart(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := newIdleCluster(t, 3)
		dir := c.GroupDir(1, "q")
		time.Sleep(15 * time.Second)
		c.stopAll()
		c.Check(os.Remove(filepath.Join(dir, "00000001.seg")))
		c.startAll()
		c.Until("the replica is replaced", func() bool {
			q := rig.ReplicaOf(c.Nodes[1], "q")
			return q != nil && q.Counts().Ready == 1
		})
		c.wantDormant("other")
	})
}

// All replicas have the same damage, so it is not repaired.
func TestDamageWithdrawsTheSummary(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := newIdleCluster(t, 3)
		time.Sleep(15 * time.Second)
		uid := c.Queue("q").Metadata.UID
		hasTail := func() bool {
			summaries, err := (&dormant.File{Dir: rig.PartsOf(c.Nodes[1]).Cluster.Closed.Summaries.Dir}).Load()
			c.Check(err)
			return summaries[uid].Tail != nil
		}
		if !hasTail() {
			t.Fatal("the idle replica has no summary")
		}
		for i := range c.Nodes {
			c.Flip(i, "the first of q")
		}
		c.Until("the summary is withdrawn", func() bool { time.Sleep(time.Second); return !hasTail() })
	})
}

func TestNodeWithDormantQueuesIsReadyOnlyWithAMajority(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := newIdleCluster(t, 3)
		c.coldStart()
		c.wantDormant("other", "q")
		c.Stop(2, 1)
		time.Sleep(5 * time.Second)
		c.wantDormant("other", "q")
		if len(c.Nodes[0].Health().Ready) == 0 {
			t.Error("a node without a majority is ready")
		}
	})
}

func TestQuotaCountsADormantQueueWhoseLeaderIsMissing(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := newIdleCluster(t, 3)
		quota := &control.QuotaSpec{Match: "q", Bytes: 1 << 20}
		c.Change(control.Mutation{Verb: control.Apply, Kind: control.KindQuota, Name: "all", Quota: quota})
		time.Sleep(15 * time.Second)
		c.stopAll()
		c.Start(1, 2)
		c.wantDormant("other", "q")
		if used := c.Nodes[2].Registry().Quotas[0].Status.Used.Bytes; used == 0 {
			t.Error("the quota does not count the queue")
		}
	})
}
