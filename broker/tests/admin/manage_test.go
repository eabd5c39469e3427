//go:build full

package admin_test

import (
	"testing"

	"weida/broker"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/virtual"
)

// An unsubscribed consumer loses its subscription, and what it had goes to others.
func TestUnsubscribe(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		r.DemoProducer(wire.Stored(wire.Flushed)).Put(1, "x")
		r.DemoConsumer("s", 1).Get(0, 1, "x")
		rig.Frame[*wire.Done](r.Ask(&wire.Unsubscribe{Queue: "demo", Subscription: "s"}))
		r.DemoConsumer("t", 1).Get(0, 2, "x")
		rig.Frame[*wire.Done](r.Ask(&wire.Unsubscribe{Queue: "demo", Subscription: "never"}))
		r.Ask(&wire.Unsubscribe{Queue: "demo", Subscription: "~1"}).End(wire.NotAllowed)
		if again := r.DemoConsumer("s", 0); again.Opened.Delivered != 0 || again.Opened.Limit != 0 {
			t.Errorf("a new subscription of an old name: %+v", again.Opened)
		}
	})
}

// A full queue refuses a message and never drops a confirmed one. The refused sequence can be used later.
func TestLimits(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		r.MakeQueue("demo", control.QueueSpec{Limits: control.QueueLimits{Messages: 2}})
		p := r.Named("p")
		p.Say(1, 1, "one")
		p.StoredAt(1, 0)
		p.Say(2, 1, "two")
		p.StoredAt(2, 1)
		p.Say(3, 3, "three")
		p.Refused(3, wire.QueueFull)
		c := r.DemoConsumer("s", 10)
		one := c.Get(0, 1, "one")
		c.Get(1, 1, "two")
		c.Settle(one, wire.Accept, wire.OK)
		p.Say(3, 3, "three")
		p.StoredAt(3, 2)
		c.Get(2, 1, "three")
		r.MakeQueue("demo", control.QueueSpec{Limits: control.QueueLimits{Bytes: 2700, MessageBytes: 2000}})
		p.Say(4, 4, string(rig.Pattern(2001)))
		p.Refused(4, wire.TooLarge)
		p.Say(4, 4, string(rig.Pattern(1999)))
		e := rig.Frame[*wire.Refused](p) // 2 small ones and their accounting are there
		if e.Code != wire.QueueFull {
			t.Errorf("%+v", e)
		}
		r.Reopen()
		p = r.Named("p")
		p.Say(4, 4, string(rig.Pattern(1999)))
		p.Refused(4, wire.QueueFull)
	})
}

// Where messages race for the last place, the log decides: never more than the limit, each answered.
func TestLogEnforcesLimits(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		r.MakeQueue("demo", control.QueueSpec{Limits: control.QueueLimits{Messages: 10}})
		p := r.DemoProducer(wire.Stored(wire.Flushed))
		var all []wire.Frame
		for seq := uint64(1); seq <= 100; seq++ {
			all = append(all, &wire.Publish{Seq: seq, Low: 1, Body: []byte("x")})
		}
		p.Send(all...)
		confirmed, refused := uint64(0), 0
		for confirmed+uint64(refused) < 100 {
			switch f := p.Next().(type) {
			case *wire.EvidenceFrame:
				confirmed += f.Count
			case *wire.Refused:
				refused++
				if f.Code != wire.QueueFull {
					t.Fatalf("%+v", f)
				}
			default:
				t.Fatalf("%+v", f)
			}
		}
		if confirmed != 10 {
			t.Errorf("%d confirmed in a queue for 10", confirmed)
		}
	})
}

// A queue does not promise messages that its node would refuse.
func TestMessageBytesBeyondTheNode(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t, func(c *broker.Config) { c.MessageMax = 1000 })
		result, err := r.Nodes[0].Mutate(r.Ctx, control.Mutation{
			Verb: control.Apply, Kind: control.KindQueue, Name: "demo",
			Queue: &control.QueueSpec{Limits: control.QueueLimits{MessageBytes: 1001}},
		})
		if err != nil || result.Err == nil || result.Err.Field != "spec.limits.messageBytes" {
			t.Errorf("%+v, %v", result, err)
		}
		if q := r.Queue("demo"); q.Metadata.Generation != 1 {
			t.Errorf("%+v", q.Metadata)
		}
	})
}

// A full queue still confirms the retry of a message that it has.
func TestRetryIntoAFullQueue(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		r.MakeQueue("demo", control.QueueSpec{Limits: control.QueueLimits{Messages: 1}})
		p := r.Named("p")
		p.Say(1, 1, "one")
		p.StoredAt(1, 0)
		p = r.Named("p")
		p.Say(1, 1, "one")
		p.StoredAt(1, 0)
		p.Say(2, 1, "two")
		p.Refused(2, wire.QueueFull)
	})
}
