package storage_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/cluster/dormant"
	"weida/broker/tests/internal/rig"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/relay"
	"weida/fuzz/testbed/virtual"
)

// These tests show that a closed replica survives what an open one does.

// emptyQ settles the one message of q.
func (c idleCluster) emptyQ() {
	conn := c.Client()
	defer conn.Close()
	k := c.Consumer(conn, "q", client.ConsumerOptions{Limit: 1})
	defer k.Close()
	for d := range c.Each(k.Deliveries(c.Ctx)) {
		c.Check(d.Accept(c.Ctx))
	}
	_, err := k.Flush(c.Ctx)
	c.Check(err)
}

// A closed log does not open around a damaged header. Without another replica, the node reports that by itself.
func TestDamagedHeaderOfTheOnlyDormantReplicaIsReported(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := newIdleCluster(t, 1)
		c.emptyQ()
		c.coldStart()
		c.wantDormant("q")
		c.Check(flipLog(t, c.GroupDir(0, "q")))
		c.AwaitStatus(0, "the notice", func(s status.ClusterStatus) bool {
			return !s.Healthy && len(s.Notices) > 0 && s.Notices[0].Object == "queue/q" && s.Notices[0].Reason == "Corrupt"
		})
		if _, err := c.Client().Publish(c.Ctx, "q", nil); err == nil {
			t.Error("the damaged log has taken a message")
		}
	})
}

func TestEmptyDormantQueueServesAfterDamageToASettledMessage(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := newIdleCluster(t, 1)
		c.emptyQ()
		c.coldStart()
		c.wantDormant("q")
		c.Flip(0, "the first of q")
		time.Sleep(2 * time.Minute) // the scrub has opened the log
		c.wantDormant()
		for _, body := range []string{"before the restart", "after the restart"} {
			c.store("q", client.Message{Bytes: []byte(body)})
			if got := c.Consume(c.Client(), "q", 1); got[0] != body {
				t.Errorf("the queue has %q", got)
			}
			c.coldStart()
		}
	})
}

func TestReplicasWithDifferentDamagedBodiesRepairEachOther(t *testing.T) {
	t.Parallel()
	for _, when := range []string{"while dormant", "while stopped"} {
		virtual.Run(t, when, func(t *testing.T) {
			c, want := newIdleCluster(t, 3), []string{"the first of q"}
			for i := range 4 {
				want = append(want, fmt.Sprint("message number ", i))
				c.store("q", client.Message{Bytes: []byte(want[i+1])})
			}
			if when == "while dormant" {
				c.coldStart()
				c.wantDormant("other", "q")
			} else {
				c.stopAll()
			}
			c.Flip(0, want[1])
			c.Flip(1, want[3])
			if when == "while stopped" {
				c.startAll()
			}
			time.Sleep(2 * time.Minute)
			c.awaitHealthy()
			c.Stop(2) // the others no longer need it
			if got := c.Consume(c.Client(0), "q", len(want)); !slices.Equal(got, want) {
				t.Errorf("the queue has %q", got)
			}
		})
	}
}

func TestDormantReplicaFromAnOlderDiskCatchesUp(t *testing.T) {
	t.Parallel()
	for older := range 2 {
		virtual.Test(t, func(t *testing.T) {
			c, snapshot := newIdleCluster(t, 3), t.TempDir()
			c.coldStart()
			c.wantDormant("other", "q")
			dir, summaries := c.GroupDir(older, "q"), filepath.Join(c.Configs[older].Dir, dormant.FileName)
			rig.CopyDir(t, dir, snapshot)
			earlier, err := os.ReadFile(summaries)
			c.Check(err)
			c.store("q", client.Message{})
			time.Sleep(time.Minute)
			c.stopAll()
			c.Check(os.RemoveAll(dir))
			rig.CopyDir(t, snapshot, dir)
			c.Check(os.WriteFile(summaries, earlier, 0o600))
			c.startAll()
			c.wantDormant("other")
			if q := rig.ReplicaOf(c.Nodes[older], "q"); q == nil || q.Counts().Ready != 2 {
				t.Errorf("node %d has not caught up", older+1)
			}
		})
	}
}

func TestDormantLeaderBehindACutLinkReportsNoOldCount(t *testing.T) {
	t.Parallel()
	for follower := 1; follower < 3; follower++ {
		oneLink := func(from, to int) bool { return min(from, to) == 0 && max(from, to) == follower }
		virtual.Run(t, fmt.Sprint("to node ", follower+1), func(t *testing.T) { publishBehindACut(t, oneLink, follower) })
	}
	virtual.Run(t, "to both", func(t *testing.T) { publishBehindACut(t, relay.Isolate(0, true), 1) })
}

func publishBehindACut(t *testing.T, cut func(from, to int) bool, follower int) {
	r := inprocess.Relay(inprocess.New(t, 3, inprocess.AdminPort, leavesIdleClosed))
	r.StartAll()
	c := withIdleQueues(&rig.Cluster{Cluster: r.Cluster})
	c.coldStart()
	c.wantDormant("other", "q")
	r.Network.Set(relay.Faults{Cut: cut})
	conn, err := client.Dial(c.Ctx, r.OptionsFrom(follower))
	c.Check(err)
	defer conn.Close()
	c.Store(conn, "q", client.Message{})
	time.Sleep(8 * time.Second)
	for i, n := range c.Nodes {
		if live, leads := n.Live(c.Queue("q").Metadata.UID); leads && live.Ready != 2 {
			t.Errorf("node %d counts %d of 2 messages", i+1, live.Ready)
		}
	}
}
