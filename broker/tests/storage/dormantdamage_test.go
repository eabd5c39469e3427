//go:build full

package storage_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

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

func TestReplicasThatWereDamagedWhileStoppedRepairEachOther(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c, want := newIdleCluster(t, 3), []string{"the first of q"}
		for i := range 4 {
			want = append(want, fmt.Sprint("message number ", i))
			c.store("q", client.Message{Bytes: []byte(want[i+1])})
		}
		c.stopAll()
		c.Flip(0, want[1])
		c.Flip(1, want[3])
		c.startAll()
		time.Sleep(2 * time.Minute)
		c.awaitHealthy()
		c.Stop(2) // the others no longer need it
		if got := c.Consume(c.Client(0), "q", len(want)); !slices.Equal(got, want) {
			t.Errorf("the queue has %q", got)
		}
	})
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
	r := inprocess.Relay(inprocess.New(t, 3, inprocess.AdminPort, leavesIdleClosed, rig.NoTunnels))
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
