package admin_test

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

// Each request goes to another node, which must judge by what the others have committed.
func TestAdminAPINeedsConsent(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c, ctx := inprocess.Start(t, 3, inprocess.AdminPort), t.Context()
		spec := control.QueueSpec{Delivery: control.DeliveryPolicy{MaxAttempts: 9}}
		for node, spec := range []control.QueueSpec{{}, spec} {
			it, err := c.Admin(node).ApplyQueue(ctx, "q", spec)
			c.Check(err)
			if got := adminclient.As[control.Queue](it).Spec.Replicas; got != 3 {
				t.Fatalf("after apply %d the queue has %d replicas", node+1, got)
			}
		}
		c.Check(c.Any().AwaitQueue(ctx, "q"))
		conn := c.Client()
		c.Publish(c.Producer(conn, "q", client.ProducerOptions{Want: wire.Stored(wire.Flushed)}), client.Message{})
		consumer := c.Consumer(conn, "q", client.ConsumerOptions{Subscription: "s", Credit: 1})
		for range c.Each(consumer.Deliveries(ctx)) {
			break
		}

		spec.Delivery.TTL = control.Duration(time.Hour)
		_, applied := c.Admin(2).ApplyQueue(ctx, "q", spec)
		_, deleted := c.Admin(0).Delete(ctx, control.KindQueue, "q", adminclient.DeleteOptions{})
		_, ended := c.Admin(1).EndUsers(ctx, "q", "subscriptions", adminclient.EndOptions{ID: "s"})
		for what, err := range map[string]error{"apply": applied, "deletion": deleted, "end of the subscription": ended} {
			if !adminclient.HasCode(err, wire.NeedsConsent) || len(adminclient.HarmsOf(err)) != 1 {
				t.Errorf("the %s gets %v", what, err)
			}
		}
		if q := c.Queue("q"); q.Spec.Delivery.TTL != 0 || q.Metadata.DeletionTimestamp != 0 || c.Live("q").Unsettled != 1 {
			t.Fatalf("the refusals have left %+v", q)
		}
		shown := adminclient.WithConsent(ctx, adminclient.HarmsOf(applied)...)
		fewerCopies := spec
		fewerCopies.Replicas = 1
		if _, err := c.Admin(2).ApplyQueue(shown, "q", fewerCopies); !adminclient.HasCode(err, wire.NeedsConsent) {
			t.Errorf("a kind of harm that was not shown gets %v", err)
		}
		_, err := c.Admin(2).ApplyQueue(shown, "q", spec)
		c.Check(err)
	})
}

// A node proposes an apply with the version that it has judged. That must cost no caller a conflict.
func TestConcurrentAppliesOfOneQueue(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := inprocess.Start(t, 3, inprocess.AdminPort)
		var all sync.WaitGroup
		for i := range 12 {
			all.Go(func() {
				spec := control.QueueSpec{Limits: control.QueueLimits{Messages: uint64(i + 1)}}
				if _, err := c.Admin(i%3).ApplyQueue(t.Context(), "q", spec); err != nil {
					t.Error(fmt.Errorf("apply %d: %w", i, err))
				}
			})
		}
		all.Wait()
	})
}

func TestEmbeddedNodeResolvesReplicas(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := inprocess.Start(t, 3)
		for attempts := range uint64(2) {
			spec := control.QueueSpec{Delivery: control.DeliveryPolicy{MaxAttempts: attempts}}
			c.Check(c.Any().MakeQueue(t.Context(), "q", spec))
			if got := c.Queue("q").Spec.Replicas; got != 3 {
				t.Fatalf("after apply %d the queue has %d replicas", attempts+1, got)
			}
		}
	})
}
