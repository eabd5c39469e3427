//go:build full

package budgettest

import (
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/fuzz/testbed/virtual"
)

func TestIdleTargetOfFanOutStaysWithinItsGoroutineBudget(t *testing.T) {
	const targets, queuesNode = 60, 0
	for _, place := range []struct {
		name          string
		publisherNode int
		budget        int // on all nodes together
	}{
		{name: "local leader", publisherNode: queuesNode, budget: 3},
		{name: "remote leader", publisherNode: queuesNode + 1, budget: 5},
	} {
		t.Run(place.name, func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				c, _ := start(t)
				subscriber, publisher := openChannel(c, queuesNode), openChannel(c, place.publisherNode)
				c.Check(publisher.Confirm(false))
				for range targets {
					q, err := subscriber.QueueDeclare("", false, false, true, false, nil) // exclusive, so on that node
					c.Check(err)
					c.Check(subscriber.QueueBind(q.Name, "", "amq.fanout", false, nil))
				}
				time.Sleep(2 * time.Second)
				before := goroutines()
				confirm, err := publisher.PublishWithDeferredConfirm("amq.fanout", "", false, false, amqp091.Publishing{})
				c.Check(err)
				if !confirm.Wait() {
					t.Fatal("the publish got a nack")
				}
				time.Sleep(2100 * time.Millisecond) // ends between two checks of the targets
				// The rounding leaves out what the targets share, such as a connection.
				got := (goroutines() - before + targets/2) / targets
				t.Logf("%d goroutines", got)
				if got <= 0 || got > place.budget {
					t.Errorf("a target has %d goroutines, and its budget is %d", got, place.budget)
				}
			})
		})
	}
}

// goroutines counts the goroutines that wait. While the collector frees the stacks of ended goroutines, NumGoroutine
// counts those too, so a collection has to end first.
func goroutines() int {
	synctest.Wait()
	runtime.GC()
	return runtime.NumGoroutine()
}
