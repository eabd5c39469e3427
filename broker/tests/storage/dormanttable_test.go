//go:build full

package storage_test

import (
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"weida/broker"
	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

// A user cannot tell a dormant queue from an open one. Each test of this file runs with the queue "q" in both states.

// eitherState is a cluster whose idle queues are dormant, or stay open.
type eitherState struct {
	idleCluster
	dormant  bool
	clockOff []atomic.Int64 // the error of each node's wall clock
	log      rig.LogCapture
}

var inBothStates = []struct {
	name  string
	nodes int
	test  func(*eitherState)
}{
	{"damage: a header of an empty queue", 1, damagedHeaderOfAnEmptyQueue},
	{"damage: a settled message", 1, damagedSettledMessage},
	{"damage: a header of one replica", 3, damagedHeaderOfOneReplica},
	{"damage: different bodies of two replicas", 3, differentDamagedBodies},
	{"damage: a repaired body", 3, repairedBodyIsNotFoundAgain},
	{"time: all clocks step after a rolling restart", 3, clocksStepAfterARollingRestart},
	{"time: all clocks step for good", 3, clocksStepForGood},
	{"time: the window of a key", 3, keyWindowAfterARestart},
	{"time: one clock steps", 3, ageWithOneWrongClock},
	{"status: the counts and the checks", 3, statusOfAnIdleQueue},
	{"status: the scrub", 3, scrubCountsItsPasses},
	{"status: a lost majority", 3, statusWithoutAMajority},
}

func TestOpenAndDormantQueuesAreAlike(t *testing.T) {
	t.Parallel()
	for _, row := range inBothStates {
		for state, dormant := range map[string]bool{"open": false, "dormant": true} {
			virtual.Run(t, row.name+"/"+state, func(t *testing.T) { row.test(newEitherState(t, row.nodes, dormant)) })
		}
	}
}

func newEitherState(t *testing.T, nodes int, dormant bool) *eitherState {
	c := &eitherState{dormant: dormant, clockOff: make([]atomic.Int64, nodes)}
	options := []inprocess.Option{inprocess.AdminPort, func(o *broker.Config) {
		off := &c.clockOff[o.Name[1]-'1']
		rig.UseWallClock(o, func() time.Time { return time.Now().Round(0).Add(time.Duration(off.Load())) })
		c.log.Attach(o)
	}}
	if dormant {
		options = append(options, closesSoon)
	}
	if nodes == 1 {
		options = append(options, inprocess.Seedless)
	}
	c.idleCluster = withIdleQueues(rig.NewCluster(t, nodes, options...))
	return c
}

// rest leaves q unused until it is in the state of the test on all nodes.
func (c *eitherState) rest() {
	c.T.Helper()
	time.Sleep(20 * time.Second)
	for i, n := range c.Nodes {
		if open := rig.ReplicaOf(n, "q") != nil; open == c.dormant {
			c.T.Fatalf("on node %d, the replica is not in the state of the test", i+1)
		}
	}
}

// awaitScrub sleeps for longer than the scrubber rests.
func awaitScrub() { time.Sleep(70 * time.Second) }

func (c *eitherState) setClocks(off time.Duration) {
	for i := range c.clockOff {
		c.clockOff[i].Store(int64(off))
	}
}

// wantCounts checks the counts of q, and the age of its oldest message.
func (c *eitherState) wantCounts(ready, delayed uint64, published time.Time) {
	c.T.Helper()
	l, age := c.Reported(), time.Since(published).Seconds()
	if l == nil || l.Ready != ready || l.Delayed != delayed || l.OldestAgeSeconds < age-5 || l.OldestAgeSeconds > age+5 {
		c.T.Fatalf("after %v s, want %d ready and %d delayed; the queue has %+v", age, ready, delayed, l)
	}
}

// wantServing passes messages through the empty queue q, also after a restart.
func (c *eitherState) wantServing() {
	c.T.Helper()
	for _, body := range []string{"before the restart", "after the restart"} {
		if s := c.StatusOf(0); !s.Healthy {
			c.T.Fatalf("the status has the notices %+v", s.Notices)
		}
		c.store("q", client.Message{Bytes: []byte(body)})
		c.wantBodies("q", body)
		c.coldStart()
	}
}

func damagedHeaderOfAnEmptyQueue(c *eitherState) {
	keyed := rig.Keyed("key", []byte("a keyed message"))
	conn := c.Client()
	c.ExpectKeyed(conn, "q", keyed, 1, false)
	c.Consume(conn, "q", 2)
	conn.Close()
	c.rest()
	c.Check(flipLog(c.T.(*testing.T), c.GroupDir(0, "q")))
	awaitScrub()
	c.ExpectKeyed(c.Client(), "q", keyed, 1, true) // the queue has kept its state
	c.wantServing()
}

func damagedSettledMessage(c *eitherState) {
	c.emptyQ()
	c.rest()
	c.Flip(0, "the first of q")
	awaitScrub()
	c.wantServing()
}

func damagedHeaderOfOneReplica(c *eitherState) {
	c.rest()
	c.Check(flipLog(c.T.(*testing.T), c.GroupDir(1, "q")))
	awaitScrub()
	c.awaitHealthy()
	c.Stop(0)
	c.Stop(1)
	c.Start(1)
	c.AwaitLive("q", "it is served", func(l status.Live) bool { return l.Ready == 1 })
	c.wantBodies("q", "the first of q")
}

func differentDamagedBodies(c *eitherState) {
	want := []string{"the first of q", "the second message", "the third message"}
	c.store("q", client.Message{Bytes: []byte(want[1])})
	c.store("q", client.Message{Bytes: []byte(want[2])})
	c.rest()
	c.Flip(0, want[1])
	c.Flip(1, want[2])
	awaitScrub()
	c.awaitHealthy()
	c.Stop(2) // the others no longer need it
	c.wantBodies("q", want...)
}

func repairedBodyIsNotFoundAgain(c *eitherState) {
	c.rest()
	c.Flip(1, "the first of q")
	awaitScrub()
	if s := c.Nodes[1].Counters().Scrub; s.Found != 1 || s.Mended != 1 {
		c.T.Fatalf("the scrub has the counters %+v", s)
	}
	for _, after := range []string{"the repair", "a restart"} {
		awaitScrub()
		term, logged := termOf(c.Nodes[0], "q"), len(c.log.Warnings())
		awaitScrub()
		if now, text := termOf(c.Nodes[0], "q"), c.log.Warnings()[logged:]; now != term || len(text) > 0 {
			c.T.Errorf("after %s, the term has gone from %d to %d, and the log has: %s", after, term, now, text)
		}
		c.coldStart()
	}
}

// storeTimed adds a message with a time to live, and one with a delay.
func (c *eitherState) storeTimed(d time.Duration) {
	c.store("q", client.Message{TTL: d})
	c.store("q", client.Message{Delay: d})
}

func clocksStepAfterARollingRestart(c *eitherState) {
	published := time.Now()
	c.storeTimed(time.Hour)
	c.rest()
	for i := range c.Nodes {
		c.Restart(i)
		c.awaitHealthy()
	}
	c.rest()
	for _, off := range []time.Duration{2 * time.Hour, 0} {
		c.setClocks(off)
		for range 20 {
			time.Sleep(2 * time.Second)
			c.wantCounts(2, 1, published)
		}
	}
}

// The deadlines pass neither early nor late, also after the next restart.
func clocksStepForGood(c *eitherState) {
	published := time.Now()
	c.storeTimed(5 * time.Minute)
	for _, off := range []time.Duration{2 * time.Hour, -2 * time.Hour} {
		c.rest()
		c.coldStart()
		c.rest()
		c.setClocks(off)
	}
	c.rest()
	c.coldStart()
	time.Sleep(time.Until(published.Add(5*time.Minute - time.Second)))
	c.wantCounts(2, 1, published)
	time.Sleep(5 * time.Second)
	c.wantCounts(2, 0, published)
}

// Only the time for which the nodes were down does not count.
func keyWindowAfterARestart(c *eitherState) {
	spec := c.spec()
	spec.Deduplication.Window = control.Duration(2 * time.Minute)
	c.MakeQueue("q", spec)
	keyed, conn := rig.Keyed("key", nil), c.Client()
	c.ExpectKeyed(conn, "q", keyed, 1, false)
	conn.Close()
	c.rest()
	c.coldStart()
	c.rest()
	time.Sleep(2 * time.Minute)
	c.ExpectKeyed(c.Client(), "q", keyed, 2, false)
}

func ageWithOneWrongClock(c *eitherState) {
	published := time.Now()
	c.rest()
	for _, off := range []time.Duration{time.Hour, -time.Hour} {
		c.clockOff[0].Store(int64(off))
		time.Sleep(10 * time.Second)
		c.wantCounts(1, 0, published)
		if age := c.Live("q").OldestAgeSeconds; age < 30 || age > 90 {
			c.T.Errorf("the leader's node reports the age %v s", age)
		}
		c.Check(rig.ViewOf(c.Nodes[0]).Transfer(c.Ctx, c.Queue("q").Metadata.UID, c.Nodes[0].Local().Node, true))
		c.rest() // a dormant replica has closed with the wrong clock
		c.wantCounts(1, 0, published)
	}
}

func statusOfAnIdleQueue(c *eitherState) {
	published := time.Now()
	c.storeTimed(time.Hour)
	c.rest()
	c.wantCounts(2, 1, published)
	if l := c.Reported(); l.Dormant != c.dormant || l.Leader != "n1" {
		c.T.Errorf("the queue has %+v", l)
	}
	for i := range c.Nodes {
		s := c.StatusOf(i)
		shown := func(g status.GroupState) bool { return g.Group == "queue/q" && g.Dormant == c.dormant }
		if !s.Healthy || len(s.Notices) > 0 || !slices.ContainsFunc(s.Groups, shown) {
			c.T.Errorf("node %d has the groups %+v, and the notices %+v", i+1, s.Groups, s.Notices)
		}
	}
	if !strings.Contains(c.Metrics(0), `weida_queues_messages{state="ready"} 3`) {
		c.T.Error("the metrics lack the ready messages")
	}
	c.rest() // no look has opened it
}

func scrubCountsItsPasses(c *eitherState) {
	c.store("q", client.Message{Bytes: make([]byte, 40_000)})
	c.rest()
	awaitScrub()
	before := c.Nodes[1].Counters().Scrub
	awaitScrub()
	s := c.Nodes[1].Counters().Scrub
	if passes := s.Passes - before.Passes; passes == 0 || (s.Bytes-before.Bytes)/passes < 30_000 {
		c.T.Errorf("the counters have gone from %+v to %+v", before, s)
	}
}

func statusWithoutAMajority(c *eitherState) {
	c.rest()
	c.Stop(2, 1)
	time.Sleep(10 * time.Second)
	if l := c.Reported(); l != nil || c.StatusOf(0).Healthy || len(c.Nodes[0].Health().Ready) == 0 {
		c.T.Errorf("without a majority, the node is ready or healthy, or the queue has %+v", l)
	}
}
