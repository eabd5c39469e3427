//go:build full

package amqptest

import (
	"testing"

	"weida/broker/control"
	"weida/fuzz/testbed"
	"weida/fuzz/testbed/virtual"
)

func TestDroppedUnroutableMessagesAreCounted(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := start(t, 1)
		r.MakeExchange("unbound", control.ExchangeDirect)
		queue := r.queueForPublishing(control.QueueSpec{})
		p := r.publisher(r.connect(0))
		drop := func(exchange, key string) {
			confirm, err := p.PublishWithDeferredConfirm(exchange, key, false, false, numbered(0))
			r.Check(err)
			p.await(confirm, true)
		}
		drop("", "")
		drop("", "missing")
		drop("unbound", "key")
		drop("amq.fanout", "key")
		p.store("", queue, numbered(1))
		p.await(p.begin("unbound", "key", numbered(2)), true) // it is returned
		metrics, err := testbed.Metrics(r.Ctx, r.Admin(0))
		if r.Check(err); metrics["weida_amqp_unroutable_dropped_total"] != 4 {
			t.Errorf("%v of 4 dropped messages are counted", metrics["weida_amqp_unroutable_dropped_total"])
		}
	})
}
