//go:build system

package pagetest

import (
	"slices"
	"testing"

	"weida/broker/client"
	"weida/broker/control"
	"weida/fuzz/testbed/tier"
)

func openOneNode(t *testing.T) *console {
	t.Helper()
	cluster := newCluster(t, 1, true)
	c := &console{cluster: cluster, tab: openTab(t, cluster.url)}
	c.allowFailingRequests()
	return c
}

func (c *console) publishMany(queue string, count int) {
	c.T.Helper()
	c.publish(queue, "importer", slices.Repeat([]client.Message{{Bytes: []byte("job")}}, count)...)
}

func TestBrowserAsksAgainWhenACountHasGrown(t *testing.T) {
	tier.System(t)
	t.Parallel()
	c := openOneNode(t)
	c.MakeQueue("jobs", control.QueueSpec{})
	c.publishMany("jobs", 2)
	c.visitQueue("jobs")
	c.open(action("purge"), "2 messages")
	c.publishMany("jobs", 1)
	c.submit("Not done yet.", "This deletes 3 messages")
	c.submit("Purged 3 messages")

	c.publishMany("jobs", 2)
	c.open(action("edit"), "Edit queue jobs")
	c.set("spec.delivery.maxLength", "1")
	c.submit("Not done yet.")
	c.publishMany("jobs", 1)
	c.submit("Not done yet.")
	c.press("#dialog-cancel")

	c.open(action("delete"), "It has 3 messages")
	c.publishMany("jobs", 50)
	c.submit("Not done yet.", "It has 53 messages")
	c.publishMany("jobs", 1)
	c.submit("Not done yet.", "It has 54 messages", "keeps growing")
	c.inspect("delete-again")
	c.publishMany("jobs", 1)
	c.submit("jobs is being deleted.")

	c.visitQueue("jobs")
	c.shows("#queue-notices", "Being deleted:", "Consumers can drain it until", "which is in")
	c.assert(`!/drainUntil|wait\./.test(document.body.innerText)`)
	c.inspect("deleting")
}

func TestBrowserPeekFollowsItsQueue(t *testing.T) {
	tier.System(t)
	t.Parallel()
	c := openOneNode(t)
	c.MakeQueue("jobs", control.QueueSpec{})
	c.visitQueue("jobs")
	c.shows("#peek", "The queue is empty.")
	c.publish("jobs", "importer", client.Message{Bytes: []byte("of the first queue")})
	c.shows("#peek", "of the first queue")

	c.run(`Object.defineProperty(document, "hidden", {value: true, configurable: true})`) // the page misses the deletion
	c.Change(control.Mutation{Verb: control.Delete, Kind: control.KindQueue, Name: "jobs", Drain: new(control.Duration)})
	c.AwaitGone("jobs")
	c.MakeQueue("jobs", control.QueueSpec{})
	c.publish("jobs", "importer", client.Message{Bytes: []byte("of the second queue")})
	c.run(`delete document.hidden`)
	c.shows("#peek", "of the second queue")
}

func TestBrowserFormsKeepWhatWasTyped(t *testing.T) {
	tier.System(t)
	t.Parallel()
	c := openOneNode(t)
	c.open("#queue-create", "New queue")
	c.set("metadata.name", "jobs", "spec.limits.bytes", "1MB", "spec.delivery.ttl", "7d",
		"spec.delivery.deadLetterQueue", "faild")
	c.submit("Created jobs.", "The dead-letter queue faild does not exist.")
	c.shows("#policy", "Limits 1MB", "Time to live 7d")
	c.open(action("edit"), "Edit queue jobs")
	c.assert(element(field("spec.delivery.ttl")) + `.value === "7d"`)
	c.set("spec.delivery.deadLetterQueue", "failed")
	c.submit("Saved jobs.", "The dead-letter queue failed does not exist.")

	c.MakeQueue("events", control.QueueSpec{Stream: true})
	c.visitQueue("events")
	c.poll(visible("#publish-send"))
	c.run(element("#publish details") + ".open = true")
	c.assert(visible("#publish-key") + " && !" + visible("#publish-delay"))
	c.open(action("edit"), "Edit queue events")
	c.assert("!" + element(field("spec.delivery.failedRetryDelay")))
	c.inspect("edit-stream")
	c.press("#dialog-cancel")

	c.MakeExchange("files", control.ExchangeHeaders,
		control.Binding{Queue: "jobs", Headers: map[string]string{"Format": "pdf"}})
	c.visit("#/exchanges/files")
	c.poll(visible("#route-headers"))
	for _, line := range []string{"Format = pdf", "Format: pdf"} {
		c.run(element("#route-result") + ".replaceChildren(); " + element("#publish-result") + ".replaceChildren()")
		c.fill("#route-headers", line)
		c.press("#route-send")
		c.shows("#route-result", "reaches 1 queue")
		c.fill("#publish-headers", line)
		c.press("#publish-send")
		c.shows("#publish-result", "jobs: stored")
	}
}

func TestBrowserDelayedExchange(t *testing.T) {
	tier.System(t)
	t.Parallel()
	c := openOneNode(t)
	c.MakeQueue("jobs", control.QueueSpec{})
	spec := control.ExchangeSpec{Type: control.ExchangeFanout, Delayed: true}
	c.Change(control.Mutation{Verb: control.Apply, Kind: control.KindExchange, Name: "later", Exchange: &spec})
	c.Bind("later", control.Binding{Queue: "jobs"})
	c.visit("#/exchanges/later")
	c.shows("#waiting", "No message waits.")
	for _, delay := range []string{"1", "3600000"} {
		c.run(element("#publish-result") + ".replaceChildren()")
		c.fill("#publish-body", "after "+delay+" ms")
		c.fill("#publish-headers", "x-delay: "+delay)
		c.press("#publish-send")
		c.shows("#publish-result", "Confirmed")
		c.Until("the first message is routed", func() bool { return c.Live("jobs").Ready == 1 })
	}
	c.shows("#waiting", "after 3600000 ms", "due in")
	c.inspect("delayed-exchange")

	c.visitQueue("amq.delayed:later")
	c.shows("#counts", "Routed when due 1")
	c.shows("#queue-notices", "the delayed exchange later")
	c.assert(`!/dead.letter/i.test(document.body.innerText) && !` + visible(action("delete")))
	c.inspect("delay-queue")
}
