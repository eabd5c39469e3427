package cluster_test

import (
	"slices"
	"testing"
	"time"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/broker/wire/routing"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

// heldDelays is a cluster at the previous version. Its delayed exchange "later" leads to the queues "free" and "full".
// The second one has a message, and room for no other.
type heldDelays struct{ *rig.Cluster }

func startHeldDelays(t *testing.T) heldDelays {
	r := heldDelays{rig.NewCluster(t, 3, rig.Holding, inprocess.AdminRole)}
	r.Registered(0)
	r.MakeQueue("free", control.QueueSpec{Replicas: 3})
	r.MakeQueue("full", control.QueueSpec{Replicas: 3, Limits: control.QueueLimits{Messages: 1}})
	r.Store(r.Client(), "full", client.Message{Bytes: []byte("filler")})
	r.makeDelayed("later")
	r.Bind("later", control.Binding{Queue: "free"}, control.Binding{Queue: "full"})
	return r
}

func (r heldDelays) makeDelayed(name string) {
	r.Change(control.Mutation{
		Verb: control.Create, Kind: control.KindExchange, Name: name,
		Exchange: &control.ExchangeSpec{Type: control.ExchangeFanout, Delayed: true},
	})
}

func (r heldDelays) raise() {
	for i := range r.Nodes {
		r.Configs[i].HoldVersion = 0
		r.Restart(i)
	}
	r.AwaitNewestVersion()
	time.Sleep(10 * time.Second)
}

func (r heldDelays) makeRoom() {
	r.ApplyQueue("full", control.QueueSpec{Replicas: 3})
	time.Sleep(time.Second)
}

// wantIn checks all that a queue gets within a minute.
func (r heldDelays) wantIn(queue string, want ...string) {
	r.T.Helper()
	time.Sleep(time.Minute)
	if got := r.Consume(r.Client(), queue, int(r.Live(queue).In)); !slices.Equal(got, want) {
		r.T.Errorf("%s has got %q, want %q", queue, got, want)
	}
}

func delayed(body string) client.Message {
	return client.Message{Bytes: []byte(body), Headers: wire.Headers{{Key: "x-delay", Value: "1000"}}}
}

// kill makes a message a dead letter of an exchange.
func (r heldDelays) kill(exchange string, m client.Message) {
	r.MakeQueue("source", control.QueueSpec{Replicas: 3, Delivery: control.DeliveryPolicy{
		DeadLetterExchange: exchange, TTL: control.Duration(time.Second),
	}})
	r.Store(r.Client(), "source", m)
	time.Sleep(10 * time.Second)
}

func TestDeadLetterWithOneOfTwoCopiesOutlastsTheUpgrade(t *testing.T) {
	t.Parallel()
	for name, blocked := range map[string]bool{"with a delay queue": false, "without one": true} {
		virtual.Run(t, name, func(t *testing.T) {
			r := startHeldDelays(t)
			if blocked {
				r.MakeQueue(routing.DelayQueue("later"), control.QueueSpec{})
			}
			r.kill("later", delayed("dead"))
			r.raise()
			r.makeRoom()
			r.wantIn("free", "dead")
			r.wantIn("full", "filler", "dead")
		})
	}
}

// The dead letter has its copy in a queue beside the delayed exchange, whose own queue cannot be created yet.
func TestDeadLetterWaitsForTheQueueOfItsDelayedExchange(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := startHeldDelays(t)
		r.Unbind("later", control.Binding{Queue: "free"})
		r.MakeExchange("dead", control.ExchangeFanout, control.Binding{Queue: "free"}, control.Binding{Exchange: "later"})
		r.MakeQueue(routing.DelayQueue("later"), control.QueueSpec{})
		r.kill("dead", delayed("dead"))
		r.raise()
		r.makeRoom()
		r.Change(control.Mutation{Verb: control.Delete, Kind: control.KindQueue, Name: routing.DelayQueue("later")})
		r.wantIn("full", "filler", "dead")
		r.wantIn("free", "dead")
	})
}

// The first attempt reaches only one queue. The retry follows the upgrade, and a new message follows the retry.
func TestRetryOfADelayedMessageAcrossTheUpgrade(t *testing.T) {
	t.Parallel()
	for name, producer := range map[string]string{"key": "", "sequence": "p"} {
		virtual.Run(t, name, func(t *testing.T) {
			r := startHeldDelays(t)
			publish := func(seq uint64, body string, want client.Outcome) {
				t.Helper()
				p, err := r.Client().ExchangeProducer(r.Ctx, "later", client.ProducerOptions{ID: producer})
				r.Check(err)
				m := delayed(body)
				if producer == "" {
					m.IdempotencyKey = body
				} else {
					m.Seq = seq
					m.Low = 1
				}
				answered := make(chan client.Result, 1)
				r.Check(p.Send(r.Ctx, m, func(res client.Result) { answered <- res }))
				if res := <-answered; res.Outcome != want {
					t.Fatalf("%s: %+v", body, res)
				}
			}
			publish(1, "old", client.Partial)
			r.raise()
			r.makeRoom()
			for range 2 {
				publish(1, "old", client.OK)
				publish(2, "new", client.OK)
			}
			r.wantIn("free", "old", "new")
			r.wantIn("full", "filler", "old", "new")
			if held := r.Live(routing.DelayQueue("later")).In; held != 1 {
				t.Errorf("the exchange has held %d messages", held)
			}
		})
	}
}
