//go:build full

package backup

import (
	"strings"
	"testing"
	"time"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/broker/wire/routing"
	"weida/cmd/weida/internal/exit"
	"weida/fuzz/testbed/virtual"
)

// A message leaves its queue while the backup runs, on a way that was made after the backup had listed the resources.
func TestMoveOnANewWayFailsABackup(t *testing.T) {
	t.Parallel()
	bindNew := func(exchange string) func(*testCluster) {
		return func(c *testCluster) {
			c.MakeQueue("target", control.QueueSpec{})
			c.Bind(exchange, control.Binding{Queue: "target"})
		}
	}
	for _, test := range []struct {
		name, source string
		change       func(*testCluster)
		consumed     bool
		deleted      bool
	}{
		{name: "a new queue", source: "jobs", change: bindNew("dead")},
		{name: "a due message", source: routing.DelayQueue("later"), change: bindNew("later")},
		{name: "a new dead-letter queue", source: "jobs", change: func(c *testCluster) {
			c.MakeQueue("target", control.QueueSpec{})
			c.MakeQueue("jobs", control.QueueSpec{Delivery: control.DeliveryPolicy{DeadLetterQueue: "target"}})
		}},
		{name: "a queue that is copied earlier", source: "jobs", change: func(c *testCluster) {
			c.Bind("dead", control.Binding{Queue: "first"})
		}},
		{name: "the source is deleted", source: "jobs", change: bindNew("dead"), deleted: true},
		{name: "the message is settled", source: "jobs", change: bindNew("dead"), consumed: true},
	} {
		virtual.Run(t, test.name, func(t *testing.T) {
			c := startWithAMessageIn(t, test.source)
			_, err := c.backUpAround(func() {
				test.change(c)
				if test.source == "jobs" {
					succeed(t, c.lease("jobs").Reject(c.Ctx))
				}
				c.Until("the message has moved", func() bool { return c.Live(test.source).DeadLettered == 1 })
				if test.deleted {
					c.MakeQueue("first", control.QueueSpec{})
					c.Change(control.Mutation{Verb: control.Delete, Kind: control.KindQueue, Name: "jobs"})
					c.AwaitGone("jobs")
					time.Sleep(2 * time.Minute) // the target looks for the ids of deleted queues
				}
				if test.consumed {
					succeed(t, c.lease("target").Accept(c.Ctx))
					c.Until("it is settled", func() bool { return c.Live("target").Accepted == 1 })
				}
			})
			if test.consumed {
				succeed(t, err)
				return
			}
			if err == nil || exit.Status(err) != exit.Refused || !strings.Contains(err.Error(), "queue/"+test.source) {
				t.Errorf("the backup ends with %v", err)
			}
			if !bodiesOf(t, c.backUpAll())["job"] {
				t.Error("the next backup lacks the message")
			}
		})
	}
}

// startWithAMessageIn stores a message in the queue jobs, or in the delayed exchange later. The dead letters of jobs go
// to the exchange dead. Neither exchange has bindings. The queue first is copied before jobs.
func startWithAMessageIn(t *testing.T, queue string) *testCluster {
	c := startTestCluster(t, 1)
	c.MakeExchange("dead", control.ExchangeFanout)
	c.Change(control.Mutation{
		Verb: control.Create, Kind: control.KindExchange, Name: "later",
		Exchange: &control.ExchangeSpec{Type: control.ExchangeFanout, Delayed: true},
	})
	c.MakeQueue("jobs", control.QueueSpec{Delivery: control.DeliveryPolicy{DeadLetterExchange: "dead"}})
	c.MakeQueue("first", control.QueueSpec{Delivery: control.DeliveryPolicy{DeadLetterQueue: "jobs"}})
	time.Sleep(2 * time.Minute) // the queues' time has run for a while
	m := client.Message{Bytes: []byte("job")}
	if queue == "jobs" {
		_, err := c.client.PublishMessage(c.Ctx, queue, m)
		succeed(t, err)
		return c
	}
	p, err := c.client.ExchangeProducer(c.Ctx, "later", client.ProducerOptions{})
	succeed(t, err)
	m.Headers = wire.Headers{{Key: "x-delay", Value: "5000"}}
	c.Bind("later", control.Binding{Queue: "demo"})
	c.Publish(p, m)
	c.Unbind("later", control.Binding{Queue: "demo"})
	return c
}
