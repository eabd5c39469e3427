//go:build full

package backup

import (
	"testing"
	"time"

	"weida/broker/client"
	"weida/broker/control"
	"weida/fuzz/testbed/virtual"
)

// The queues go from three nodes to one, and from there to three others.
func TestRestoresKeepTheReplicasThatAQueueIsMeantToHave(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		specs := map[string]control.QueueSpec{
			"work":     {Delivery: control.DeliveryPolicy{DeadLetterQueue: "wait"}},
			"wait":     {Delivery: control.DeliveryPolicy{DeadLetterQueue: "work"}},
			"expiring": {Lifetime: control.Lifetime{Expires: control.Duration(2 * time.Minute)}},
			"history":  {History: control.HistoryLimits{Age: control.Duration(time.Hour)}},
			"single":   {Replicas: 1},
		}
		c := startTestCluster(t, 3)
		for name, spec := range specs {
			c.Check(c.Any().ApplyQueue(c.Ctx, name, spec))
			c.Check(c.Any().AwaitQueue(c.Ctx, name))
			_, err := c.client.PublishMessage(c.Ctx, name, client.Message{Bytes: []byte("body")})
			c.Check(err)
		}
		for _, nodes := range []int{1, 3} {
			contents := c.backUpAll()
			c = startTestCluster(t, nodes)
			c.Until("the version has risen", func() bool {
				return c.Any().Registry().ClusterVersion == control.MaxClusterVersion
			})
			r := c.newRestore()
			r.Adapt = nodes == 1
			steps, err := r.plan(c.Ctx, contents)
			c.Check(err)
			c.Check(r.execute(c.Ctx, steps))
		}
		time.Sleep(10 * time.Second)
		for name, spec := range specs {
			want := 3 - 2*spec.Replicas
			if q := c.Queue(name); len(q.Status.Placement) != want || c.Live(name).Ready != 1 {
				t.Errorf("%s has %+v and %+v, want %d replicas", name, q.Status, c.Live(name), want)
			}
		}
	})
}
