//go:build full

package http_test

import (
	"net/http"
	"strings"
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

const onLater = "/v1/exchanges/later/messages"

// newDelayedRig has the delayed exchange later, whose key "q" reaches the queue q.
func newDelayedRig(t *testing.T, nodes int) *rig.HTTP {
	r := rig.NewHTTP(t, nodes, inprocess.AdminRole)
	r.Ctx = t.Context() // the tests outlast the usual deadline
	r.Change(control.Mutation{
		Verb: control.Create, Kind: control.KindExchange, Name: "later", Exchange: &control.ExchangeSpec{Delayed: true},
	})
	r.Bind("later", control.Binding{Queue: "q", Key: "q"})
	return r
}

func delayed(key string) client.Message {
	return client.Message{RoutingKey: key, Bytes: []byte("job"), Headers: wire.Headers{{Key: "x-delay", Value: "5000"}}}
}

func TestDelayedPublishIsRefusedLikeAnyOther(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newDelayedRig(t, 3)
		r.MakeQueue("weak", control.QueueSpec{Replicas: 1})
		r.MakeQueue("tiny", control.QueueSpec{Replicas: 3, Limits: control.QueueLimits{MessageBytes: 1}})
		r.Bind("later", control.Binding{Queue: "weak", Key: "weak"}, control.Binding{Queue: "tiny", Key: "tiny"})
		r.MakeExchange("front", control.ExchangeFanout, control.Binding{Exchange: "later"})
		c := r.Client()
		for key, code := range map[string]wire.Code{"typo": wire.Unroutable, "weak": wire.NotOffered, "tiny": wire.TooLarge} {
			for _, exchange := range []string{"later", "front"} {
				m := delayed(key)
				m.Want = wire.Replicated(2, wire.Flushed)
				if result, _ := c.PublishToExchange(r.Ctx, exchange, m); result.Err == nil || result.Err.Code != code {
					t.Errorf("the key %s in %s gets %+v", key, exchange, result)
				}
			}
		}
		u := r.Keyless(0)
		u.Want(http.StatusUnprocessableEntity, wire.Unroutable, "POST", onLater+"?routingKey=typo", "job",
			"Weida-Header-X-Delay", "5000")

		r.Bind("front", control.Binding{Queue: "q"})
		result, err := c.PublishToExchange(r.Ctx, "front", delayed("typo"))
		r.Check(err)
		if n := r.Live(routing.DelayQueue("later")).In; n != 0 || len(result.Copies()) != 1 {
			t.Errorf("the exchange has taken %d messages without a route, and the last has %+v", n, result.Copies())
		}
	})
}

func TestDelayedMessageOutlastsItsRoute(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newDelayedRig(t, 1)
		_, err := r.Client().PublishToExchange(r.Ctx, "later", delayed("q"))
		r.Check(err)
		r.Unbind("later", control.Binding{Queue: "q", Key: "q"})
		time.Sleep(time.Minute)
		r.Restart(0)
		time.Sleep(10 * time.Minute)
		if live := r.Live(routing.DelayQueue("later")); live.Dead != 1 || !strings.Contains(live.DeadLetterTrouble, `"q"`) {
			t.Fatalf("the exchange shows %+v", live)
		}
		r.Bind("later", control.Binding{Queue: "q", Key: "q"})
		r.Until("the message has arrived", func() bool { return r.Live("q").Ready == 1 })
	})
}
