//go:build system

package interop

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"testing"

	goamqp "github.com/Azure/go-amqp"

	"weida/broker/connector/driver"
	"weida/broker/control"
	"weida/fuzz/testbed/tier"
)

// These cases restart the broker or the node, so they run one after the other.
func TestArtemisRestarts(t *testing.T) {
	tier.Long(t)
	a := useArtemis(t)
	t.Run("durable", func(t *testing.T) { artemisDurable(a, newRig(t, 1)) })
	t.Run("sizes", func(t *testing.T) { artemisSizes(a, newRig(t, 1)) })
	t.Run("delivery attempts", func(t *testing.T) { artemisDeliveryAttempts(a, newRig(t, 1)) })
}

// artemisDurable shows that only a durable message in a durable queue survives a kill. The outcome is the same for all.
func artemisDurable(a *artemis, r *rig) {
	durable, transient, volatile := a.newCase(r, sink, "plain"), a.newCase(r, sink, "plain"), a.newCase(r, sink, "plain")
	durable.createRemote()
	transient.createRemote()
	transient.spec.Policy["durable"] = "false"
	volatile.declare(`,"durable":false`)
	for _, c := range []artemisCase{durable, transient, volatile} {
		c.pass(5)
		c.holds(5)
		if s, err := c.state(); err != nil || !slices.Contains(s.Activity.Losses, driver.LossRestart) {
			r.t.Errorf("the status does not name the loss: %+v, %v", s.Activity, err)
		}
	}
	r.step("restart Artemis", a.Restart)
	durable.arrived(5)
	transient.holds(0)
	volatile.degraded(driver.NotFound)

	// A source without flushed evidence takes the first message, and leaves the durable ones.
	c := a.newCase(r, source, "twice")
	c.createRemote()
	first := goamqp.NewMessage(numberedBody(0))
	r.step("send", func(ctx context.Context) error { return a.send(ctx, c.remote, first) })
	c.feed(numbered(1, 5))
	right := c.spec
	c.spec.Evidence, c.spec.Loss = "stored:written", "duplicates,power-cut"
	c.apply()
	staysStopped(c.flow, "amqp:precondition-failed", 1)
	c.holds(4)
	c.spec = right
	c.apply()
	c.arrived(5)
}

// artemisSizes sends bodies around the sizes of go-amqp's frame, amqpMinLargeMessageSize, Artemis's frame, its
// journal's buffer and file, and one above what a source prefetches. They wait in Artemis while it is killed.
func artemisSizes(a *artemis, r *rig) {
	list := []message{{}}
	for _, limit := range []int{64 << 10, 100 << 10, 128 << 10, 490 << 10, 2 << 20} {
		for _, size := range []int{limit - 400, limit - 200, limit - 100, limit, limit + 1} {
			list = append(list, message{Body: bytes.Repeat(numberedBody(size), size/bodySize+1)[:size]})
		}
	}
	list = append(list, message{Body: bytes.Repeat(numberedBody(1), 17<<20/bodySize)})
	large := control.QueueSpec{Limits: control.QueueLimits{MessageBytes: 32 << 20}}
	out := r.newFlow(a, sink)
	out.create(large)
	out.feed(list)
	out.apply()
	r.within("the sink has moved all messages", out.hasMoved(len(list)))
	r.step("restart Artemis", a.Restart)
	in := r.flowBetween(a, source, uniqueName("back"), out.remote)
	r.createQueue(in.spec.Queue, large)
	in.apply()
	r.within("the source has moved all messages", in.hasMoved(len(list)))
	var got []message
	r.must(r.peek(in.spec.Queue, new(uint64), func(m message) { got = append(got, m) }))
	if !slices.EqualFunc(got, list, func(a, b message) bool { return bytes.Equal(a.Body, b.Body) }) {
		r.t.Errorf("the %d bodies differ from the %d that were sent", len(got), len(list))
	}
}

// artemisDeliveryAttempts restarts a node whose queues are full. The address twice drops a message at its second failed
// delivery, so it allows any number of orderly stops and one kill.
func artemisDeliveryAttempts(a *artemis, r *rig) {
	twice, unlimited := a.newCase(r, source, "twice"), a.newCase(r, source, "unlimited")
	for _, c := range []artemisCase{twice, unlimited} {
		r.applyQueue(c.spec.Queue, control.QueueSpec{Limits: control.QueueLimits{Messages: 5}})
		c.createRemote()
		c.feed(numbered(0, 20))
		c.apply()
	}
	restart := func(end func() error, waiting ...artemisCase) {
		for _, c := range waiting {
			amqpRetries(c.flow, "QueueFull", "", 1)
			c.within("the source has an unsettled message", func() error {
				if got := c.manage("queue."+c.remote, "getDeliveringCount"); got == "[0]" {
					return fmt.Errorf("the count is %s", got)
				}
				return nil
			})
		}
		r.must(end())
		r.must(r.Start(r.Nodes[0]))
	}
	finish := func(c artemisCase) {
		r.applyQueue(c.spec.Queue, control.QueueSpec{})
		c.arrived(20)
	}
	for range 3 {
		restart(r.Nodes[0].Stop, twice, unlimited)
	}
	restart(r.Nodes[0].Kill, twice, unlimited)
	finish(twice)
	for range 2 {
		restart(r.Nodes[0].Kill, unlimited)
	}
	finish(unlimited)
}
