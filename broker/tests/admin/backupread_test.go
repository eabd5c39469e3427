//go:build full

package admin_test

import (
	"context"
	"testing"
	"time"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/relay"
	"weida/fuzz/testbed/virtual"
)

// Another node may lead by now, and have confirmed messages that the old leader lacks.
func TestLeaderWithoutMajorityGivesNoInventory(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := inprocess.Relay(inprocess.New(t, 3, inprocess.AdminRole))
		c.StartAll()
		c.MakeQueue("q", control.QueueSpec{Replicas: 3})
		leader := c.Leader("q")
		conn := c.Dial(c.OptionsFrom(leader))
		p := c.Producer(conn, "q", client.ProducerOptions{Want: wire.Replicated(2, wire.Flushed)})
		c.Publish(p, client.Message{Bytes: []byte("job")})
		o := client.InventoryOptions{UID: c.Queue("q").Metadata.UID}
		hasTheJob := func() bool {
			inventory, err := conn.Inventory(c.Ctx, "q", o)
			return err == nil && len(inventory.Offsets) == 1
		}
		if !hasTheJob() {
			t.Fatal("the inventory lacks a confirmed message")
		}

		c.Network.Set(relay.Faults{Cut: func(from, to int) bool { return from != relay.Client && to != relay.Client }})
		ctx, cancel := context.WithTimeout(c.Ctx, 20*time.Second)
		defer cancel()
		if inventory, err := conn.Inventory(ctx, "q", o); err == nil {
			t.Errorf("a node without a majority answers with %+v", inventory)
		}

		c.Network.Set(relay.Faults{})
		c.Until("the queue answers again", hasTheJob)
	})
}
