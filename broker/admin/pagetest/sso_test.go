//go:build system

package pagetest

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"weida/broker/control"
	"weida/fuzz/testbed"
	"weida/fuzz/testbed/issuer"
	"weida/fuzz/testbed/tier"
)

// ssoNode is one node from `weida init` with every port that takes a token. It has the admin ops, and the client shop
// for the queue orders.
type ssoNode struct {
	*installation
	console string
}

func installOne(t *testing.T) ssoNode {
	c := ssoNode{installation: &installation{t: t, dir: t.TempDir()}}
	var err error
	c.bin, err = testbed.Build(t.TempDir())
	check(t, err)
	c.run("init", "--out", "c", "--amqp", "--loopback-admin", fmt.Sprintf("n1=127.0.0.1:%d", freePort(t)))
	file := regexp.MustCompile(`(?m)^(monitor|rabbitmqAPI): .*\n`).ReplaceAll(c.read("c/n1/node.yaml"), nil)
	file = regexp.MustCompile(`(?m)^(admin|https|  listen): .*$`).ReplaceAllFunc(file, func(line []byte) []byte {
		return regexp.MustCompile(`: .*`).ReplaceAll(line, fmt.Append(nil, ": 127.0.0.1:", freePort(t)))
	})
	c.write("c/n1/node.yaml", string(file)+"rabbitmqAPI: true\nconnectors: {dir: "+c.dir+"/files}\n")
	c.serve()
	c.console = "https://" + c.address("https")
	c.run("create", "queue", "orders", "--replicas", "1", "--wait")
	c.run("client", "add", "ops", "--role", "admin")
	c.run("client", "add", "shop", "--publish", "orders", "--consume", "orders")
	return c
}

func (c ssoNode) serve() {
	c.nodes = []*testbed.Process{c.start("is ready at", nil, "serve", "--config", "c/n1/node.yaml")}
	c.run("status", "--wait", "healthy")
}

// address returns that of a port in the node file.
func (c ssoNode) address(key string) string {
	found := regexp.MustCompile(`(?m)^` + key + `: .*:(\d+)"?$`).FindSubmatch(c.read("c/n1/node.yaml"))
	return "127.0.0.1:" + string(found[1])
}

func (c ssoNode) write(name, text string) string {
	path := filepath.Join(c.dir, name)
	check(c.t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

func (c ssoNode) applyIssuer(spec *control.IssuerSpec) {
	text, err := json.Marshal(spec)
	check(c.t, err)
	c.run("apply", "-f", c.write("issuer.yaml", "kind: Issuer\nmetadata: {name: company}\nspec: "+string(text)+"\n"))
}

// openTab starts a browser that verifies the node and the provider.
func (c ssoNode) openTab(providerCA string) *tab {
	home := c.trustingHome()
	out, err := exec.Command("certutil", "-A", "-n", "provider", "-t", "C,,", "-i", c.write("provider.pem", providerCA),
		"-d", "sql:"+filepath.Join(home, ".pki", "nssdb")).CombinedOutput()
	if err != nil {
		c.t.Fatalf("certutil: %v\n%s", err, out)
	}
	p := openTab(c.t, "about:blank", chromedp.Env("HOME="+home))
	p.allowFailingRequests()
	return p
}

// arrives is shows for a page that may still be replaced by another.
func (p *tab) arrives(selector string, texts ...string) {
	p.t.Helper()
	shown := chromedp.Evaluate[bool](visible(selector) + " && " + showing(selector, append(texts, "")))
	p.until(fmt.Sprint(selector, " shows ", texts), func() bool {
		done, err := chromedp.Run(p.ctx, shown)
		return err == nil && done
	})
}

// follow presses an element that leads to another page.
func (p *tab) follow(selector string) {
	p.t.Helper()
	p.arrives(selector)
	p.reloadsAfter(func() { p.run("setTimeout(() => " + element(selector) + ".click())") })
}

const ssoButton = "#login-providers button"

// An admin enters an issuer in the console, and people log in with it.
func TestBrowserSingleSignOn(t *testing.T) {
	tier.System(t)
	t.Parallel()
	c, provider := installOne(t), issuer.Start(t)
	p := c.openTab(provider.CA)
	p.logIn(c.console, c.run("client", "token", "add", "ops", "web"))
	p.visit("#/issuers")
	p.shows("#issuers", "There are no issuers.")
	p.press("#issuer-create")
	p.press("dialog summary")
	provider.SetDialect(issuer.Dialect{NeedsAudience: true})
	p.fill(`[name="spec.login.parameters"]`, "audience = "+issuer.Audience+"\n")
	for name, value := range map[string]string{
		"metadata.name": "company", "spec.url": "http://127.0.0.1", "spec.audience": issuer.Audience, "spec.ca": provider.CA,
		"spec.login.clientId": issuer.ClientID, "spec.rules": `ops: groups="<b>platform team"` + "\nshop: sub=bob",
	} {
		p.fill(`[name="`+name+`"]`, value)
	}
	p.press("dialog .primary")
	p.shows("dialog", "an issuer needs TLS")
	p.inspect("issuer-dialog")
	p.fill(`[name="spec.url"]`, provider.URL)
	p.press("dialog .primary")
	p.shows("#issuers-list", "company", `groups="<b>platform team" → ops`, "sub=bob → shop")
	p.inspect("issuers")
	p.follow("#logout")

	p.follow(ssoButton)
	p.arrives("#login-error", "access_denied")
	p.arrives(ssoButton)
	p.inspect("login-sso")
	provider.SetPerson(issuer.Claims{"sub": "eve"}, time.Hour)
	p.follow(ssoButton)
	p.arrives("#login-error", "eve", "no access")
	p.load(c.console + "/?code=stolen&state=guessed")
	p.arrives("#login-error", "has not begun that login")

	provider.SetPerson(issuer.Claims{"sub": "ann", "groups": []string{"<b>platform team"}}, time.Hour)
	p.visit("#/issuers")
	p.follow(ssoButton)
	p.arrives("#issuers-list", "company")
	p.assert(`location.search === "" && location.hash === "#/issuers"`)
	p.expireLogin()
	p.shows("#user", "ops")
	p.sends(200, "POST", "v1/queues/orders/messages", "from ann")
	c.audited(p, `who="client ops \(subject \\"ann\\"\)" .* verb=publish`)

	p.follow("#logout")
	p.arrives(ssoButton, "company")
	p.assert(`sessionStorage.length === 0`)
	if open, _ := provider.Sessions(); open != 0 {
		t.Errorf("the provider has %d sessions after the logout", open)
	}
}

// One provider has the demands of Entra ID, Auth0, Google and Cognito together.
func TestBrowserLogsInAtDemandingProviders(t *testing.T) {
	tier.System(t)
	t.Parallel()
	c, provider := installOne(t), issuer.Start(t)
	p := c.openTab(provider.CA)
	secrets := map[string]string{issuer.ClientID: "secret-of-the-console"}
	check(t, os.MkdirAll(filepath.Join(c.dir, "files/credentials"), 0o700))
	c.write("files/credentials/web", secrets[issuer.ClientID])

	withAudience, withIDToken := provider.Spec(issuer.Rule("sub", "ann", "ops")), provider.Spec()
	withAudience.Login.Parameters = map[string]string{"audience": issuer.Audience}
	withAudience.Login.ClientSecretFile = "credentials/web"
	withIDToken.Audience = issuer.ClientID
	withIDToken.Rules = withAudience.Rules
	withGroups := provider.Spec(issuer.Rule("groups", "staff", "ops"))
	withGroups.Audience = issuer.ClientID
	for spec, dialect := range map[*control.IssuerSpec]issuer.Dialect{
		withAudience: {NeedsAudience: true, Secrets: secrets, RefreshNeedsScope: true, LogoutParameter: "logout_uri"},
		withIDToken:  {AccessIssuer: provider.URL + "/v1/", RefreshRefusesScope: true},
		withGroups:   {OnlyInIDToken: "groups"},
	} {
		provider.SetDialect(dialect)
		provider.SetPerson(issuer.Claims{"sub": "ann", "aud": spec.Audience, "groups": "staff"}, time.Hour)
		c.applyIssuer(spec)
		p.load(c.console)
		p.until("the node has reached the provider", p.knowsEndpoints)
		p.follow(ssoButton)
		p.arrives("#user", "ops")
		p.assert(`!JSON.stringify(sessionStorage).includes("secret-of")`)
		p.expireLogin()
		p.shows("#user", "ops")
		p.follow("#logout")
		p.arrives(ssoButton, "company")
	}
	if open, renewals := provider.Sessions(); open != 0 || renewals != 3 {
		t.Errorf("the provider has %d sessions after %d renewals, want 0 after 3", open, renewals)
	}
}

// knowsEndpoints reports whether the node has fetched the provider's description.
func (p *tab) knowsEndpoints() bool {
	known, err := chromedp.Run(p.ctx, chromedp.Evaluate[bool](`(() => {
		const request = new XMLHttpRequest();
		request.open("GET", "login.json", false);
		request.send();
		return request.responseText.includes("/authorize");
	})()`))
	return err == nil && known
}

// expireLogin loads the page as after a long sleep.
func (p *tab) expireLogin() {
	p.t.Helper()
	p.run(`sessionStorage["weida-sso"] = JSON.stringify({
		...JSON.parse(sessionStorage["weida-sso"]), renewAt: 0, end: 0, bearer: sessionStorage["weida-token"] = "expired" })`)
	p.do(chromedp.Reload())
}
