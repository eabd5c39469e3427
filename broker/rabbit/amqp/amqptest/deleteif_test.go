//go:build full

package amqptest

import (
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/fuzz/testbed/relay"
	"weida/fuzz/testbed/virtual"
)

// race deletes queues with a condition while use runs at every moment around that. They must not both succeed.
func race(t *testing.T, ifUnused bool, use func(r rig, ch *amqp091.Channel, queue string) bool) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r, network := startRelayed(t)
		network.Network.Set(relay.Faults{Delay: time.Millisecond})
		deleter, user := r.connect(0), r.connect(1)
		outcomes := make(map[bool]int)
		for delay := -4 * time.Millisecond; delay < 24*time.Millisecond; delay += 2 * time.Millisecond {
			q, deleting, using := unique("q"), r.channel(deleter), r.channel(user)
			r.Check(errorOf(deleting.QueueDeclare(q, true, false, false, false, nil)))
			time.Sleep(time.Second)
			used := make(chan bool, 1)
			time.AfterFunc(delay, func() { used <- use(r, using, q) })
			time.Sleep(-5 * delay)
			_, err := deleting.QueueDelete(q, ifUnused, !ifUnused, false)
			if <-used == (err == nil) {
				t.Fatalf("with a delay of %v, the use and the deletion both have the same result: %v", delay, err)
			}
			outcomes[err == nil]++
			r.Check(errorOf(r.channel(deleter).QueueDeclare(q, true, false, false, false, nil)))
		}
		if len(outcomes) != 2 {
			t.Errorf("the same side has always won: %v", outcomes)
		}
	})
}

func TestDeletionIfEmptyRacesWithAPublish(t *testing.T) {
	race(t, false, func(_ rig, ch *amqp091.Channel, queue string) bool {
		returns := ch.NotifyReturn(make(chan amqp091.Return, 1))
		if ch.Confirm(false) != nil {
			return false
		}
		confirm, err := ch.PublishWithDeferredConfirm("", queue, true, false, numbered(0))
		return err == nil && confirm.Wait() && len(returns) == 0
	})
}

func TestDeletionIfUnusedRacesWithAConsumer(t *testing.T) {
	race(t, true, func(_ rig, ch *amqp091.Channel, queue string) bool {
		_, err := ch.Consume(queue, "", false, false, false, false, nil)
		return err == nil
	})
}
