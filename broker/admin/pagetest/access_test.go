//go:build system

package pagetest

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"weida/broker/endpoint"
	"weida/fuzz/testbed"
	"weida/fuzz/testbed/tier"
)

// installation is a cluster of three processes from `weida init`.
type installation struct {
	t        *testing.T
	dir, bin string
	nodes    []*testbed.Process
}

func install(t *testing.T) *installation {
	c := &installation{t: t, dir: t.TempDir()}
	var err error
	c.bin, err = testbed.Build(t.TempDir())
	check(t, err)
	args := []string{"init", "--out", "c"}
	for i := range 3 {
		args = append(args, fmt.Sprintf("n%d=127.0.0.1:%d", i+1, freePort(t)))
	}
	c.run(args...)
	for i := range 3 {
		c.nodes = append(c.nodes, c.start("is ready at", nil, "serve", "--config", fmt.Sprintf("c/n%d/node.yaml", i+1)))
	}
	c.run("status", "--wait", "healthy")
	return c
}

func freePort(t *testing.T) int {
	ports, err := endpoint.FreePorts(1)
	check(t, err)
	return ports[0]
}

// run runs a command with the admin's context, and returns its standard output.
func (c *installation) run(args ...string) string {
	c.t.Helper()
	var notes strings.Builder
	cmd := exec.CommandContext(c.t.Context(), c.bin, args...)
	cmd.Dir, cmd.Stderr = c.dir, &notes
	cmd.Env = append(os.Environ(), "WEIDA_CONTEXT=c/admin/context.yaml")
	out, err := cmd.Output()
	if err != nil {
		c.t.Fatalf("weida %q: %v\n%s%s", args, err, out, &notes)
	}
	return strings.TrimSpace(string(out))
}

func (c *installation) start(ready string, env []string, args ...string) *testbed.Process {
	p := &testbed.Process{
		Args: append([]string{c.bin}, args...), WorkDir: c.dir, Env: append(env, "STATE_DIRECTORY="), ReadyText: ready,
		Log: filepath.Join(c.t.TempDir(), "log"),
	}
	check(c.t, p.Start())
	c.t.Cleanup(func() {
		if p.Alive() {
			check(c.t, p.Kill())
		}
	})
	return p
}

func (c *installation) read(name string) []byte {
	b, err := os.ReadFile(filepath.Join(c.dir, name))
	check(c.t, err)
	return b
}

// trustingHome returns a home directory in which Chromium trusts the cluster's authority.
func (c *installation) trustingHome() string {
	home := c.t.TempDir()
	db := filepath.Join(home, ".pki", "nssdb")
	check(c.t, os.MkdirAll(db, 0o700))
	for _, args := range [][]string{
		{"-N", "--empty-password"}, {"-A", "-n", "weida", "-t", "C,,", "-i", filepath.Join(c.dir, "c/admin/ca.pem")},
	} {
		if out, err := exec.Command("certutil", append(args, "-d", "sql:"+db)...).CombinedOutput(); err != nil {
			c.t.Fatalf("certutil, of the package libnss3-tools: %v\n%s", err, out)
		}
	}
	return home
}

// startUI runs `weida ui` with an xdg-open that notes its argument. It returns that file's URL, and the printed one.
func (c *installation) startUI(p *tab) (opened, printed string) {
	path := c.t.TempDir()
	check(c.t, os.WriteFile(filepath.Join(path, "xdg-open"), []byte("#!/bin/sh\necho \"$1\" > opened\n"), 0o700))
	ui := c.start("#token=", []string{"PATH=" + path, "TMPDIR=" + path}, "ui", "--context", "c/admin/context.yaml")
	var file []byte
	p.until("the browser is opened", func() bool {
		file, _ = os.ReadFile(filepath.Join(c.dir, "opened")) // it appears soon
		return len(file) > 0
	})
	return "file://" + strings.TrimSpace(string(file)), strings.TrimSpace(ui.Stdout())
}

// startProxy returns the URL of a reverse proxy for a node, which changes Host.
func (c *installation) startProxy(node string) string {
	target, err := url.Parse(node)
	check(c.t, err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(c.read("c/admin/ca.pem"))
	proxy := httptest.NewServer(&httputil.ReverseProxy{
		Rewrite:      func(r *httputil.ProxyRequest) { r.SetURL(target) },
		Transport:    &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true},
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) },
	})
	c.t.Cleanup(proxy.Close)
	return proxy.URL
}

// audited waits until a node has logged a line.
func (c *installation) audited(p *tab, pattern string) {
	c.t.Helper()
	p.until("a node logs "+pattern, func() (found bool) {
		for _, n := range c.nodes {
			found = found || regexp.MustCompile(pattern).MatchString(n.Output(math.MaxInt))
		}
		return found
	})
}

// settle returns what the body of an async function returns in the page.
func (p *tab) settle(body string) string {
	p.t.Helper()
	p.run(`window.settled = null; (async () => {` + body + `})().catch(String).then((v) => { window.settled = [v] })`)
	p.await(`window.settled`)
	return eval[string](p, `String(window.settled[0])`)
}

// sends makes a request as the page does, and expects its status.
func (p *tab) sends(want int, method, path, body string) {
	p.t.Helper()
	got := p.settle(fmt.Sprintf(`const { request } = await import("./modules/api.js");
		return request(%s, %s, { body: %s || undefined }).then(() => 200, (e) => e.status ?? e)`,
		literal(method), literal(path), literal(body)))
	if got != fmt.Sprint(want) {
		p.t.Errorf("%s %s: %s, want %d", method, path, got, want)
	}
}

func (p *tab) logIn(address, token string) {
	p.t.Helper()
	p.do(chromedp.Navigate(address))
	p.shows("#login", "Log in")
	p.fill("#login-token", token)
	p.press("#login-send")
	p.shows("#queues", "orders")
}

// The console opens through `weida ui`, and through the login on the https port, whose certificate Chromium verifies.
func TestBrowserOnAnInstalledCluster(t *testing.T) {
	tier.System(t)
	t.Parallel()
	c := install(t)
	const messages = "v1/queues/orders/messages"
	c.run("create", "queue", "orders", "--wait")
	c.run("create", "queue", "hidden", "--wait")
	c.run("client", "add", "ann", "--publish", "orders", "--consume", "orders", "--admin", "orders")
	c.run("client", "add", "eve", "--role", "viewer")
	ann, eve := c.run("client", "token", "add", "ann", "web"), c.run("client", "token", "add", "eve", "web")
	var folder struct{ URLs []string }
	check(t, json.Unmarshal(c.read("ann/https.json"), &folder))
	node := folder.URLs[0]

	p := openTab(t, "about:blank", chromedp.Env("HOME="+c.trustingHome()))
	p.allowFailingRequests()
	opened, printed := c.startUI(p)
	p.do(chromedp.Navigate(opened))
	p.until("the file has redirected", func() bool {
		at, err := chromedp.Run(p.ctx, chromedp.Evaluate[string](`location.protocol + location.hash`))
		return err == nil && at == "http:#/"
	})
	p.shows("#queues", "orders", "hidden")
	p.sends(http.StatusOK, "POST", messages, "from ui")
	c.audited(p, `who="key sha256:\w+" .* verb=publish name=orders result=done`)

	p.logIn(c.startProxy(node), ann)
	p.sends(http.StatusOK, "POST", messages, "through a proxy")

	p.logIn(node, ann)
	p.assert(`!document.body.textContent.includes("hidden")`)
	p.sends(http.StatusOK, "GET", messages, "")
	p.sends(http.StatusForbidden, "POST", "v1/queues/hidden/purge", "")
	c.audited(p, `who="client ann \(token web\)" .* verb=peek name=orders result=done`)

	ui, secret, _ := strings.Cut(printed, "/#token=")
	checkOtherOrigin(p, map[string]string{ui: secret, node: ann})
	if got := c.run("peek", "orders"); !strings.Contains(got, "from ui") || !strings.Contains(got, "through a proxy") ||
		strings.Contains(got, "forged") {
		t.Errorf("the queue has %s", got)
	}

	c.run("client", "token", "revoke", "ann", "web")
	p.shows("#login", "Your login has ended")
	p.logIn(node, eve)
	p.shows("#queues", "hidden")
	p.sends(http.StatusForbidden, "GET", messages, "")
	p.sends(http.StatusForbidden, "POST", "v1/queues/orders/purge", "")

	stranger := openTab(t, "about:blank", chromedp.Env("HOME="+t.TempDir()))
	stranger.allowFailingRequests()
	if err := chromedp.Do(stranger.ctx, chromedp.Navigate(node)); !strings.Contains(fmt.Sprint(err), "ERR_CERT_AUTH") {
		t.Errorf("without ca.pem, Chromium opens the port with %v", err)
	}
}

// checkOtherOrigin lets a page of another loopback port send what a browser allows, even with the right tokens. It
// must read nothing. The caller checks that it has changed nothing.
func checkOtherOrigin(p *tab, tokens map[string]string) {
	site := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, "<!doctype html><title>another site</title><body>")
	}))
	defer site.Close()
	ctx, closeTab := chromedp.NewContext(p.ctx)
	defer closeTab()
	check(p.t, chromedp.Do(ctx, chromedp.Navigate(site.URL)))
	other := &tab{t: p.t, ctx: ctx}
	for origin, token := range tokens {
		got := other.settle(fmt.Sprintf(`
			const queue = %s + "/v1/queues/orders/", read = [];
			const headers = { Authorization: "Bearer " + %s, "X-Weida": "1" };
			for (const mode of ["cors", "no-cors"]) {
				for (const [method, route, body] of [["GET", "messages"], ["POST", "messages", "forged"], ["POST", "purge"]]) {
					read.push(await fetch(queue + route, { method, mode, headers, body }).then((r) => r.text(), () => ""));
				}
			}
			const frame = document.body.appendChild(document.createElement("iframe"));
			const form = document.body.appendChild(document.createElement("form"));
			frame.contentWindow.name = "frame" + document.forms.length;
			Object.assign(form, { method: "POST", action: queue + "purge", target: frame.contentWindow.name });
			await new Promise((loaded) => { frame.onload = loaded; form.submit(); });
			return read.join("") + (frame.contentDocument?.URL ?? "")`, literal(origin), literal(token)))
		if got != "" {
			p.t.Errorf("another origin has read from %s: %s", origin, got)
		}
	}
	p.do(chromedp.Reload()) // a tab in the background does not refresh
}
