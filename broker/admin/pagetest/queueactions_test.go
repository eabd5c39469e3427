//go:build system

package pagetest

import (
	"bytes"
	"net/url"
	"reflect"
	"time"

	"github.com/chromedp/chromedp"

	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
)

// The operator's queues. Their names have markup, and characters that mean something in an address.
const (
	orders = "shop/orders #?%41" + markup
	failed = "shop/failed" + markup
)

var (
	shop      = []string{"shop/*"}
	shopOwner = control.ClientSpec{Publish: shop, Consume: shop, Admin: shop}
	shopUser  = control.ClientSpec{Publish: shop, Consume: shop}
	onN1      = control.PlacementSpec{Nodes: []string{"n1"}}
)

func (p *tab) visitQueue(name string) {
	p.t.Helper()
	p.visit("#/queues/" + url.PathEscape(name))
	p.shows("#queue-title", name)
}

func (c *console) checkSpec(name string, want control.QueueSpec) {
	c.T.Helper()
	if got := c.Queue(name).Spec; !reflect.DeepEqual(got, want.WithDefaults()) {
		c.T.Fatalf("the spec is %+v, want %+v", got, want.WithDefaults())
	}
}

func (c *console) checkCreateQueue() {
	c.MakeQueue("payroll", control.QueueSpec{})
	c.MakeQueue(failed, control.QueueSpec{Placement: onN1})
	c.become(shopOwner)
	c.open("#queue-create", "New queue", "You may create shop/*")
	c.do(chromedp.KeyEvent("a/b")) // the slash is not the search's key here
	c.assert(element(field("metadata.name")) + `.value === "a/b"`)
	c.assert(element(field("spec.replicas")) + `.value === "3"`)
	c.submit("Refused.", `admin on the queue "a/b"`)

	c.set("metadata.name", orders, "spec.replicas", "1", "spec.limits.bytes", "1.5GiB")
	c.submit("Total size: write a whole number")
	c.assert(`document.activeElement.name === "spec.limits.bytes" && document.activeElement.ariaInvalid === "true"`)
	c.set("spec.limits.bytes", "512Mi", "spec.delivery.ackTimeout", "soon")
	c.submit("Refused.", `"soon" is not a duration`)
	c.assert(`document.activeElement.name === "spec.delivery.ackTimeout"`)
	c.inspect("new-queue")
	c.set("spec.delivery.ackTimeout", "1h", "spec.compression", "zstd", "spec.placement.nodes", "n1",
		"spec.delivery.deadLetterQueue", failed, "spec.delivery.backoff.initial", "2s", "spec.limits.messages", "1_000",
		"spec.delivery.singleActiveConsumer", "true", "spec.deduplication.keys", "500", "spec.deduplication.window", "1d")
	c.refusedAs(shopUser, shopOwner, "#queue-create")
	c.submit("Created " + orders)
	c.checkSpec(orders, control.QueueSpec{
		Compression: "zstd", Placement: onN1, Limits: control.QueueLimits{Messages: 1000, Bytes: 512 << 20},
		Deduplication: control.Deduplication{Keys: 500, Window: control.Duration(24 * time.Hour)},
		Delivery: control.DeliveryPolicy{
			AckTimeout: control.Duration(time.Hour), DeadLetterQueue: failed, SingleActiveConsumer: true,
			Backoff: control.Backoff{Initial: control.Duration(2 * time.Second)},
		},
	})
	c.shows("#queue-title", orders)
	c.shows("#policy", "1,000 messages, 512MiB", "at most 500 for 1d")
}

func (c *console) checkEditQueue() {
	c.Check(c.Any().AwaitQueue(c.Ctx, orders))
	c.open(action("edit"), "Edit queue "+orders)
	c.assert(element(field("spec.limits.bytes")) + `.value === "512MiB"`)
	c.set("spec.delivery.maxAttempts", "5", "spec.delivery.backoff.max", "1m", "spec.limits.messages", "",
		"spec.delivery.singleActiveConsumer", "")
	c.refusedAs(shopUser, shopOwner, action("edit"))

	// Another admin changes one field that the form has changed too, and one that JavaScript's numbers cannot hold.
	spec := c.Queue(orders).Spec
	spec.Delivery.MaxAttempts, spec.Limits.Bytes = 9, 1<<60+1
	c.ApplyQueue(orders, spec)
	c.submit("somebody else has changed this queue", "Attempts: now 9; your value would replace that",
		"Total size: now 1152921504606846977")
	c.checkSpec(orders, spec)
	c.inspect("edit-conflict")
	c.submit("Not done yet.", "Without singleActiveConsumer")
	c.submit("Saved " + orders)
	spec.Delivery.MaxAttempts, spec.Delivery.Backoff.Max = 5, control.Duration(time.Minute)
	spec.Limits.Messages, spec.Delivery.SingleActiveConsumer = 0, false
	c.checkSpec(orders, spec)

	c.shows("#policy", "at most 5 Backoff")
	c.open(action("edit"), "Edit queue")
	c.set("spec.delivery.deadLetterQueue", "", "spec.delivery.ttl", "1s")
	c.submit("Not done yet.", "The end of its dead-letter route")
	c.assert(`document.activeElement.id === "dialog-note"`) // a second Enter does not consent
	c.do(chromedp.KeyEvent("\x1b"))
	c.await(`!` + element("#dialog"))
	c.checkSpec(orders, spec)
}

// send submits the publish form, and waits for a result with the texts.
func (p *tab) send(texts ...string) {
	p.t.Helper()
	p.press("#publish-send")
	p.shows("#publish-result", texts...)
}

func (c *console) checkMessages() {
	c.become(control.ClientSpec{Publish: shop})
	c.poll(visible("#publish") + " && !" + visible("#peek") + " && !" + visible("#dead"))
	c.press("#publish summary")
	c.fill("#publish-body", "first"+markup)
	c.fill("#publish-headers", "note: "+markup)
	c.fill("#publish-key", markup)
	c.send("Not sent. An idempotency key")
	c.fill("#publish-key", "order-17")
	c.fill("#publish-ttl", "2h")
	c.send("Confirmed: stored:flushed", "Offset 0")
	c.send("Offset 0", "This is a repeat")
	c.shows("#counts", "Keys remembered / repeats 1 / 1")
	c.fill("#publish-body", "another")
	c.send("Refused.", "key")
	c.fill("#publish-key", "")
	c.fill("#publish-delay", "1h")
	c.send("Confirmed", "Offset 1")

	c.become(control.ClientSpec{Consume: shop})
	c.poll("!" + visible("#publish"))
	c.run(element("#publish") + ".requestSubmit()")
	c.await(element("#publish-result") + `.textContent.includes("E1201")`)
	c.shows("#peek", "first"+markup, "note "+markup, "expires at", "due in")

	body := bytes.Repeat([]byte{0xff, 0, '<', '\n'}, 100_000)
	c.publish(orders, "importer", client.Message{Body: bytes.NewReader(body), Length: int64(len(body))})
	c.fill("#peek .offset", "2")
	c.press("#peek .offset")
	c.matches("#peek .message", "^Offset 2 .*only the start is shown")
	if got := c.download("#peek " + action("download")); !bytes.Equal(got, body) {
		c.T.Errorf("the download has %d bytes, and differs from the body of %d", len(got), len(body))
	}
	c.become(control.ClientSpec{Publish: shop})
	c.poll("!" + visible("#peek") + ` && !document.body.textContent.includes("ff 00 3c")`)
}

func (c *console) checkRedrive() {
	c.become(shopOwner) // dead letters move with the rights of the client that named their queue
	c.publish(orders, "importer", client.Message{Bytes: []byte("poison" + markup)})
	k := c.Consumer(c.client, orders, client.ConsumerOptions{Credit: 3})
	rejected := 0
	for d := range c.Each(k.Deliveries(c.Ctx)) {
		c.Check(d.Reject(c.Ctx))
		if rejected++; rejected == 3 {
			break
		}
	}
	c.publish(failed, "importer", client.Message{Bytes: []byte("no origin")})
	c.Until("the dead letters have moved", func() bool { return c.Live(orders).DeadLettered == 3 })
	k.Close()

	c.shows("#dead", "poison"+markup)
	c.inspect("queue")
	c.open(action("redrive-here"), "Redrive "+failed)
	c.set("count", "1")
	c.press("#dialog-other")
	c.shows("#dialog-note", "Would move 1 message.", "1 to "+orders)
	c.inspect("redrive")
	c.refusedAs(control.ClientSpec{Publish: shop, Admin: shop}, shopOwner, action("redrive-here"))
	c.submit("Moved 1 message.")

	c.visitQueue(failed)
	c.open(action("redrive"), "Redrive "+failed)
	c.refusedAs(shopUser, shopOwner, action("redrive"))
	c.submit("Moved 2 messages.", "1 skipped: no origin is recorded")
	c.open(action("redrive"), "Redrive "+failed)
	c.set("to", "payroll")
	c.submit("Refused.", `publish on the queue "payroll"`)
	c.set("to", orders)
	c.submit("Moved 1 message.")
	c.Until("all messages are back", func() bool { return c.Live(orders).Ready == 4 && c.Live(failed).Present() == 0 })
}

func (c *console) checkPurge() {
	c.visitQueue(orders)
	c.shows("#peek", "no origin")
	c.cancels(action("purge"))
	c.open(action("purge"), "Purge "+orders+"?", "5 messages at the last count")
	c.inspect("purge")
	c.refusedAs(shopUser, shopOwner, action("purge"))
	c.submit("Purged 5 messages")
	c.shows("#peek", "The queue is empty.")
	if live := c.Live(orders); live.Purged != 5 || live.Present() != 0 {
		c.T.Errorf("after the purge, the counts are %+v", live)
	}
}

// checkRoles checks what a client and a viewer see.
func (c *console) checkRoles() {
	const noButton = `[...document.querySelectorAll("[data-action], .primary")].every((b) => !b.checkVisibility())`
	c.visitQueue("payroll")
	c.shows("#queue-notices", "E1201")
	c.visit("#/clients")
	c.shows("#clients", "You need the role admin or viewer")
	c.visit("#/")
	c.shows("#queues-range", "2 queues")
	c.assert(`!document.body.innerText.includes("payroll")`)
	hidden := []string{"#tab-defaults", "#tab-exchanges", "#tab-clients", "#nodes", "#latency-chart", "#metrics"}
	for _, part := range hidden {
		c.assert("!" + visible(part))
	}
	c.inspect("overview-client")

	c.publish(orders, "importer",
		client.Message{Bytes: []byte("secret"), Headers: wire.Headers{{Key: "k", Value: "secret"}}})
	c.become(viewerRole)
	c.shows("#queues", "payroll", orders)
	c.shows("#nodes", "n1", "n2", "n3")
	c.assert(noButton)
	if metrics := c.download("#metrics"); !bytes.Contains(metrics, []byte("weida_")) {
		c.T.Errorf("the metrics are %.100q", metrics)
	}
	c.visitQueue(orders)
	c.shows("#producers", "importer")
	c.shows("#queue-depth-chart", "Depth 1 Unsettled 0")
	c.assert(noButton + ` && !document.body.textContent.includes("secret")`)
	c.inspect("queue-viewer")
	c.visit("#/clients")
	c.shows(clientRow(operator), "viewer")
	c.assert(noButton)
}

func (c *console) checkDeleteQueue() {
	c.become(shopOwner)
	c.visitQueue(orders)
	c.cancels(action("delete"))
	c.open(action("delete"), "Delete "+orders+"?", "holds 1 message", "for up to 5m")
	c.inspect("delete")
	c.set("drainDeadline", "0s")
	c.refusedAs(shopUser, shopOwner, action("delete"))
	c.submit(orders + " is being deleted.")
	c.AwaitGone(orders)
	c.shows("#queues-range", "1 queue")

	// A queue that has taken the name of the one in the dialog stays.
	c.visitQueue(failed)
	c.open(action("delete"), "Delete "+failed)
	c.Change(control.Mutation{Verb: control.Delete, Kind: control.KindQueue, Name: failed})
	c.AwaitGone(failed)
	c.MakeQueue(failed, control.QueueSpec{Placement: onN1})
	c.submit("Nothing was changed", "Another one has its name now.")
	c.press("#dialog-cancel")
	if q := c.Queue(failed); q.Status.Phase != control.Ready {
		c.T.Errorf("the new queue is %+v", q)
	}

	// Nor is it purged.
	c.visitQueue(failed)
	c.open(action("purge"), "Purge "+failed)
	c.Change(control.Mutation{Verb: control.Delete, Kind: control.KindQueue, Name: failed})
	c.AwaitGone(failed)
	c.MakeQueue(failed, control.QueueSpec{Placement: onN1})
	c.submit("Refused.", "deleted and created again")
	c.press("#dialog-cancel")

	// The consent to the loss of a binding does not cover a message that arrives later.
	c.MakeExchange("late", control.ExchangeFanout, control.Binding{Queue: failed})
	c.visit("#/")
	c.visitQueue(failed)
	c.open(action("delete"), "Delete "+failed, "removes 1 binding")
	c.publish(failed, "importer", client.Message{Bytes: []byte("late")})
	c.submit("Not done yet.", "It has 1 message")
	c.press("#dialog-cancel")
	c.Change(control.Mutation{Verb: control.Delete, Kind: control.KindExchange, Name: "late"})
}

// checkDataLoss ends the node that has a queue's only replica, and recovers the queue.
func (c *console) checkDataLoss() {
	const name = "shop/fragile"
	c.become(shopOwner)
	c.MakeQueue(name, control.QueueSpec{Placement: control.PlacementSpec{Nodes: []string{"n3"}}})
	c.publish(name, "importer", client.Message{})
	c.Stop(2)
	c.ApplyQueue(name, control.QueueSpec{})
	c.Until("the queue is recovered", func() bool {
		request := status.RecoverRequest{Group: status.QueueGroup(name)}
		plan, err := c.Admin(0).Recover(c.Ctx, request, true)
		if err == nil {
			request.Plan = plan.Plan
			_, err = c.Admin(0).Recover(c.Ctx, request, false)
		}
		return err == nil
	})
	c.Start(2)
	c.visitQueue(name)
	c.shows("#queue-notices", "Data loss")
	c.inspect("data-loss")
	c.cancels(action("acknowledge"))
	c.open(action("acknowledge"), "from offset 0 on", "No message comes back.")
	c.refusedAs(shopUser, shopOwner, action("acknowledge"))
	c.submit("Acknowledged the data loss.")
	c.poll(`!` + textOf("#queue-notices") + `.includes("Data loss")`)
	c.Until("the queue has the acknowledgement", func() bool {
		loss := c.Live(name).DataLoss
		return loss != nil && loss.Acknowledged == 1
	})
}
