//go:build system

package pagetest

import (
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"weida/broker/control"
	"weida/broker/control/password"
	"weida/fuzz/testbed/tier"
)

// The console adds a client with a password, changes that, and logs in with it.
func TestBrowserPasswords(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := newConsole(t)
	c.tab = openTab(t, "about:blank", chromedp.IgnoreCertErrors)
	c.allowFailingRequests()
	c.load("https://" + c.Configs[0].HTTPS.Listen)
	c.enterToken(tokenOf(operator))
	c.shows("#user", "operator · admin")
	const first, second = " pä:ssword ", "second"
	c.visit("#/clients")
	c.open("#client-create", "New client")
	c.set("metadata.name", "ann", "spec.role", "viewer", "spec.passwords", first)
	c.submit("Added ann.")
	row, stored := clientRow("ann"), c.clientSpec("ann").Passwords
	c.shows(row, "Passwords latest", "No key")
	if len(stored) != 1 || !password.Matches(stored[0].Hash, first) {
		c.T.Fatalf("the passwords are %v", stored)
	}
	for _, text := range []string{first, second} {
		c.open(row+action("set-password"), "Password of ann")
		c.assert(`document.activeElement.type === "password"`)
		c.submit("The password is empty.")
		c.set("spec.passwords", text, "overlap", "keep")
		c.submit("Set the password of ann.")
	}
	c.shows(row, "former")
	if now := c.clientSpec("ann").Passwords; len(now) != 2 || now[1] != stored[0] {
		c.T.Fatalf("the passwords are %v, and were %v", now, stored)
	}
	c.open(row+`[data-token="latest"]`, "Revoke the latest password of ann?")
	c.submit("Revoked the latest password")
	c.poll("!" + visible(row+`[data-token="former"]`))

	c.open(row+action("add-token"), "New token for ann")
	c.set("days", "30")
	c.submit("Added the token t1")
	c.takeToken()
	c.shows(row, "until")
	if left := time.Until(c.clientSpec("ann").Tokens[0].End()); (left - 30*24*time.Hour).Abs() > time.Hour {
		c.T.Errorf("the token ends in %v", left)
	}

	c.reloadsAfter(func() { c.press("#logout") })
	c.shows("#login", "Log in")
	c.fill("#login-name", "ann")
	c.enterToken(second)
	c.shows("#login-error", "The client or the password is wrong.")
	c.enterToken(first)
	c.shows("#user", "ann · viewer")
	c.applyClient("ann", control.ClientSpec{Role: control.ViewerRole, Passwords: []control.Password{}})
	c.shows("#login", "Your login has ended")
}
