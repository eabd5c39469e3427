//go:build full

package storage_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"weida/broker"
	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/tests/internal/rig"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

// withNumberedMessages returns the bodies of q. No scrub runs, so a delivery is the first to meet damage.
func withNumberedMessages(t *testing.T) (c idleCluster, bodies []string) {
	c = withIdleQueues(rig.NewCluster(t, 3, inprocess.AdminPort, func(c *broker.Config) { c.ScrubBytes = -1 }))
	bodies = []string{"the first of q"}
	for i := 1; i < 8; i++ {
		bodies = append(bodies, fmt.Sprint("message number ", i))
		c.store("q", client.Message{Bytes: []byte(bodies[i])})
	}
	time.Sleep(15 * time.Second)
	return c, bodies
}

func TestMessageIsNotOvertakenDuringItsRepair(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c, want := withNumberedMessages(t)
		c.Flip(0, want[3])
		c.Flip(1, want[3])
		c.Flip(0, want[5])
		if got := c.Consume(c.Client(), "q", len(want)); !slices.Equal(got, want) {
			t.Errorf("the consumer gets %q", got)
		}
	})
}

func TestMessageThatIsDamagedEverywhereIsNamedAndCostsNoReplica(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c, want := withNumberedMessages(t)
		for i := range c.Nodes {
			c.Flip(i, want[3])
		}
		term := func() uint64 { return uint64(rig.ReplicaOf(c.Nodes[0], "q").Group().Status().LastTerm) }
		before, conn := term(), c.Client()
		want = slices.Delete(want, 3, 4)
		if got := c.Consume(conn, "q", len(want)); !slices.Equal(got, want) {
			t.Errorf("the consumer gets %q", got)
		}
		conn.Close()
		time.Sleep(30 * time.Second)
		for i, n := range c.Nodes {
			if aside := n.Counters().SetAside; aside > 0 || term() != before {
				t.Fatalf("node %d has given up %d replicas; the term went from %d to %d", i+1, aside, before, term())
			}
		}
		c.AwaitStatus(0, "the message is named", func(s status.ClusterStatus) bool {
			return !s.Healthy && strings.Contains(fmt.Sprint(s.Groups), "weida remove q --offset 3")
		})
		_, err := c.Admin(0).TakeSelection(c.Ctx, "q", "", status.Selection{Offsets: []uint64{3}}, false)
		c.Check(err)
		c.awaitHealthy()
	})
}
