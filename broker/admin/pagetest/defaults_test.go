//go:build system

package pagetest

import (
	"reflect"
	"testing"

	"weida/broker/client"
	"weida/broker/control"
	"weida/fuzz/testbed/tier"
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

	c.publish("shop/old", "p", client.Message{})
	failing := c.Consumer(c.client, "shop/old", client.ConsumerOptions{Credit: 1})
	for d := range c.Each(failing.Deliveries(c.Ctx)) {
		c.Check(d.Release(c.Ctx))
		break
	}
	c.Until("the message has failed", func() bool { return c.Live("shop/old").Released > 0 })
	p.open("#defaults-compare", "shop/old", "delivery.maxAttempts: none → 5", "A maxAttempts of 5 may delete")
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

func TestBrowserFormsLoseNoValue(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := newCluster(t, 3, true)
	want := control.QueueDefaultsSpec{
		Match: "*", Stream: control.DefaultValues{History: control.HistoryLimits{Bytes: 1<<60 + 1}},
		Queue: control.DefaultValues{Replicas: 1, Delivery: control.DeliveryPolicy{
			MaxAttempts: 20, DeadLetterExchange: "dlx", DeadLetterRoutingKey: " spaced ",
		}},
	}
	c.Change(control.Mutation{Verb: control.Apply, Kind: control.KindQueueDefaults, Name: "all", QueueDefaults: new(want)})
	p := openTab(t, c.url+"#/defaults")
	p.allowFailingRequests()
	p.shows("#defaults-list", "stream.history.bytes")
	p.open(action("edit"), "Edit")
	p.set("spec.stream.limits.messageBytes", "1KiB")
	p.submit("Saved")
	want.Stream.Limits.MessageBytes = 1024
	c.Until("only that field has changed", func() bool {
		return reflect.DeepEqual(c.Any().Registry().QueueDefaults[0].Spec, want)
	})

	p.visit("#/")
	p.open("#queue-create", "New queue")
	p.set("metadata.name", "jobs", "spec.delivery.maxAttempts", "none")
	p.submit("took the defaults all")
	if spec := c.Queue("jobs").Spec; spec.Replicas != 1 || spec.Delivery.MaxAttempts != 0 {
		t.Errorf("the queue has %+v", spec)
	}
}
