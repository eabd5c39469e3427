//go:build full

package delivery_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"weida/broker"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/virtual"
)

// A queue is ready only when its log has the policy, so that its first message is treated as all others are.
func TestReadyQueueHasItsPolicy(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewHTTP(t, 3)
		r.AddClient("shop", control.ClientSpec{}) // it waits for the cluster version
		for i := range 4 {
			name := fmt.Sprint("q", i)
			spec := control.QueueSpec{Replicas: 1 + i%2*2, Delivery: control.DeliveryPolicy{MaxAttempts: 3}}
			r.MakeQueue(name, spec)
			if !slices.ContainsFunc(r.Nodes, func(n *broker.Node) bool {
				q := rig.ReplicaOf(n, name)
				return q != nil && q.Policy() == engine.PolicyOf(&spec)
			}) {
				t.Errorf("%s is ready, and no replica has its policy", name)
			}
		}
	})
}

// Without the control group a queue with a policy starts and serves. Its leader cannot know whether its registry is out
// of date, so it keeps the policy that the log has until the control group confirms the spec.
func TestPolicyWithoutTheControlGroup(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewHTTP(t, 3)
		r.AddClient("shop", control.ClientSpec{})
		spec := control.QueueSpec{Replicas: 1, Delivery: control.DeliveryPolicy{TTL: control.Duration(time.Hour)}}
		r.MakeQueue("jobs", spec)
		owner := slices.IndexFunc(r.Nodes, func(n *broker.Node) bool { return rig.ReplicaOf(n, "jobs") != nil })
		r.Check(r.Nodes[owner].AwaitQueue(r.Ctx, "jobs")) // its own registry must have the queue as ready
		r.StopAll()
		serves := func() *engine.Queue {
			t.Helper()
			r.Start(owner)
			c := r.Client(owner)
			defer c.Close()
			p := r.Producer(c, "jobs", client.ProducerOptions{Want: wire.Stored(wire.Flushed)})
			res, err := p.Publish(r.Ctx, client.Message{Bytes: []byte("x"), Delay: time.Millisecond})
			if r.Check(err); res.Outcome != client.OK {
				t.Fatalf("%+v, %v", res, res.Err)
			}
			if got := r.Consume(c, "jobs", 1); !slices.Equal(got, []string{"x"}) {
				t.Fatalf("received %q", got)
			}
			return rig.ReplicaOf(r.Nodes[owner], "jobs")
		}
		newer := queue.Policy{MaxAttempts: 7} // as from a leader with a newer registry
		if _, err := serves().Ask(r.Ctx, queue.Command{Kind: queue.SetPolicy, Policy: &newer}); err != nil {
			t.Fatal(err)
		}
		r.Stop(owner)
		q := serves()
		if got := q.Policy(); got != newer {
			t.Fatalf("the policy of an unconfirmed spec was written: %+v", got)
		}
		r.Start((owner + 1) % 3)
		r.Until("the log has the confirmed policy", func() bool { return q.Policy() == engine.PolicyOf(&spec) })
	})
}
