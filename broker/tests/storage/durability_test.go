//go:build full

package storage_test

import (
	"errors"
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/tier"
	"weida/fuzz/testbed/virtual"
)

// The durability changes in both directions, also together with the replicas, while a producer goes on. Every
// confirmed message is there once and in order, and the evidence follows the spec.
func TestDurabilityChanges(t *testing.T) {
	tier.Search(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 3)
		r.AwaitNewestVersion()
		r.MakeQueue("q", control.QueueSpec{Replicas: 3})
		c := r.Client()
		p := r.Producer(c, "q", client.ProducerOptions{ID: "p", Want: wire.Stored(wire.Written), Patience: inprocess.Timeout})
		var last atomic.Pointer[wire.Evidence]
		stop := r.KeepPublishing(p, 0, func(res client.Result) { last.Store(&res.Evidence) })
		levels := map[control.Durability]wire.Persistence{control.Written: wire.Written, control.Flushed: wire.Flushed}
		for _, spec := range []control.QueueSpec{
			{Replicas: 3, Durability: control.Written},
			{Replicas: 3, Durability: control.Flushed},
			{Replicas: 1, Durability: control.Written},
			{Replicas: 3, Durability: control.Written},
			{Replicas: 1, Durability: control.Flushed},
			{Replicas: 3, Durability: control.Written},
		} {
			r.MakeQueue("q", spec)
			last.Store(nil)
			r.Until(fmt.Sprintf("the evidence is that of %+v", spec), func() bool {
				e := last.Load()
				return t.Failed() || e != nil && (spec.Replicas == 1 && e.Replicas == 1 ||
					spec.Replicas > 1 && e.Replicas > 1 && e.Persistence == levels[spec.Durability])
			})
		}
		r.ConsumeNumbered(c, "q", stop())
	})
}

// A default follows the queue's durability. A request for flushed is refused while the queue is written, also on a
// producer that was opened before.
func TestDefaultWantsFollowTheDurability(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewHTTP(t, 1)
		r.AwaitNewestVersion()
		c, u := r.Client(), r.Keyless(0)
		p := r.Producer(c, "q", client.ProducerOptions{Want: wire.Stored(wire.Flushed)})
		defaults := func() (flushed bool) {
			res, err := c.Publish(r.Ctx, "q", []byte("a"))
			r.Check(err)
			return *u.Post(rig.OnQ, "b").Evidence.Flushed && res.Evidence.Persistence == wire.Flushed
		}
		if !defaults() {
			t.Error("the defaults are not flushed")
		}

		r.MakeQueue("q", control.QueueSpec{Durability: control.Written})
		defaults()
		if res, err := p.Publish(r.Ctx, client.Message{}); err != nil || res.Err == nil || res.Err.Code != wire.NotOffered {
			t.Errorf("the open producer got %+v, %v", res, err)
		}
		_, err := c.PublishMessage(r.Ctx, "q", client.Message{Want: wire.Stored(wire.Flushed)})
		if e, ok := errors.AsType[*wire.Error](err); !ok || e.Code != wire.NotOffered {
			t.Errorf("PublishMessage returned %v", err)
		}
		u.Want(http.StatusBadRequest, wire.NotOffered, "POST", rig.OnQ+"?want=stored:flushed", "c")
		if in := r.Live("q").In; in != 4 {
			t.Errorf("the queue took %d messages, want 4", in)
		}

		r.MakeQueue("q", control.QueueSpec{})
		if res, err := p.Publish(r.Ctx, client.Message{}); err != nil || res.Outcome != client.OK {
			t.Errorf("the open producer got %+v, %v", res, err)
		}
		r.Until("the defaults are flushed again", defaults)
	})
}

// Dead messages move between written queues of several replicas.
func TestDeadLettersOfWrittenReplicas(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 3)
		r.AwaitNewestVersion()
		spec := control.QueueSpec{Replicas: 3, Durability: control.Written}
		r.MakeQueue("dead", spec)
		spec.Delivery = control.DeliveryPolicy{DeadLetterQueue: "dead", TTL: control.Duration(time.Millisecond)}
		r.MakeQueue("q", spec)
		c := r.Client()
		r.Until("a message is published", func() bool {
			_, err := c.Publish(r.Ctx, "q", []byte("late"))
			return err == nil
		})
		if got := r.Consume(c, "dead", 1); got[0] != "late" {
			t.Errorf("the dead-letter queue holds %q", got)
		}
	})
}
