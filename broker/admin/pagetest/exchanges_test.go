//go:build system

package pagetest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"weida/broker/control"
	"weida/fuzz/testbed/tier"
)

// An admin gives a client permissions on exchanges. The client then creates, binds, unbinds and deletes, and is offered
// only what it may do.
func TestBrowserExchanges(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := newConsole(t)
	const name, queue, key = "eu/" + markup, "billing" + markup, "order.*." + markup
	c.MakeQueue(queue, control.QueueSpec{})
	c.MakeQueue("secret", control.QueueSpec{})
	c.MakeExchange("hidden", control.ExchangeFanout)
	c.tab = openTab(t, "about:blank", chromedp.IgnoreCertErrors)
	c.allowFailingRequests()
	c.load("https://" + c.Configs[0].HTTPS.Listen + "/#token=" + tokenOf(operator))
	owner := c.checkExchangePermissions(queue)
	reader := owner
	reader.Exchanges = control.ExchangePermissions{Publish: []string{"eu/*"}}

	c.become(owner)
	c.press("#tab-exchanges")
	c.shows("#exchanges", "There are no exchanges that you may use.")
	c.assert("!" + visible("#tab-clients"))
	c.open("#exchange-create", "You may create eu/*")
	c.set("metadata.name", name, "spec.type", "topic")
	c.inspect("new-exchange")
	c.refusedAs(reader, owner, "#exchange-create")
	c.submit("Created " + name)
	c.shows("#exchange", name+" topic", "0 bindings")

	c.open(action("bind"), "Bind to "+name)
	c.set("bound", queue, "key", strings.Repeat("k", 256))
	c.submit("256 bytes")
	c.assert(`document.activeElement.name === "key"`)
	c.set("key", key)
	c.inspect("bind")
	c.refusedAs(reader, owner, action("bind"))
	c.submit("Bound the queue " + queue)
	c.open(action("bind"), "Bind to "+name)
	c.set("kind", "exchange", "bound", name)
	c.submit("Bound the exchange " + name)
	c.shows("#outgoing-card", queue+" "+key+" operator routes Unbind", "exchange "+name+" empty")
	c.shows("#incoming-card", name+" empty operator routes")

	c.Bind(name, control.Binding{Queue: "secret", Key: "secret"})
	paid := "order.eu." + markup
	c.asksRoute("secret", "reaches only queues that you may not see")
	c.asksRoute("other", "The key other without headers reaches no queue")
	c.asksRoute(strings.Repeat("k", 256), "at most 255")
	c.asksRoute(paid, "The key "+paid+" without headers reaches 1 queue that you may see: "+queue)
	c.inspect("exchange")
	c.become(viewerRole)
	c.shows("#outgoing-card", "stopped", "lacks the permission consume", "secret")
	c.shows("#route-result", "reaches no queue")
	c.poll(element("#exchange [data-action]") + " === null")
	c.inspect("exchange-stopped")
	c.become(owner)
	c.shows("#route-result", "reaches 1 queue")

	c.press("#route-result a")
	c.shows("#queue-bindings-card", name+" "+key+" operator routes")
	const unbind = `#queue [data-action="unbind"]`
	c.cancels(unbind)
	c.open(unbind, "Unbind the queue "+queue+" from "+name+"?", key)
	c.refusedAs(reader, owner, unbind)
	c.submit("Unbound the queue " + queue)
	c.poll("!" + visible("#queue-bindings-card"))

	c.checkPagesOfBindings(name, queue)
	const remove = `#exchange [data-action="delete"]`
	c.cancels(remove)
	c.open(remove, "Delete "+name+"?", "32 bindings")
	c.refusedAs(reader, owner, remove)
	c.submit("Deleted " + name)
	c.shows("#exchanges", "There are no exchanges that you may use.")
	c.checkHeadersExchange(queue)
	c.visit("#/exchanges/eu%2Fabsent")
	c.shows("#exchange", "There is no exchange with this name.")
	c.assert(`document.querySelector("img") === null && window.ran === undefined`)
}

// checkHeadersExchange creates one with an alternate exchange, and adds and removes a binding.
func (c *console) checkHeadersExchange(queue string) {
	c.become(control.ClientSpec{Role: control.AdminRole})
	c.open("#exchange-create", "New exchange")
	c.set("metadata.name", "documents", "spec.type", "headers", "spec.alternateExchange", "hidden", "spec.internal", "yes")
	c.submit("Created documents")
	c.shows("#exchange", "documents headers, internal", "What no binding matches goes to hidden")
	c.open(action("bind"), "Bind to documents")
	c.set("bound", queue, "headers", "format", "match", "any")
	c.submit("NAME=VALUE")
	c.set("headers", "format="+markup)
	c.submit("Bound the queue " + queue)
	c.shows("#outgoing-card", "any of format="+markup)
	c.open(`#outgoing-card [data-action="unbind"]`, "any of format="+markup)
	c.submit("Unbound the queue " + queue)
	c.shows("#exchange", "0 bindings")
}

// checkExchangePermissions edits the permissions of a client, and returns a spec that has them.
func (c *console) checkExchangePermissions(queue string) control.ClientSpec {
	fingerprint := c.Identity("shop").Fingerprint().String()
	c.applyClient("shop", control.ClientSpec{Fingerprint: fingerprint})
	c.visit("#/clients")
	row := clientRow("shop")
	c.open(row+action("edit"), "Edit client shop")
	c.set("spec.admin", queue, "spec.exchanges.publish", markup, "spec.exchanges.consume", "eu/*",
		"spec.exchanges.admin", "eu/*")
	c.inspect("client-exchanges")
	c.submit("Saved shop.")
	spec := control.ClientSpec{Fingerprint: fingerprint, Admin: []string{queue}, Exchanges: control.ExchangePermissions{
		Publish: []string{markup}, Consume: []string{"eu/*"}, Admin: []string{"eu/*"},
	}}
	c.checkClient("shop", spec)
	c.shows(row, "Publish to exchanges "+markup, "Consume from exchanges eu/*", "Admin of exchanges eu/*")
	c.open(row+action("edit"), "Edit client shop")
	c.set("spec.role", control.ViewerRole)
	c.submit("Saved shop.")
	c.checkClient("shop", control.ClientSpec{Fingerprint: fingerprint, Role: control.ViewerRole})
	spec.Fingerprint = ""
	return spec
}

func (c *console) asksRoute(key, answer string) {
	c.T.Helper()
	c.fill("#route-key", key)
	c.press("#route-send")
	c.shows("#route-result", answer)
}

// checkPagesOfBindings adds 30 bindings to an exchange that has two, and leaves its view open.
func (c *console) checkPagesOfBindings(exchange, queue string) {
	var list []control.Binding
	for i := range 30 {
		list = append(list, control.Binding{Queue: queue, Key: fmt.Sprintf("k%02d", i)})
	}
	c.Bind(exchange, list...)
	c.press("#tab-exchanges")
	c.shows("#exchanges-list", exchange+" topic 32 bindings")
	c.inspect("exchanges")
	c.press("#exchanges-list a")
	c.shows("#outgoing-card", "k00", "k24")
	c.press("#outgoing-card nav button:last-child")
	c.shows("#outgoing-card", "k25", "k29")
	c.assert("!" + textOf("#outgoing-card") + `.includes("k24")`)
	c.press("#outgoing-card nav button:first-child")
	c.shows("#outgoing-card", "k00")
}
