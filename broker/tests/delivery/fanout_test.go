//go:build full

package delivery_test

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/tier"
	"weida/fuzz/testbed/virtual"
)

// fleet is a node with many queues, which are bound to the fanout "all".
type fleet struct {
	*inprocess.Cluster
	size int
}

func startFleet(t *testing.T, size int) fleet {
	f := fleet{inprocess.Start(t, 1, inprocess.Seedless, inprocess.AdminRole, rig.Declaring), size}
	f.Ctx = t.Context() // the test outlasts the usual deadline
	bindings := make([]control.Binding, size)
	for i := range bindings {
		bindings[i].Queue = fmt.Sprint("subscriber-", i)
	}
	for some := range slices.Chunk(bindings, 100) {
		var made sync.WaitGroup
		for _, b := range some {
			made.Go(func() { f.MakeQueue(b.Queue, control.QueueSpec{}) })
		}
		made.Wait()
	}
	f.MakeExchange("all", control.ExchangeFanout, bindings...)
	return f
}

// having counts the subscribers that have got a number of messages.
func (f fleet) having(messages uint64) (n int) {
	for _, q := range f.Any().Registry().Queues {
		if live, _ := f.Any().Live(q.Metadata.UID); live.Ready == messages {
			n++
		}
	}
	return n
}

// publishTwice publishes natively and over AMQP.
func (f fleet) publishTwice() {
	result, err := f.Client().PublishToExchange(f.Ctx, "all", client.Message{})
	f.Check(err)
	if n := len(result.Copies()); n != f.size {
		f.T.Errorf("the answer has %d copies", n)
	}
	ch, err := rig.DialGuest(f.Cluster, 0).Channel()
	f.Check(err)
	f.Check(ch.Confirm(false))
	confirm, err := ch.PublishWithDeferredConfirm("all", "", true, false, amqp091.Publishing{})
	f.Check(err)
	if !confirm.Wait() {
		f.T.Error("the AMQP message is not confirmed")
	}
	if n := f.having(2); n != f.size {
		f.T.Errorf("%d of %d subscribers have both messages", n, f.size)
	}
}

func TestFanoutReachesTenThousandSubscribers(t *testing.T) {
	tier.Volume(t)
	virtual.Test(t, func(t *testing.T) { startFleet(t, 10_000).publishTwice() })
}

func TestDeadLetterAndDueMessageReachAWideFanout(t *testing.T) {
	tier.Volume(t)
	virtual.Test(t, func(t *testing.T) {
		f := startFleet(t, 1100)
		later := &control.ExchangeSpec{Type: control.ExchangeFanout, Delayed: true}
		f.Change(control.Mutation{Verb: control.Create, Kind: control.KindExchange, Name: "later", Exchange: later})
		f.Bind("later", control.Binding{Exchange: "all"})
		f.MakeQueue("source", control.QueueSpec{
			Delivery: control.DeliveryPolicy{TTL: control.Duration(time.Second), DeadLetterExchange: "all"},
		})
		_, err := f.Client().PublishMessage(f.Ctx, "source", client.Message{})
		f.Check(err)
		delayed := client.Message{Headers: wire.Headers{{Key: "x-delay", Value: "1000"}}}
		_, err = f.Client().PublishToExchange(f.Ctx, "later", delayed)
		f.Check(err)
		time.Sleep(20 * time.Second)
		if n, left := f.having(2), f.Live("source").Present(); n != f.size || left != 0 {
			t.Errorf("%d of %d subscribers have both messages, and the source has %d", n, f.size, left)
		}
	})
}
