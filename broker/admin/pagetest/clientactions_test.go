//go:build system

package pagetest

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"

	"github.com/chromedp/chromedp"

	"weida/broker/control"
)

func clientRow(name string) string { return `#clients li[data-key="` + name + `"] ` }

func (c *console) checkConnectors() {
	const address = "in" + markup
	c.Check(os.WriteFile(filepath.Join(c.files, address), []byte("one\ntwo\n"), 0o600))
	for name, spec := range map[string]control.ConnectorSpec{
		"import" + markup: {
			Direction: "source", Address: address, Queue: "payroll", Evidence: "stored:flushed", Loss: "none",
		},
		"export": {Direction: "sink", Address: "out", Queue: "missing", Evidence: "flushed", Loss: "duplicates"},
	} {
		spec.Protocol, spec.Policy = "file", map[string]string{"node": "n1"}
		c.Change(control.Mutation{Verb: control.Apply, Kind: control.KindConnector, Name: name, Connector: &spec})
	}
	c.visit("#/connectors")
	c.shows("#connectors", "You need the role admin or viewer")
	c.become(viewerRole)
	c.shows("#connectors", "import"+markup+" ready file "+address+" → queue payroll", "queue missing → file out")
	c.become(adminRole)
	c.poll(textOf(`#connectors li[data-key="export"] .notice`) + `.includes('no queue "missing"')`)
	c.inspect("connectors")
}

// clientSpec returns the spec of a client. Its role is "" if there is no such client.
func (c *console) clientSpec(name string) control.ClientSpec {
	for _, k := range c.Any().Registry().Clients {
		if k.Metadata.Name == name {
			return k.Spec
		}
	}
	return control.ClientSpec{}
}

// takeToken reads the token that the dialog shows, and closes the dialog. The page must then no longer have the token.
func (c *console) takeToken() control.Token {
	c.T.Helper()
	secret := eval[string](c.tab, textOf("#new-token"))
	if !regexp.MustCompile(`^weida_[A-Z2-7]{52}$`).MatchString(secret) {
		c.T.Errorf("the token is %q", secret)
	}
	c.press("#dialog-cancel")
	c.await(`!(document.body.textContent + JSON.stringify(sessionStorage)).includes(` + literal(secret) + `)`)
	return control.Token{Hash: control.HashToken(secret)}
}

func (c *console) checkClient(name string, want control.ClientSpec) {
	c.T.Helper()
	if got := c.clientSpec(name); !got.Equal(want) {
		c.T.Fatalf("the client is %+v, want %+v", got, want)
	}
}

func (c *console) checkClients() {
	c.press("#tab-clients")
	c.open("#client-create", "New client")
	c.set("metadata.name", markup, "spec.publish", "orders\n\n"+markup+"*", "spec.consume", "a*b")
	c.submit("Refused.", "metadata.name has the character '<'")
	c.set("metadata.name", "shop")
	c.submit("Refused.", "has a * before its end")
	c.assert(`document.activeElement.name === "spec.consume"`)
	c.inspect("new-client")
	c.set("spec.consume", "")
	c.refusedAs(viewerRole, adminRole, "#client-create")
	c.submit("Added shop.")
	c.inspect("token")
	first := c.takeToken()
	first.Name = "t1"
	spec := control.ClientSpec{
		Fingerprint: c.clientSpec("shop").Fingerprint, Publish: []string{"orders", markup + "*"},
		Tokens: []control.Token{first},
	}
	c.checkClient("shop", spec)
	row := clientRow("shop")
	c.shows(row, "Publish orders "+markup+"*")

	c.open(row+action("add-token"), "New token for shop")
	c.set("spec.tokens", "t1")
	c.submit("Another token has this name.")
	c.set("spec.tokens", "web-1")
	c.refusedAs(viewerRole, adminRole, row+action("add-token"))
	c.submit("Added the token web-1")
	second := c.takeToken()
	second.Name = "web-1"
	spec.Tokens = append(spec.Tokens, second)
	c.checkClient("shop", spec)
	c.shows(row, "web-1")
	c.inspect("clients")

	c.cancels(row + `[data-token="t1"]`)
	c.open(row+`[data-token="t1"]`, "Revoke the token t1 of shop?")
	c.refusedAs(viewerRole, adminRole, row+action("remove-token"))
	c.submit("Revoked the token t1")
	spec.Tokens = spec.Tokens[1:]
	c.checkClient("shop", spec)
	c.shows(row, "Tokens web-1")

	// An edit must not bring back a token that was revoked while its form was open.
	c.open(row+action("edit"), "Edit client shop")
	c.set("spec.admin", "shop.*")
	c.refusedAs(viewerRole, adminRole, row+action("edit"))
	spec.Tokens = []control.Token{}
	c.applyClient("shop", spec)
	c.submit("somebody else has changed this client")
	c.submit("Saved shop.")
	spec.Admin = []string{"shop.*"}
	c.checkClient("shop", spec)

	c.shows(row, "Admin shop.*")
	c.open(row+action("edit"), "Edit client shop")
	c.set("spec.role", control.ViewerRole)
	c.assert("!" + visible(field("spec.publish")))
	c.submit("Saved shop.")
	c.checkClient("shop", control.ClientSpec{Fingerprint: spec.Fingerprint, Role: control.ViewerRole})

	c.shows(row, "shop viewer")
	c.cancels(row + action("revoke"))
	c.open(row+action("revoke"), "Revoke shop?")
	c.refusedAs(viewerRole, adminRole, row+action("revoke"))
	c.submit("Revoked shop.")
	if spec := c.clientSpec("shop"); spec.Role != "" {
		c.T.Errorf("the revoked client is %+v", spec)
	}

	// The dialog names what only this client has set up, which goes on working.
	c.applyClient("setup", control.ClientSpec{Fingerprint: c.Identity("setup").Fingerprint().String(), Role: "admin"})
	c.MakeQueue("audited", control.QueueSpec{})
	c.MakeExchange("<i>audit", control.ExchangeFanout, control.Binding{Queue: "audited", CreatedBy: []string{"setup"}})
	c.open(`#clients-list li[data-key="setup"] `+action("revoke"), "Revoke setup?")
	c.shows("#dialog-content", `The binding from "<i>audit" to the queue "audited" with the key "" passes to you.`)
	c.submit("Revoked setup.")
	if stopped := c.Any().Registry().Stopped; len(stopped) > 0 || c.clientSpec("setup").Role != "" {
		c.T.Errorf("the client is not revoked, or these bindings are stopped: %+v", stopped)
	}

	key := c.Identity("billing").Fingerprint().String()
	c.open("#client-create", "New client")
	c.set("metadata.name", "billing", "spec.fingerprint", key, "spec.role", control.AdminRole)
	c.submit("Added billing.")
	c.checkClient("billing", control.ClientSpec{Fingerprint: key, Role: control.AdminRole})
	c.open(clientRow(operator)+action("edit"), "Edit client operator")
	c.set("spec.role", control.ViewerRole)
	c.submit("Not done yet.", "You are logged in as this client")
	c.press("#dialog-cancel")
}

// manyClients returns the clients c00000, c00001 and so on.
func manyClients(n int) []control.Client {
	list := slices.Repeat([]control.Client{{Kind: control.KindClient, Spec: adminRole}}, n)
	for i := range list {
		list[i].Metadata.Name = fmt.Sprintf("c%05d", i)
	}
	return list
}

// checkManyClients pages and searches the list of manyClients(10_000).
func checkManyClients(p *tab) {
	p.press("#tab-clients")
	p.shows("#clients li", "c00000")
	p.press("#clients nav button:last-child")
	p.shows("#clients li", "c00025")
	p.do(chromedp.SendKeys(chromedp.CSS("#clients-search"), "c0999"))
	p.shows("#clients li", "c09990")
	p.do(chromedp.KeyEvent("3"))
	p.shows("#clients li", "c09993")
	p.assert(`document.querySelectorAll("#clients li").length === 1`)
	p.do(chromedp.KeyEvent("x"))
	p.shows("#clients", "No name begins with “c09993x”.")
}
