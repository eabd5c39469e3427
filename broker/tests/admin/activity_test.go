//go:build full

package admin_test

import (
	"math"
	"strings"
	"testing"
	"time"

	"weida/broker"
	"weida/broker/admin/activity"
	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/testhook"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

// One node reports what the others have recorded while nobody asked.
func TestActivityIsRecordedAndAStalledQueueIsNamed(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := inprocess.Start(t, 3, inprocess.AdminPort)
		conn := c.Client()
		for name, node := range map[string]string{"jobs": "n2", "other": "n3"} {
			c.MakeQueue(name, control.QueueSpec{Placement: control.PlacementSpec{Nodes: []string{node}}})
			time.Sleep(2 * activity.Step)
			p := c.Producer(conn, name, client.ProducerOptions{Want: wire.Stored(wire.Flushed)})
			for range 10 {
				c.Publish(p, client.Message{})
			}
		}
		time.Sleep(2 * activity.Step)
		for path, want := range map[string][2]uint64{"/v1/activity": {20, 20}, "/v1/queues/jobs/activity": {10, 0}} {
			a := rig.GetFrom[status.Activity](c, 0, path)
			var in float64
			var measured uint64
			for _, p := range a.Points {
				in, measured = in+p.Rates.In*activity.Step.Seconds(), measured+p.Latency["stored:flushed"].Count
			}
			if last := a.Points[len(a.Points)-1]; last.Depth != want[0] || math.Abs(in-float64(want[0])) > 0.01 ||
				measured != want[1] || len(a.Incomplete) > 0 {
				t.Errorf("%s has %v messages and %d latencies: %+v", path, in, measured, a)
			}
		}

		for d := range c.Each(c.Consumer(conn, "jobs", client.ConsumerOptions{Credit: 2}).Deliveries(c.Ctx)) {
			time.Sleep(activity.StalledAfter - activity.Step)
			if l := c.Live("jobs"); l.StalledSeconds != 0 {
				t.Errorf("the queue is stalled too early: %+v", l)
			}
			time.Sleep(3 * activity.Step)
			o := rig.GetFrom[status.Overview](c, 0, "/v1/overview")
			if len(o.Problems) != 1 || !strings.Contains(o.Problems[0].Why, "settled none") ||
				o.Queues[0].StalledSeconds < 60 || o.Queues[1].StalledSeconds != 0 {
				t.Errorf("the overview has %+v and %+v", o.Problems, o.Queues)
			}
			c.Check(d.Accept(c.Ctx))
			c.Until("the settle is applied", func() bool { return c.Live("jobs").Accepted == 1 })
			if l := c.Live("jobs"); l.StalledSeconds != 0 {
				t.Errorf("the queue is stalled after a settle: %+v", l)
			}
			break
		}
	})
}

// A time at which the leader of a queue has recorded nothing has no point, also after that node is back.
func TestActivityHasAGapWhereAQueueWasNotCounted(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := inprocess.Start(t, 3, inprocess.AdminPort, func(c *broker.Config) { testhook.Of(c).DormantFrom = 1 })
		conn := c.Client()
		c.MakeQueue("idle", control.QueueSpec{Replicas: 3})
		c.MakeQueue("jobs", control.QueueSpec{Replicas: 3, Placement: control.PlacementSpec{PreferredLeader: "n2"}})
		p := c.Producer(conn, "jobs", client.ProducerOptions{Want: wire.Replicated(3, wire.Flushed)})
		c.Publish(p, client.Message{})
		c.Check(p.Close(c.Ctx))
		published := time.Now().Add(activity.Step)
		check := func(when string, endsNow bool) {
			for _, path := range []string{"/v1/activity", "/v1/queues/jobs/activity"} {
				points := rig.GetFrom[status.Activity](c, 0, path).Points
				for _, p := range points {
					if p.At > published.UnixMilli() && p.Depth != 1 {
						t.Fatalf("%s, %s has the point %+v", when, path, p)
					}
				}
				if endsNow && (len(points) == 0 || points[len(points)-1].AgeSeconds > 2*activity.Step.Seconds()) {
					t.Errorf("%s, %s has no recent point: %+v", when, path, points)
				}
			}
		}
		time.Sleep(4 * activity.Step)
		check("at first", true)
		c.Stop(1)
		c.Stop(2)
		time.Sleep(6 * activity.Step)
		check("without two nodes", false)
		c.Start(1)
		c.Start(2)
		time.Sleep(6 * activity.Step)
		check("with them again", true)
		time.Sleep(3 * time.Minute)
		check("with dormant queues", true)
	})
}
