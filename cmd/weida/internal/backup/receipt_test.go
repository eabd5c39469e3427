//go:build full

package backup

import (
	"testing"
	"time"

	"weida/broker/client"
	"weida/broker/wire"
	"weida/fuzz/testbed/virtual"
)

// lease receives one message for an hour.
func (c *testCluster) lease(queue string) *client.Delivery {
	for d, err := range c.client.Receive(c.Ctx, queue, client.ReceiveOptions{Wait: time.Minute, AckTimeout: time.Hour}) {
		c.Check(err)
		return d
	}
	c.T.Fatal("no message")
	return nil
}

// A restored queue uses the uid, the offsets, the attempts and the terms of its original again, for other messages.
func TestReceiptFromBeforeARestoreIsStale(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		source, target := startTestCluster(t, 1), startTestCluster(t, 1)
		for range 3 {
			_, err := source.client.PublishMessage(source.Ctx, "demo", client.Message{Bytes: []byte("body")})
			succeed(t, err)
		}
		succeed(t, source.lease("demo").Accept(source.Ctx))
		old := source.lease("demo")
		target.restoreAll(source.backUpAll())
		target.lease("demo")
		held := target.lease("demo")
		if old.Offset != held.Offset {
			t.Fatalf("the receipts %+v and %+v are not alike", old.Receipt(), held.Receipt())
		}
		for _, s := range []client.Settlement{{Verb: wire.Accept}, {Verb: wire.Reject}, {Extend: time.Second}} {
			s.Receipt, s.Poll = held.Receipt(), old.Poll
			if codes, err := target.client.Settle(target.Ctx, "demo", []client.Settlement{s}); err != nil ||
				codes[0] != wire.StaleSettle {
				t.Errorf("%+v: %v, %v", s, codes, err)
			}
		}
		succeed(t, held.Accept(target.Ctx))
	})
}
