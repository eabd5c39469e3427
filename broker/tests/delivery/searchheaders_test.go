//go:build full

package delivery_test

import (
	"fmt"
	"slices"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/fuzz/testbed/virtual"
)

func TestSearchFindsEachOfManyAMQPHeaders(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.StartLevers(t, 1, func(c *broker.Config) {
			c.AMQP = broker.AMQPListener{
				Listen: "127.0.0.1:0",
				Guest:  true,
			}
		})
		r.MakeQueue("shop/q", control.QueueSpec{})
		headers := amqp091.Table{}
		for i := range 100 {
			headers[fmt.Sprint("h", i)] = "a"
		}
		r.Check(rig.ShopChannel(r.Cluster, 0, "guest:guest").Publish("", "q", false, false,
			amqp091.Publishing{Headers: headers}))
		r.Until("the message is stored", func() bool { return r.Live("shop/q").Ready == 1 })
		var missed []string
		for key := range headers {
			found, err := r.API.Search(r.Ctx, "shop/q", status.SearchQuery{Headers: [][]byte{[]byte(key + "=a")}})
			r.Check(err)
			if !slices.Equal(found.Offsets, []uint64{0}) {
				missed = append(missed, key)
			}
		}
		if len(missed) > 0 {
			t.Errorf("a search misses %d headers: %v", len(missed), missed)
		}
	})
}
