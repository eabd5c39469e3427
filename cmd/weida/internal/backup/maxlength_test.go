//go:build full

package backup

import (
	"errors"
	"reflect"
	"testing"
	"time"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/fuzz/testbed/virtual"
)

// Each queue is full, and has an unsettled and a delayed message besides.
func TestRestoreDropsNothingForAMaximumLength(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		source, target := startTestCluster(t, 1), startTestCluster(t, 1)
		for name, policy := range map[string]control.DeliveryPolicy{"count": {MaxLength: 1}, "size": {MaxLengthBytes: 4}} {
			source.MakeQueue(name, control.QueueSpec{Delivery: policy})
			publish := func(delay time.Duration) {
				_, err := source.client.PublishMessage(source.Ctx, name, client.Message{Bytes: []byte("body"), Delay: delay})
				succeed(t, err)
			}
			publish(0)
			k := source.Consumer(source.client, name, client.ConsumerOptions{Limit: 1})
			defer k.Close()
			for _, err := range k.Deliveries(source.Ctx) {
				succeed(t, err)
				break
			}
			publish(0)
			publish(time.Hour)
		}
		contents := source.backUpAll()
		target.restoreAll(contents)
		for _, name := range []string{"count", "size"} {
			expect := func(when string, ready, dropped uint64) {
				t.Helper()
				if live := target.Live(name); live.Ready != ready || live.Dropped != dropped || live.Delayed != 1 {
					t.Errorf("%s, %s: %+v", name, when, live)
				}
			}
			publish := func() {
				_, err := target.client.PublishMessage(target.Ctx, name, client.Message{Bytes: []byte("next")})
				succeed(t, err)
			}
			expect("restored", 2, 0)
			succeed(t, target.lease(name).Release(target.Ctx))
			expect("a message has returned", 2, 0)
			publish()
			expect("the queue grows no further", 2, 1)
			succeed(t, target.lease(name).Accept(target.Ctx))
			publish()
			expect("its own limit holds again", 1, 2)
		}
	})
}

// The queue is full, and has an unsettled message besides. Its priorities have no effect.
func TestRestoreExceedsTheLengthOfAQueueThatRefuses(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		source, target := startTestCluster(t, 1), startTestCluster(t, 1)
		source.MakeQueue("q", control.QueueSpec{
			Delivery: control.DeliveryPolicy{MaxLength: 1, RejectPublish: true}, PriorityLevels: 1,
			AcceptedArguments: "x-max-length=5",
		})
		_, err := source.client.PublishMessage(source.Ctx, "q", client.Message{Bytes: []byte("first")})
		succeed(t, err)
		source.lease("q")
		_, err = source.client.PublishMessage(source.Ctx, "q", client.Message{Bytes: []byte("second"), Priority: 9})
		succeed(t, err)
		target.restoreAll(source.backUpAll())
		if got, want := target.Queue("q").Spec, source.Queue("q").Spec; !reflect.DeepEqual(got, want) {
			t.Errorf("the spec is %+v, want %+v", got, want)
		}
		_, err = target.client.PublishMessage(target.Ctx, "q", client.Message{Bytes: []byte("third")})
		refusal, refused := errors.AsType[*wire.Error](err)
		if live := target.Live("q"); !refused || refusal.Code != wire.QueueFull || live.Ready != 2 {
			t.Errorf("a further publish gets %v, and the queue has %+v", err, live)
		}
		if first := target.lease("q"); first.Offset != 0 {
			t.Errorf("the message at offset %d comes first", first.Offset)
		}
	})
}
