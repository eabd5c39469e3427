//go:build full

package backup

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"weida/broker"
	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/cluster/dormant"
	"weida/broker/control"
	"weida/broker/testhook"
	"weida/fuzz/testbed/virtual"
)

// startDormant returns three nodes whose queues are dormant. The queue jobs has a message, and its dead letters go to
// the queue dead. The queues demo and other are empty too.
func startDormant(t *testing.T) *testCluster {
	c := startTestCluster(t, 3, func(c *broker.Config) { testhook.Of(c).DormantFrom = 1 })
	c.MakeQueue("dead", control.QueueSpec{Replicas: 3})
	c.MakeQueue("other", control.QueueSpec{Replicas: 3})
	c.MakeQueue("jobs", control.QueueSpec{Replicas: 3, Delivery: control.DeliveryPolicy{DeadLetterQueue: "dead"}})
	conn := c.Client()
	_, err := conn.PublishMessage(c.Ctx, "jobs", client.Message{Bytes: []byte("job")})
	succeed(t, err)
	conn.Close()
	time.Sleep(dormant.CloseAfter + 20*time.Second)
	c.wantDormant("dead", "demo", "jobs", "other")
	return c
}

// emptyAndDormant returns the names of the queues that the cluster calls so, if each had stored in messages.
func (c *testCluster) emptyAndDormant(in uint64) (names []string) {
	for _, q := range c.Nodes[0].Registry().Queues {
		found, err := c.api.EmptyQueues(c.Ctx, []status.EmptyQueue{{UID: q.Metadata.UID, In: in}})
		c.Check(err)
		if len(found) > 0 {
			names = append(names, q.Metadata.Name)
		}
	}
	return names
}

func (c *testCluster) wantDormant(names ...string) {
	c.T.Helper()
	for _, n := range c.Nodes {
		for _, q := range n.Registry().Queues {
			facts := n.Local()
			isDormant := func(g status.Group) bool { return g.ID == q.Metadata.UID && g.Dormant }
			if got := slices.ContainsFunc(facts.Groups, isDormant); got != slices.Contains(names, q.Metadata.Name) {
				c.T.Fatalf("%s is dormant: %v", q.Metadata.Name, got)
			}
		}
	}
}

func TestBackupLeavesEmptyQueuesClosed(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := startDormant(t)
		if got := c.emptyAndDormant(1); got != nil {
			t.Errorf("%q have a message or another count, and pass for empty", got)
		}
		contents := c.backUpAll()
		if len(contents.Queues) != 4 || !bodiesOf(t, contents)["job"] {
			t.Errorf("the backup has %d queues, and the messages %v", len(contents.Queues), bodiesOf(t, contents))
		}
		c.wantDormant("dead", "demo", "other")
		c.Stop(2)
		time.Sleep(10 * time.Second)
		if got := c.emptyAndDormant(0); !slices.Equal(got, []string{"dead", "demo", "other"}) {
			t.Errorf("a majority shows only %q to be empty", got)
		}
		c.Stop(1)
		if got := c.emptyAndDormant(0); got != nil {
			t.Errorf("a minority shows %q to be empty", got)
		}
	})
}

func TestBackupReadsAQueueThatWasListedAsEmpty(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := startDormant(t)
		contents, err := c.backUpAround(func() {
			succeed(t, c.lease("jobs").Reject(c.Ctx))
			c.Until("the message has moved", func() bool { return c.Live("jobs").DeadLettered == 1 })
			time.Sleep(dormant.CloseAfter + 20*time.Second)
			c.wantDormant("dead", "demo", "jobs", "other")
		})
		succeed(t, err)
		if !bodiesOf(t, contents)["job"] {
			t.Error("the backup lacks the dead letter")
		}
	})
}

func TestRestoreCreatesManyQueues(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		source, target := startTestCluster(t, 1), startTestCluster(t, 1)
		const queues = 2*adminclient.ParallelMax + 10
		for i := range queues {
			var spec control.QueueSpec
			if i%2 == 1 {
				spec.Delivery.DeadLetterQueue = fmt.Sprint("q", i-1)
			}
			source.MakeQueue(fmt.Sprint("q", i), spec)
		}
		target.restoreAll(source.backUpAll())
		for _, q := range source.Nodes[0].Registry().Queues {
			same := func(o control.Queue) bool {
				return o.Metadata.Name == q.Metadata.Name && o.Spec.Delivery == q.Spec.Delivery
			}
			if !slices.ContainsFunc(target.Nodes[0].Registry().Queues, same) {
				t.Errorf("%s is not restored", q.Metadata.Name)
			}
		}
	})
}
