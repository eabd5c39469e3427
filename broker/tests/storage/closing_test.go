//go:build full

package storage_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
	"weak"

	"weida/broker"
	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/cluster/dormant"
	"weida/broker/control"
	"weida/broker/queue/engine"
	"weida/broker/testhook"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/tier"
	"weida/fuzz/testbed/virtual"
)

// These tests close replicas while their nodes run.

const closeAfter = 4 * time.Second

func closesSoon(c *broker.Config) {
	c.CloseIdleAfter = closeAfter
	testhook.Of(c).TrustFrom = 1
}

func newClosingCluster(t *testing.T) idleCluster {
	return withIdleQueues(rig.NewCluster(t, 3, inprocess.AdminPort, closesSoon))
}

// wantClosed is wantDormant after the time in which unused queues close.
func (c idleCluster) wantClosed(queues ...string) {
	c.T.Helper()
	c.Until("the registry knows that all replicas exist", func() bool {
		unsettled := func(k control.Queue) bool { return !dormant.Settled(&k) }
		return !slices.ContainsFunc(c.Any().Registry().Queues, unsettled)
	})
	time.Sleep(closeAfter + 2*time.Second)
	c.wantDormant(queues...)
}

// storeWithoutTimer fails if a message through a node has to wait for a tick of 100 ms.
func (c idleCluster) storeWithoutTimer(node int, queue, body string) {
	c.T.Helper()
	conn := c.Client(node)
	defer conn.Close()
	began := time.Now()
	c.Store(conn, queue, client.Message{Bytes: []byte(body)})
	if took := time.Since(began); took >= 100*time.Millisecond {
		c.T.Errorf("through node %d, a message for %s has taken %v of virtual time", node+1, queue, took)
	}
}

func (c idleCluster) wantBodies(queue string, want ...string) {
	c.T.Helper()
	if ready := c.Live(queue).Ready; ready != uint64(len(want)) {
		c.T.Errorf("%s has %d messages, want %d", queue, ready, len(want))
	}
	conn := c.Client()
	defer conn.Close()
	if got := c.Consume(conn, queue, len(want)); !slices.Equal(got, want) {
		c.T.Errorf("%s has %q, want %q", queue, got, want)
	}
}

func TestUnusedQueuesCloseAndOpenAgain(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c, want := newClosingCluster(t), []string{"the first of q"}
		for node := range c.Nodes {
			c.wantClosed("other", "q")
			c.awaitHealthy()
			want = append(want, fmt.Sprint("through node ", node))
			c.storeWithoutTimer(node, "q", want[node+1])
		}
		c.wantClosed("other", "q")
		c.stopAll()
		c.startAll()
		c.wantDormant("other", "q")
		c.wantBodies("q", want...)
	})
}

// The scrubber has begun a pass over all logs.
func TestClosedReplicasLeaveTheMemory(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := idleCluster{rig.NewCluster(t, 3, inprocess.AdminPort, closesSoon, func(c *broker.Config) {
			c.ScrubBytes = 10
			c.ScrubEvery = time.Second
		})}
		c.AwaitNewestVersion()
		var replicas []weak.Pointer[engine.Queue]
		names := strings.Fields("a b c d e f")
		for _, name := range names {
			c.MakeQueue(name, c.spec())
		}
		time.Sleep(2 * time.Second)
		for _, name := range names {
			c.store(name, client.Message{})
			for _, n := range c.Nodes {
				replicas = append(replicas, weak.Make(rig.ReplicaOf(n, name)))
			}
		}
		c.wantClosed(names...)
		runtime.GC()
		kept := slices.DeleteFunc(replicas, func(p weak.Pointer[engine.Queue]) bool { return p.Value() == nil })
		if len(kept) > len(c.Nodes) { // each scrubber may be reading one
			t.Errorf("%d closed replicas are still in memory", len(kept))
		}
	})
}

func TestLeaderOpensAgainBeforeItsFollowersHaveClosed(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := newClosingCluster(t)
		for rig.ReplicaOf(c.Nodes[0], "q") != nil {
			time.Sleep(virtual.Latency / 2) // the followers learn of the close one latency later
		}
		if rig.ReplicaOf(c.Nodes[1], "q") == nil {
			t.Fatal("the follower has closed already")
		}
		c.storeWithoutTimer(1, "q", "the second")
		c.wantBodies("q", "the first of q", "the second")
	})
}

// Each attempt to close costs the group an election.
func TestLeaderBacksOffIfAFollowerCannotClose(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := newClosingCluster(t)
		follower := rig.ReplicaOf(c.Nodes[1], "q")
		endCall := follower.BeginCall()
		before := follower.Group().Status().Marks.Term
		time.Sleep(2 * time.Minute)
		if elections := follower.Group().Status().Marks.Term - before; elections == 0 || elections > 4 {
			t.Errorf("the group has had %d elections", elections)
		}
		endCall()
		time.Sleep(90 * time.Second)
		c.wantDormant("other", "q")
		c.wantBodies("q", "the first of q")
	})
}

func TestQueuesWithClientsStayOpen(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := newClosingCluster(t)
		c.MakeQueue("consumed", c.spec())
		conn := c.Client()
		producer := c.Producer(conn, "q", client.ProducerOptions{Want: wire.Stored(wire.Flushed)})
		c.Publish(producer, client.Message{})
		consumer := c.Consumer(conn, "consumed", client.ConsumerOptions{Subscription: "workers"})
		c.wantClosed("other")
		consumer.Close()
		conn.Close()
		c.wantClosed("consumed", "other", "q")
	})
}

func TestQueuesStayClosedWhileANodeIsDown(t *testing.T) {
	t.Parallel()
	for down := range 2 {
		for _, through := range []int{1 - down, 2} {
			virtual.Run(t, fmt.Sprintf("n%d is down, through n%d", down+1, through+1), func(t *testing.T) {
				c := newClosingCluster(t)
				c.wantClosed("other", "q")
				c.Stop(down)
				time.Sleep(35 * time.Second)
				c.wantDormant("other", "q")
				c.storeWithoutTimer(through, "q", "the second")
				time.Sleep(15 * time.Second) // the leader reports the absence first
				c.wantClosed("other", "q")

				c.Start(down)
				uid := c.Queue("q").Metadata.UID
				for range 100 {
					if live, leads := c.Nodes[down].Live(uid); leads && live.Ready != 2 {
						t.Fatalf("the node that has returned counts %d of 2 messages", live.Ready)
					}
					time.Sleep(20 * time.Millisecond)
				}
				c.AwaitLive("q", "the planned leader is back", func(l status.Live) bool { return l.Leader == "n1" })
				c.awaitHealthy()
				c.wantClosed("other", "q")
				c.Stop(2) // the node that was down now has to have the message
				c.wantBodies("q", "the first of q", "the second")
			})
		}
	}
}

// The node misses a message, and returns before the registry records its absence.
func TestReplicaThatIsBehindCatchesUpWithClosedOnes(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := withIdleQueues(rig.NewCluster(t, 3, inprocess.AdminPort, closesSoon, func(c *broker.Config) {
			testhook.Of(c).Absent = 25 * time.Second
		}))
		c.wantClosed("other", "q")
		c.Stop(2)
		c.store("q", client.Message{})
		c.wantClosed("other", "q")
		c.Start(2)
		time.Sleep(2 * time.Second)
		c.wantClosed("other", "q")
		if s := rig.PartsOf(c.Nodes[2]).Cluster.Dormant(c.Queue("q").Metadata.UID); s.Live().Ready != 2 {
			t.Errorf("the replica has %d of 2 messages", s.Live().Ready)
		}
	})
}

func TestDeadlinesOfClosedQueuesAreOnTime(t *testing.T) {
	t.Parallel()
	const after = 3 * dormant.OpensAhead
	for name, meanwhile := range map[string]func(idleCluster){
		"nothing happens":         func(idleCluster) {},
		"the leader's node stops": func(c idleCluster) { c.Stop(0) },
		"all nodes start again":   func(c idleCluster) { c.stopAll(); c.startAll() },
		"a request opens them": func(c idleCluster) {
			_, err := rig.ViewOf(c.Nodes[2]).ProducerIDs(c.Ctx, c.Queue("delayed").Metadata.UID)
			c.Check(err)
		},
	} {
		virtual.Run(t, name, func(t *testing.T) {
			c := newClosingCluster(t)
			c.MakeQueue("delayed", c.spec())
			c.MakeQueue("expiring", rig.DyingTo("other", c.spec()))
			due := time.Now().Add(after)
			c.store("delayed", client.Message{Delay: after})
			c.store("expiring", client.Message{TTL: after})
			c.wantClosed("delayed", "expiring", "other", "q")
			meanwhile(c)
			ready := func(queue string) (n uint64) {
				if q := rig.ReplicaOf(c.Nodes[2], queue); q != nil { // this opens none
					n = q.Counts().Ready
				}
				return n
			}
			time.Sleep(time.Until(due) - 10*time.Millisecond)
			if ready("delayed") != 0 || ready("expiring") != 1 {
				t.Error("a deadline has passed early")
			}
			time.Sleep(time.Second)
			if ready("delayed") != 1 || ready("other") != 2 {
				t.Errorf("after a second, the queues have %d and %d messages, want 1 and 2", ready("delayed"), ready("other"))
			}
		})
	}
}

func TestCrowdedNodeClosesWithinSeconds(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := withIdleQueues(rig.NewCluster(t, 3, inprocess.AdminPort, leavesIdleClosed, func(c *broker.Config) {
			testhook.Of(c).OpenMax = 2
		}))
		c.wantClosed()
		c.MakeQueue("third", c.spec())
		c.store("third", client.Message{})
		time.Sleep(10 * time.Second)
		for i, n := range c.Nodes {
			if open := rig.PartsOf(n).Cluster.Queues.Len(); open > 2 {
				t.Errorf("node %d has %d open replicas", i+1, open)
			}
		}
	})
}

func TestQueuesThatNobodyHasUsedCloseFirst(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := withIdleQueues(rig.NewCluster(t, 3, inprocess.AdminPort, leavesIdleClosed, func(c *broker.Config) {
			testhook.Of(c).OpenMax = 2 * dormant.UnrequestedShare
		}))
		c.MakeQueue("unused", c.spec())
		c.wantClosed("unused")
	})
}

func TestReplicasOfClosedQueuesAreRepaired(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := idleCluster{rig.NewCluster(t, 4, inprocess.AdminPort, closesSoon)}
		c.AwaitNewestVersion()
		names := strings.Fields("a b c d e f g h")
		for _, name := range names {
			c.MakeQueue(name, control.QueueSpec{Replicas: 3})
			c.store(name, client.Message{Bytes: []byte(name)})
		}
		policy := control.SetPlacement{RepairAfter: new(control.Duration(time.Minute))}
		_, err := rig.ViewOf(c.Nodes[0]).SetPlacement(c.Ctx, policy)
		c.Check(err)
		time.Sleep(30 * time.Second)
		lost := c.Nodes[3].Local().Node
		if open := rig.PartsOf(c.Nodes[3]).Cluster.Queues.Len(); open > 0 {
			t.Fatalf("%d replicas are open", open)
		}
		c.Stop(3)
		time.Sleep(2 * time.Minute)
		for _, name := range names {
			if slices.ContainsFunc(c.Queue(name).Status.Placement, func(r control.Replica) bool { return r.Number == lost }) {
				t.Errorf("%s still has a replica on the lost node", name)
			}
		}
		c.wantClosed(names...)
		for _, name := range names {
			c.wantBodies(name, name)
		}
	})
}

// The messages come at about the time at which their queues close.
func TestClosingRacesWithPublishers(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := idleCluster{rig.NewCluster(t, 3, inprocess.AdminPort, closesSoon)}
		c.AwaitNewestVersion()
		var publishers sync.WaitGroup
		for seed := range uint64(8) {
			name, rng := fmt.Sprint("q", seed), rand.New(rand.NewPCG(seed, 0))
			c.MakeQueue(name, control.QueueSpec{Replicas: 3})
			publishers.Go(func() {
				conn, want := c.Client(int(seed%3)), strings.Fields("a b c d e f g h")
				for _, body := range want {
					at := time.Now().Add(closeAfter + 2*time.Second + time.Duration(rng.IntN(2000))*time.Millisecond)
					time.Sleep(time.Until(at))
					for rig.ReplicaOf(c.Nodes[rng.IntN(3)], name) != nil && time.Since(at) < 2*time.Second {
						time.Sleep(20 * time.Millisecond)
					}
					c.Store(conn, name, client.Message{Bytes: []byte(body)})
				}
				if term := c.Live(name).Term; term < 5 {
					t.Errorf("%s has the term %d, so it has rarely closed", name, term)
				}
				c.wantBodies(name, want...)
			})
		}
		publishers.Wait()
	})
}

func TestClosedQueueDoesNotAgeItsDelayedMessagesAsReady(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := newClosingCluster(t)
		c.MakeQueue("delayed", c.spec())
		c.store("delayed", client.Message{Delay: time.Hour})
		c.wantClosed("delayed", "other", "q")
		if l := c.Live("delayed"); l.OldestAgeSeconds < 10 || l.OldestReadyAgeSeconds != 0 {
			t.Errorf("the oldest message is %v s old, and the oldest ready one %v s", l.OldestAgeSeconds,
				l.OldestReadyAgeSeconds)
		}
	})
}

// The follower opens before its node can compare its clock, so its queue time lacks the downtime.
func TestFollowerThatMissedTimeKnowsItsDeadline(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := newClosingCluster(t)
		c.MakeQueue("delayed", c.spec())
		due := time.Now().Add(4 * time.Minute)
		c.store("delayed", client.Message{Delay: time.Until(due)})
		c.stopAll() // no summary is recorded yet
		time.Sleep(2 * time.Minute)
		var alone sync.WaitGroup
		alone.Go(func() { c.Start(2) })
		time.Sleep(10 * time.Second)
		c.Start(1)
		c.Start(0)
		alone.Wait()
		c.awaitHealthy()
		c.wantClosed("delayed", "other", "q")
		for i, n := range c.Nodes {
			s := rig.PartsOf(n).Cluster.Dormant(c.Queue("delayed").Metadata.UID)
			if off := time.UnixMilli(s.Due).Sub(due); off.Abs() > time.Second {
				t.Errorf("the deadline on node %d is wrong by %v", i+1, off)
			}
		}
	})
}

func TestReturningLeaderGivesPollersNoOldCount(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := newClosingCluster(t)
		c.wantClosed("other", "q")
		c.Stop(0)
		c.store("q", client.Message{})
		time.Sleep(15 * time.Second) // the leader reports the absence first
		c.wantClosed("other", "q")
		c.Start(0)
		uid := c.Queue("q").Metadata.UID
		for range 20 {
			if counts, err := rig.ViewOf(c.Nodes[0]).QueueCounts(c.Ctx, uid); err == nil && counts.Ready != 2 {
				t.Fatalf("the node that has returned counts %d of 2 messages", counts.Ready)
			}
			time.Sleep(20 * time.Millisecond)
		}
	})
}

// No summary holds, as after a drain.
func TestStartOpensNoMoreThanTheMemoryHolds(t *testing.T) {
	tier.Volume(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		const queues = 1600
		r := rig.NewCluster(t, 1, inprocess.Seedless, func(c *broker.Config) { c.Memory = 128 << 20 })
		for i := range queues {
			r.ApplyQueue(fmt.Sprint("q", i), control.QueueSpec{Replicas: 1})
		}
		time.Sleep(5 * time.Second)
		r.Stop(0)
		r.Check(os.Remove(filepath.Join(r.Configs[0].Dir, dormant.FileName)))
		r.Start(0)
		m := rig.PartsOf(r.Nodes[0]).Cluster
		r.Until("all replicas have been open", func() bool {
			if open := m.Queues.Len(); open > queues-100 { // 819, a third more, and one for each worker
				t.Fatalf("%d replicas are open", open)
			}
			return m.Closed.Unopened() == 0
		})
	})
}
