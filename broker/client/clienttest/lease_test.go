//go:build full

package clienttest_test

import (
	"slices"
	"testing"
	"time"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/fuzz/testbed/virtual"
)

// Receipts of other queues are stale, and do not keep the others of the call from being settled.
func TestSettleAmongForeignReceipts(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		h, ctx := newWorkNode(t, control.DeliveryPolicy{}), t.Context()
		h.publish(client.Message{})
		var list []client.Settlement
		for d := range h.Each(h.cl.Receive(ctx, "demo", client.ReceiveOptions{Wait: time.Minute, AckTimeout: time.Hour})) {
			list = slices.Repeat([]client.Settlement{{Receipt: d.Receipt(), Verb: wire.Accept}}, 3)
		}
		list[0].Group++
		list[2].Group--
		codes, err := h.cl.Settle(ctx, "demo", list)
		if want := []wire.Code{wire.StaleSettle, wire.OK, wire.StaleSettle}; err != nil || !slices.Equal(codes, want) {
			t.Errorf("%v, %v; want %v", codes, err, want)
		}
	})
}
