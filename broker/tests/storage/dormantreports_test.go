//go:build full

package storage_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/fuzz/testbed/virtual"
	"weida/internal/lists"
)

// wantReports checks what the last node says of the two queues, which have a number of messages together.
func (c idleCluster) wantReports(health status.GroupHealth, messages uint64) {
	c.T.Helper()
	const last = 2
	s := rig.GetFrom[status.ClusterStatus](c.Cluster.Cluster, last, "/v1/cluster?dormant=1")
	if s.Counts[health] != 3 || len(s.Groups) != 2 || status.GroupCount(&s) != 3 || s.Nodes[last].Live.Dormant != 2 {
		c.T.Errorf("the status is %+v", s)
	}
	queues, err := c.Admin(last).Queues(c.Ctx, adminclient.ListOptions{})
	c.Check(err)
	var polled, scraped uint64
	for _, counts := range rig.ViewOf(c.Nodes[last]).AllQueueCounts(c.Ctx) {
		polled += counts.Ready
	}
	for i, n := range c.Nodes {
		if n != nil {
			var ready uint64
			_, rest, _ := strings.Cut(c.Metrics(i), `weida_queues_messages{state="ready"} `)
			_, err := fmt.Sscan(rest, &ready)
			c.Check(err)
			scraped += ready
		}
	}
	points := rig.GetFrom[status.Activity](c.Cluster.Cluster, last, "/v1/activity").Points
	for where, got := range map[string]uint64{
		"list":     lists.Sum(queues, func(q status.Queue) uint64 { return q.Live.Ready }),
		"overview": rig.GetFrom[status.Overview](c.Cluster.Cluster, last, "/v1/overview").Totals.Depth,
		"chart":    points[len(points)-1].Depth,
		"poll":     polled,
		"scrape":   scraped,
	} {
		if got != messages {
			c.T.Errorf("the %s has %d of %d messages", where, got, messages)
		}
	}
}

func TestReportsCoverDormantQueuesAndOpenNone(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := newIdleCluster(t, 3)
		c.coldStart()
		quota := &control.QuotaSpec{Match: "*", Bytes: 1 << 20}
		c.Change(control.Mutation{Verb: control.Apply, Kind: control.KindQuota, Name: "all", Quota: quota})
		used := func() uint64 { return c.Nodes[2].Registry().Quotas[0].Status.Used.Bytes }
		time.Sleep(15 * time.Second)
		c.wantReports(status.Healthy, 2)
		c.wantDormant("other", "q")

		before := used()
		c.store("q", client.Message{Bytes: []byte("one more of q!")})
		time.Sleep(5 * time.Minute)
		c.wantDormant("other", "q")
		c.wantReports(status.Healthy, 3)
		if grown := used() - before; before == 0 || grown != before/2-2 { // the other queue's body has 4 more bytes
			t.Errorf("the quota has grown from %d by %d bytes", before, grown)
		}

		c.Stop(0)
		time.Sleep(15 * time.Second)
		c.wantReports(status.Degraded, 3)
		uid := c.Queue("q").Metadata.UID
		if counts, err := rig.ViewOf(c.Nodes[2]).QueueCounts(c.Ctx, uid); err != nil || counts.Ready != 2 {
			t.Errorf("without the leader, the counts are %+v, %v", counts, err)
		}
		c.wantDormant("other", "q")

		c.Stop(1)
		time.Sleep(15 * time.Second)
		if counts, err := rig.ViewOf(c.Nodes[2]).QueueCounts(c.Ctx, uid); err == nil {
			t.Errorf("without a majority, the counts are %+v", counts)
		}
		c.wantDormant("other", "q")
	})
}
