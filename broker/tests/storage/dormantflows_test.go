//go:build full

package storage_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/relay"
	"weida/fuzz/testbed/virtual"
)

// scrapeEntered scrapes all nodes, and returns the sum of their counters of incoming messages.
func (c idleCluster) scrapeEntered() uint64 { return c.scrapeSum("weida_queues_messages_in_total") }

func (c idleCluster) scrapeSum(series string) (sum uint64) {
	for i := range c.Nodes {
		var value uint64
		_, rest, _ := strings.Cut(c.Metrics(i), "\n"+series+" ")
		_, err := fmt.Sscan(rest, &value)
		c.Check(err)
		sum += value
	}
	return sum
}

func TestDormantQueueIsReportedByOneNode(t *testing.T) {
	t.Parallel()
	for name, cut := range map[string]func(from, to int) bool{
		"one link": func(from, to int) bool { return from+to == 1 },
		"one node": relay.Isolate(0, true),
	} {
		virtual.Run(t, name, func(t *testing.T) {
			r := inprocess.Relay(inprocess.New(t, 3, inprocess.AdminPort, closesSoon, rig.NoTunnels))
			r.StartAll()
			c := withIdleQueues(&rig.Cluster{Cluster: r.Cluster})
			c.wantClosed("other", "q")
			r.Network.Set(relay.Faults{Cut: cut})
			time.Sleep(8 * time.Second)
			if got := c.scrapeSum(`weida_queues_messages{state="ready"}`); got != 2 {
				t.Errorf("the nodes report %d of 2 messages", got)
			}
		})
	}
}

func TestMessageIsCountedByOneNode(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := inprocess.Relay(inprocess.New(t, 3, inprocess.AdminPort, closesSoon))
		r.StartAll()
		c := idleCluster{&rig.Cluster{Cluster: r.Cluster}}
		want := func(messages uint64, when string) {
			t.Helper()
			if got := c.scrapeEntered(); got != messages {
				t.Errorf("%s, the nodes have counted %d of %d messages", when, got, messages)
			}
		}
		c.AwaitNewestVersion()
		want(0, "without queues")
		withIdleQueues(c.Cluster)
		want(2, "with new queues")
		c.MakeQueue("unscraped", c.spec())
		c.store("unscraped", client.Message{})
		c.wantClosed("other", "q", "unscraped")
		r.Network.Set(relay.Faults{Cut: relay.Isolate(0, true)})
		time.Sleep(8 * time.Second)
		want(3, "while a follower answers for the leader")

		r.Network.Set(relay.Faults{})
		c.awaitHealthy()
		time.Sleep(5 * time.Second)
		before := c.scrapeEntered()
		for i, name := range []string{"n2", "n1"} {
			spec := c.spec()
			spec.Placement.PreferredLeader = name
			c.MakeQueue("q", spec)
			c.AwaitLive("q", name+" leads", func(l status.Live) bool { return l.Leader == name })
			want(before+uint64(i), "after a transfer to "+name)
			c.store("q", client.Message{})
			want(before+uint64(i)+1, "after a message for "+name)
		}
	})
}

// No scrape sees the queue between the events.
func TestCountersNeedNoScrape(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := newClosingCluster(t)
		want := func(messages uint64, when string) {
			t.Helper()
			if got := c.scrapeEntered(); got != messages {
				t.Errorf("%s, the nodes have counted %d of %d messages", when, got, messages)
			}
		}
		want(2, "at the first scrape")
		for _, name := range []string{"n2", "n3", "n1"} {
			spec := c.spec()
			spec.Placement.PreferredLeader = name
			c.MakeQueue("q", spec)
			c.AwaitLive("q", name+" leads", func(l status.Live) bool { return l.Leader == name })
			c.store("q", client.Message{})
		}
		want(5, "after three transfers")
		for range 2 {
			c.store("q", client.Message{})
			c.wantClosed("other", "q")
		}
		want(7, "after two closings")
		c.MakeQueue("brief", control.QueueSpec{Replicas: 1})
		c.store("brief", client.Message{})
		conn := c.Client()
		c.Consume(conn, "brief", 1)
		conn.Close()
		c.Change(control.Mutation{Verb: control.Delete, Kind: control.KindQueue, Name: "brief"})
		c.Until("the queue is gone", func() bool { return len(c.Any().Registry().Queues) == 2 })
		want(8, "after a deletion")

		c.MakeQueue("owned", control.QueueSpec{Replicas: 1})
		c.store("owned", client.Message{})
		c.stopAll()
		c.startAll()
		c.awaitHealthy()
		c.store("owned", client.Message{})
		c.store("q", client.Message{})
		want(2, "after a start")
	})
}
