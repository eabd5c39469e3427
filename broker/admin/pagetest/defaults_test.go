package pagetest

import (
	"testing"

	"weida/broker/control"
	"weida/internal/testbed/tier"
)

func TestBrowserDefaults(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := newCluster(t, 1, true)
	c.MakeQueue("shop/old", control.QueueSpec{})
	p := openTab(t, c.url+"#/defaults")
	p.allowFailingRequests()
	p.shows("#defaults", "There are no defaults.")
	p.open("#defaults-create", "New defaults")
	p.set("metadata.name", markup, "spec.match", "shop/*", "spec.queue.delivery.maxAttempts", "20",
		"spec.queue.delivery.backoff.initial", "2s", "spec.queue.limits.bytes", "1")
	p.submit("Refused.", "no message would fit")
	p.assert(`document.activeElement.name === "spec.queue.limits.bytes"`)
	p.inspect("new-defaults")
	p.set("spec.queue.limits.bytes", "10GiB")
	p.submit("Created " + markup)
	p.shows("#defaults-list", markup, "shop/*", "delivery.maxAttempts 20", "backoff.initial 2s", "limits.bytes 10GiB")
	p.inspect("defaults")
	p.open(action("edit"), "Edit")
	p.set("spec.queue.delivery.maxAttempts", "5")
	p.submit("Saved")

	p.open("#defaults-compare", "shop/old", "delivery.maxAttempts: none → 5", "fail 5 times will be deleted")
	p.inspect("compare-defaults")
	if c.Queue("shop/old").Spec.Delivery.MaxAttempts != 0 {
		t.Error("the queue has changed before the confirmation")
	}
	p.submit("Changed 1 queue.")
	p.open("#defaults-compare", "No queue differs")
	p.visit("#/")
	p.open("#queue-create", "New queue")
	p.set("metadata.name", "shop/new")
	p.submit("took the defaults " + markup)
	p.shows("#policy", "at most 5", "From the defaults "+markup+" delivery.maxAttempts, delivery.backoff, limits.bytes")
	if got := c.Queue("shop/old").Spec.Delivery; got != c.Queue("shop/new").Spec.Delivery {
		t.Errorf("the old queue has %+v", got)
	}

	p.visit("#/defaults")
	p.cancels("#defaults " + action("delete"))
	p.open("#defaults "+action("delete"), "Delete the defaults")
	p.submit("Deleted")
	p.shows("#defaults", "There are no defaults.")
	p.assert(`document.querySelector("img") === null && window.ran === undefined`)
}
