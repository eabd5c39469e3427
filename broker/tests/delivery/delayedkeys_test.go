//go:build full

package delivery_test

import (
	"testing"
	"time"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

// The queue is bound through another exchange. Its window is first longer than the default, and then shorter.
func TestDelayedExchangeRemembersKeysAsLongAsItsQueue(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewCluster(t, 1, inprocess.Seedless, inprocess.AdminRole)
		r.Ctx = t.Context() // the test outlasts the usual deadline
		remembering := func(window time.Duration) control.QueueSpec {
			return control.QueueSpec{Deduplication: control.Deduplication{Window: control.Duration(window)}}
		}
		r.MakeQueue("q", remembering(time.Hour))
		r.MakeExchange("inner", control.ExchangeFanout)
		r.Change(control.Mutation{
			Verb: control.Create, Kind: control.KindExchange, Name: "later",
			Exchange: &control.ExchangeSpec{Type: control.ExchangeFanout, Delayed: true},
		})
		r.Bind("later", control.Binding{Exchange: "inner"})
		time.Sleep(time.Second)
		r.Bind("inner", control.Binding{Queue: "q"})
		c := r.Client()
		publishTwice := func(key string, between time.Duration, want uint64) {
			t.Helper()
			m := client.Message{Headers: wire.Headers{{Key: "x-delay", Value: "100"}}, IdempotencyKey: key}
			for _, pause := range []time.Duration{between, time.Second} {
				_, err := c.PublishToExchange(r.Ctx, "later", m)
				r.Check(err)
				time.Sleep(pause)
			}
			if got := r.Live("q").In; got != want {
				t.Errorf("after the key %s, the queue has got %d messages, want %d", key, got, want)
			}
		}
		publishTwice("kept", 12*time.Minute, 1)
		r.ApplyQueue("q", remembering(5*time.Second))
		publishTwice("forgotten", 30*time.Second, 3)
	})
}
