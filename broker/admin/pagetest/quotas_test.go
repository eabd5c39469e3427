//go:build system

package pagetest

import (
	"testing"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/fuzz/testbed/tier"
)

func TestBrowserQuotas(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := newCluster(t, 1, true)
	c.MakeQueue("shop/orders", control.QueueSpec{})
	c.MakeQueue("audit", control.QueueSpec{})
	producer := c.Producer(c.Client(), "shop/orders", client.ProducerOptions{Want: wire.Stored(wire.Flushed)})
	c.Publish(producer, client.Message{Bytes: make([]byte, 10<<10)})
	p := openTab(t, c.url+"#/quotas")
	p.allowFailingRequests()
	p.shows("#quotas", "There are no quotas.")
	p.open("#quotas-create", "New quota")
	p.set("metadata.name", markup, "spec.match", "shop/", "spec.queues", "1", "spec.bytes", "1MiB")
	p.submit("Refused.", `write "shop/*"`)
	p.set("spec.match", "shop/*")
	p.submit("Created " + markup)
	p.shows("#quotas-list", markup, "1 of 1 100 %", "10.3 KiB of 1MiB")
	p.inspect("quotas")
	p.open("#quotas "+action("edit"), "Edit")
	p.set("spec.queues", "10")
	p.submit("Saved")
	p.shows("#quotas-list", "1 of 10")
	p.open("#quotas "+action("delete"), "Delete the quota")
	p.submit("Deleted")
	p.shows("#quotas", "There are no quotas.")
	p.assert(`document.querySelector("img") === null && window.ran === undefined`)

	p.visit("#/?virtualHost=shop")
	p.shows("#queues-range", "1 queue")
	p.shows("#queues", "shop/orders", "10.0 KiB")
	p.assert(`document.querySelector("#virtual-host").value === "shop"`)
	p.visit("#/?virtualHost=%2F")
	p.shows("#queues", "audit")
	p.shows("#queues-range", "1 queue")
}
