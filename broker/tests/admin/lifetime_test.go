//go:build full

package admin_test

import (
	"strings"
	"testing"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/broker/wire/deaths"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

func withLifetime(replicas int, l control.Lifetime) control.QueueSpec {
	return control.QueueSpec{Replicas: replicas, Lifetime: l}
}

// A queue gets its lifetime while it has a consumer, so that no test depends on the speed of the machine.
func TestUnusedQueuesAreDeleted(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := inprocess.Start(t, 1, inprocess.Seedless)
		conn, brief := c.Client(), control.Lifetime{Expires: control.Duration(time.Millisecond)}
		c.MakeQueue("never consumed", withLifetime(1, control.Lifetime{AutoDelete: true}))
		consumers := make(map[string]*client.Consumer)
		for name, l := range map[string]control.Lifetime{"auto": {AutoDelete: true}, "expires": brief} {
			c.MakeQueue(name, control.QueueSpec{})
			consumers[name] = c.Consumer(conn, name, client.ConsumerOptions{})
			c.MakeQueue(name, withLifetime(1, l))
		}
		left := time.Now()
		consumers["auto"].Close()
		if c.AwaitGone("auto"); time.Since(left) < control.AutoDeleteAfter {
			t.Errorf("the queue was deleted after %v", time.Since(left))
		}
		for _, name := range []string{"never consumed", "expires"} {
			if q := c.Queue(name); q.Status.Phase != control.Ready {
				t.Errorf("%s: %+v", name, q)
			}
		}
		_, err := conn.Publish(c.Ctx, "expires", []byte("no drain waits for it"))
		c.Check(err)
		consumers["expires"].Close()
		c.AwaitGone("expires")
	})
}

// The node that has seen the consumer stops. The others, or its next start, must delete the queue.
func TestLifetimeOutlastsTheLeader(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := inprocess.Start(t, 3)
		for name, replicas := range map[string]int{"replicated": 3, "owned": 1} {
			spec := withLifetime(replicas, control.Lifetime{AutoDelete: true})
			spec.Placement = control.PlacementSpec{Nodes: []string{"n1"}, PreferredLeader: "n1"}
			c.MakeQueue(name, spec)
			defer c.Consumer(c.Client(0), name, client.ConsumerOptions{Patience: -1}).Close()
		}
		owner := control.Exclusive{Node: "n1", Incarnation: 1, Connection: 1}
		c.MakeQueue("exclusive", withLifetime(1, control.Lifetime{Exclusive: owner}))
		c.Restart(0)
		for _, name := range []string{"exclusive", "replicated", "owned"} {
			c.AwaitGone(name)
		}
	})
}

// take returns the next delivery of a queue.
func take(c *inprocess.Cluster, conn *client.Client, queue string) *client.Delivery {
	for {
		for d := range c.Each(conn.Receive(c.Ctx, queue, client.ReceiveOptions{Wait: time.Second})) {
			return d
		}
	}
}

func TestRetryLoopCountsDeaths(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := inprocess.Start(t, 1, inprocess.Seedless, inprocess.AdminPort)
		conn := c.Client()
		c.MakeQueue("shop/work", control.QueueSpec{Delivery: control.DeliveryPolicy{DeadLetterExchange: "shop/retry"}})
		c.MakeQueue("shop/wait", control.QueueSpec{Delivery: control.DeliveryPolicy{
			DeadLetterQueue: "shop/work", TTL: control.Duration(time.Millisecond),
		}})
		for _, m := range []client.Message{
			{Bytes: []byte("unroutable"), Headers: wire.Headers{{Key: wire.HeaderRoutingKey, Value: "other"}}},
			{Bytes: []byte("job"), TTL: time.Hour},
		} {
			_, err := conn.PublishMessage(c.Ctx, "shop/work", m)
			c.Check(err)
			c.Check(take(c, conn, "shop/work").Reject(c.Ctx))
		}
		troubled := func(text string) {
			c.Until(text, func() bool { return strings.Contains(c.Live("shop/work").DeadLetterTrouble, text) })
		}
		troubled(`exchange "shop/retry" does not exist`)
		c.MakeExchange("shop/retry", control.ExchangeDirect, control.Binding{Queue: "shop/wait", Key: "work"})
		troubled(`1 cannot be moved: the routing key "other"`)
		for round := uint64(1); round <= 3; round++ {
			d := take(c, conn, "shop/work")
			list := deaths.Of(d.Headers)
			if len(list) != 2 || list[0].Time == 0 || list[1].Time == 0 {
				t.Fatalf("round %d: %v", round, d.Headers)
			}
			waited := deaths.Death{
				Queue: "shop/wait", Reason: wire.ReasonExpired, Count: round, Time: list[0].Time,
				Exchange: "shop/retry", RoutingKey: "work",
			}
			rejected := deaths.Death{Queue: "shop/work", Reason: wire.ReasonRejected, Count: round, Time: list[1].Time}
			if string(c.Body(d)) != "job" || list[0] != waited || list[1] != rejected {
				t.Fatalf("round %d: %+v", round, list)
			}
			c.Check(d.Reject(c.Ctx))
		}
	})
}

func TestRedriveUndoesADeadLetterExchange(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := inprocess.Start(t, 1, inprocess.Seedless, inprocess.AdminPort, inprocess.AdminRole)
		conn := c.Client()
		c.MakeQueue("failed", control.QueueSpec{})
		c.MakeQueue("work", control.QueueSpec{Delivery: control.DeliveryPolicy{
			DeadLetterExchange: "dead", DeadLetterRoutingKey: "all",
		}})
		c.MakeExchange("in", control.ExchangeFanout, control.Binding{Queue: "work"})
		c.MakeExchange("dead", control.ExchangeDirect, control.Binding{Queue: "failed", Key: "all"})
		_, err := conn.PublishToExchange(c.Ctx, "in", client.Message{RoutingKey: "own", TTL: time.Millisecond})
		c.Check(err)
		c.Until("the dead letter has arrived", func() bool { return c.Live("failed").Ready == 1 })
		for d := range c.Each(conn.Peek(c.Ctx, "failed", client.PeekOptions{})) {
			if d.Exchange() != "dead" || d.RoutingKey() != "all" {
				t.Errorf("the dead letter has %v", d.Headers)
			}
		}
		_, err = c.Admin(0).Redrive(c.Ctx, "failed", adminclient.RedriveOptions{})
		c.Check(err)
		if d := take(c, conn, "work"); d.Exchange() != "in" || d.RoutingKey() != "own" || len(d.Headers) != 2 {
			t.Errorf("the redriven message has %v", d.Headers)
		}
	})
}
