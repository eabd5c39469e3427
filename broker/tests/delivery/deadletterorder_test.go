//go:build full

package delivery_test

import (
	"fmt"
	"testing"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/relay"
	"weida/fuzz/testbed/virtual"
)

// expireRouted publishes the message with a number. It dies at once, and has a routing key.
func expireRouted(r *rig.Cluster, conn *client.Client, queue string, number int, key string) {
	r.T.Helper()
	_, err := conn.PublishMessage(r.Ctx, queue, client.Message{
		Bytes: fmt.Append(nil, "message ", number), TTL: time.Millisecond,
		Headers: wire.Headers{{Key: wire.HeaderRoutingKey, Value: key}},
	})
	r.Check(err)
}

// One target gets all dead letters and another a third, whichever of them comes first in a route.
func TestDeadLettersReachEachTargetInOrder(t *testing.T) {
	t.Parallel()
	for _, names := range [][]string{{"all", "some"}, {"some", "all"}} {
		virtual.Run(t, names[0], func(t *testing.T) {
			r := rig.NewCluster(t, 1, inprocess.Seedless)
			for _, name := range names {
				r.MakeQueue(name, control.QueueSpec{})
			}
			r.MakeQueue("jobs", control.QueueSpec{Delivery: control.DeliveryPolicy{DeadLetterExchange: "dead"}})
			conn := r.Client(0)
			for i := range 12 {
				expireRouted(r, conn, "jobs", i, fmt.Sprint("k", i%3))
			}
			r.Until("all are dead", func() bool { return r.Live("jobs").Dead == 12 })
			time.Sleep(10 * time.Millisecond)
			r.MakeExchange("dead", control.ExchangeTopic,
				control.Binding{Queue: "all", Key: "#"}, control.Binding{Queue: "some", Key: "k1"})
			r.Until("all have moved", func() bool { return r.Live("jobs").DeadLettered == 12 })
			r.ConsumeNumbered(conn, "all", 12)
			if got := fmt.Sprint(r.Consume(conn, "some", 4)); got != "[message 1 message 4 message 7 message 10]" {
				t.Errorf("the second target got %s", got)
			}
		})
	}
}

// Messages that are rejected against their order reach the dead-letter queue in the order of their deaths. Some wait
// for it during a restart.
func TestDeadLettersKeepTheOrderOfDeaths(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 1, inprocess.Seedless)
		r.MakeQueue("jobs", control.QueueSpec{Delivery: control.DeliveryPolicy{DeadLetterQueue: "failed"}})
		conn, order := r.Client(0), []int{3, 0, 4, 2, 1}
		p := r.Producer(conn, "jobs", client.ProducerOptions{Want: rig.Flushed})
		for _, number := range order {
			r.PublishNumbered(p, number, 1)
		}
		held := make(map[string]*client.Delivery)
		k := r.Consumer(conn, "jobs", client.ConsumerOptions{Subscription: "s"})
		for d := range r.Each(k.Deliveries(r.Ctx)) {
			if held[string(r.Body(d))] = d; len(held) < len(order) {
				continue
			}
			for number := range order {
				r.Check(held[fmt.Sprint("message ", number)].Reject(r.Ctx))
			}
			break
		}
		k.Close()
		r.Restart(0)
		r.MakeQueue("failed", control.QueueSpec{})
		r.ConsumeNumbered(r.Client(0), "failed", len(order))
	})
}

// The only node of one target stops answering during a move, before or after it has stored the message. The other
// target goes on, also after a restart of the source. The first then gets each message once and in order.
func TestFrozenTargetDelaysNoOther(t *testing.T) {
	t.Parallel()
	for name, cut := range map[string]func(from, to int) bool{
		"nothing arrives":    relay.Isolate(2, false),
		"nothing comes back": func(from, _ int) bool { return from == 2 },
	} {
		virtual.Run(t, name, func(t *testing.T) {
			c := inprocess.Relay(inprocess.New(t, 3))
			c.StartAll()
			r := &rig.Cluster{Cluster: c.Cluster}
			r.AwaitNewestVersion()
			r.MakeQueue("healthy", rig.On("n1"))
			r.MakeQueue("frozen", rig.On("n3"))
			r.MakeExchange("dead", control.ExchangeTopic,
				control.Binding{Queue: "healthy", Key: "both"}, control.Binding{Queue: "frozen", Key: "#"})
			spec := rig.On("n1")
			spec.Delivery.DeadLetterExchange = "dead"
			r.MakeQueue("jobs", spec)
			conn, uid := r.Dial(c.OptionsFrom(0)), r.Queue("healthy").Metadata.UID
			expireRouted(r, conn, "jobs", 0, "one")
			r.Until("the mover has its producer", func() bool { return r.Live("jobs").DeadLettered == 1 })
			c.Network.Set(relay.Faults{Cut: cut})
			expireRouted(r, conn, "jobs", 1, "one")
			time.Sleep(100 * time.Millisecond)
			for i, limit := range []time.Duration{4 * time.Second, time.Second, time.Second, 2 * time.Second} {
				if i == 3 {
					r.Restart(0)
					conn = r.Dial(c.OptionsFrom(0))
				}
				expireRouted(r, conn, "jobs", 2+i, "both")
				time.Sleep(limit)
				if live, _ := r.Nodes[0].Live(uid); live.In != uint64(i+1) {
					t.Fatalf("after %v, the healthy target has %d of %d messages", limit, live.In, i+1)
				}
				time.Sleep(3 * time.Second)
			}
			c.Network.Set(relay.Faults{})
			r.Until("all have moved", func() bool { return r.Live("jobs").DeadLettered == 6 })
			if a, b := r.Live("healthy").In, r.Live("frozen").In; a != 4 || b != 6 {
				t.Errorf("the targets have got %d and %d copies", a, b)
			}
			r.ConsumeNumbered(r.Dial(c.OptionsFrom(2)), "frozen", 6)
		})
	}
}

// A redrive waits for a target that does not answer. The queue's dead letters go on, and the redrive then completes.
func TestRedriveToFrozenTargetDelaysNoDeadLetter(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := inprocess.Relay(inprocess.New(t, 3, inprocess.AdminPort))
		c.StartAll()
		r := &rig.Cluster{Cluster: c.Cluster}
		r.AwaitNewestVersion()
		r.MakeQueue("healthy", rig.On("n1"))
		r.MakeQueue("frozen", rig.On("n3"))
		spec := rig.On("n1")
		spec.Delivery.DeadLetterQueue = "healthy"
		r.MakeQueue("jobs", spec)
		conn, uid, api := r.Dial(c.OptionsFrom(0)), r.Queue("healthy").Metadata.UID, r.Admin(0)
		_, err := conn.PublishMessage(r.Ctx, "jobs", client.Message{Bytes: []byte("message 0")})
		r.Check(err)
		c.Network.Set(relay.Faults{Cut: relay.Isolate(2, false)})
		done := make(chan error, 1)
		go func() {
			_, err := api.Redrive(r.Ctx, "jobs", adminclient.RedriveOptions{To: "frozen"})
			done <- err
		}()
		time.Sleep(2 * time.Second)
		expireRouted(r, conn, "jobs", 1, "any")
		time.Sleep(time.Second)
		if live, _ := r.Nodes[0].Live(uid); live.In != 1 {
			t.Errorf("the healthy target has %d messages", live.In)
		}
		c.Network.Set(relay.Faults{})
		r.Check(<-done)
		if in := r.Live("frozen").In; in != 1 {
			t.Errorf("the target of the redrive has got %d messages", in)
		}
	})
}
