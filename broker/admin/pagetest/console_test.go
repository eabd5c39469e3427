//go:build system

package pagetest

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"weida/broker"
	"weida/broker/control"
	"weida/fuzz/testbed"
	"weida/fuzz/testbed/tier"
	"weida/internal/host/certs"
)

// operator is the client whose rights the tests change.
const operator = "operator"

var (
	adminRole  = control.ClientSpec{Role: control.AdminRole}
	viewerRole = control.ClientSpec{Role: control.ViewerRole}
)

// console is a cluster of three nodes, and a tab that is logged in as operator.
type console struct {
	*cluster
	*tab
	files string // of the file connectors
}

// Every action works with its permission, and is neither offered nor done without it. The login is by token on the
// https port.
func TestBrowserActions(t *testing.T) {
	tier.System(t)
	t.Parallel()
	c := newConsole(t)
	c.tab = openTab(t, "about:blank", chromedp.IgnoreCertErrors)
	c.allowFailingRequests()
	c.load("https://" + c.Configs[0].HTTPS.Listen)
	c.shows("#login", "Log in")
	c.inspect("login")
	c.enterToken(tokenOf(operator))
	c.checkActions()
	c.checkLogins()
	c.checkDataLoss()
}

// The same holds through `weida ui`, with the client's key.
func TestBrowserActionsThroughUI(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := newConsole(t)
	c.tab = openTab(t, c.startUI())
	c.allowFailingRequests()
	c.checkActions()
	c.checkDataLoss()
}

func (c *console) checkActions() {
	c.checkCreateQueue()
	c.checkEditQueue()
	c.checkMessages()
	c.checkRedrive()
	c.checkPurge()
	c.checkRoles()
	c.checkDeleteQueue()
	c.checkConnectors()
	c.checkClients()
	c.checkClientLimits()
	c.assert(`document.querySelector("img") === null && window.ran === undefined`)
}

func newConsole(t *testing.T) *console {
	t.Helper()
	c := &console{files: t.TempDir()}
	authority, err := certs.NewAuthority(time.Now())
	check(t, err)
	issuer, err := authority.Issue("n1", []string{"127.0.0.1"}, time.Now())
	check(t, err)
	issuerPath := filepath.Join(t.TempDir(), "issuer.pem")
	check(t, os.WriteFile(issuerPath, issuer, 0o600))
	c.cluster = configureCluster(t, 3, false)
	for i := range c.Configs {
		c.Configs[i].Connectors = c.files
	}
	first := &c.Configs[0]
	first.API, first.Admin = first.Listen, "127.0.0.1:0"
	first.HTTPS = broker.HTTPSListener{Listen: c.FreeAddr(), Issuer: issuerPath}
	c.start()
	spec := adminRole
	spec.Fingerprint = c.Identity(operator).Fingerprint().String()
	spec.Tokens = []control.Token{{Name: "t1", Hash: control.HashToken(tokenOf(operator))}}
	c.applyClient(operator, spec)
	return c
}

func tokenOf(name string) string {
	return control.TokenPrefix + strings.Repeat(strings.ToUpper(name), 4)
}

// startUI runs `weida ui` as operator until the test ends, and returns the address that it prints.
func (c *console) startUI() string {
	bin, err := testbed.Build(c.T.TempDir())
	c.Check(err)
	file, path := c.ContextFile(), filepath.Join(c.Dir, "context.yaml")
	file.Name, file.Admin = operator, "https://"+c.Configs[0].API
	c.Check(file.Write(path))
	ctx, stop := context.WithCancel(c.Ctx)
	cmd := exec.CommandContext(ctx, bin, "ui", "--no-browser")
	cmd.Env, cmd.Stderr = append(cmd.Environ(), "WEIDA_CONTEXT="+path), c.T.Output()
	out, err := cmd.StdoutPipe()
	c.Check(err)
	c.Check(cmd.Start())
	c.T.Cleanup(func() {
		stop()
		_ = cmd.Wait() // it was killed
	})
	url, err := bufio.NewReader(out).ReadString('\n')
	c.Check(err)
	return strings.TrimSpace(url)
}

func (c *console) applyClient(name string, spec control.ClientSpec) {
	c.T.Helper()
	c.Change(control.Mutation{Verb: control.Apply, Kind: control.KindClient, Name: name, Client: &spec})
}

// become gives operator other rights, and waits until the page has read them.
func (c *console) become(spec control.ClientSpec) {
	c.T.Helper()
	c.applyClient(operator, spec)
	c.run(`import("./modules/session.js").then((module) => { window.session = module; })`)
	want := func(list []string) string {
		if spec.Role == control.AdminRole {
			return `["*"]`
		}
		return literal(append([]string{}, list...))
	}
	c.poll(fmt.Sprintf(`window.session?.currentUser()?.role === %q &&
		JSON.stringify(["publish", "consume", "admin"].map(session.patterns)) === JSON.stringify([%s, %s, %s])`,
		spec.WithDefaults().Role, want(spec.Publish), want(spec.Consume), want(spec.Admin)))
}

// shows does not wait for the page's next round. The other tests check that the page reads by itself.
func (c *console) shows(selector string, texts ...string) {
	c.T.Helper()
	c.poll(showing(selector, texts))
}

func (c *console) enterToken(token string) {
	c.T.Helper()
	c.shows("#login", "Log in")
	c.fill("#login-token", token)
	c.press("#login-send")
}

// open presses a button when it is offered, and waits for its dialog.
func (p *tab) open(button string, texts ...string) {
	p.t.Helper()
	p.poll(visible(button))
	p.press(button)
	p.shows("#dialog", texts...)
}

// set fills fields of the dialog, which are given as pairs of name and text.
func (p *tab) set(pairs ...string) {
	p.t.Helper()
	for i := 0; i < len(pairs); i += 2 {
		p.fill(field(pairs[i]), pairs[i+1])
	}
}

func field(name string) string { return `#dialog [name="` + name + `"]` }

func action(name string) string { return `[data-action="` + name + `"]` }

// duringFailover matches the notes of the failures that an election can cause at any time.
var duringFailover = regexp.MustCompile(`may or may not|E2008|E5007`)

// submit presses the dialog's main button, and checks the text that results: the note of a dialog that stays, or else
// the page's notice.
func (p *tab) submit(texts ...string) {
	p.t.Helper()
	var result string
	p.until("no election disturbs the action", func() bool {
		p.run(`window.pressed = ` + element("#dialog-submit") + `; ` + element("#toast") + `.replaceChildren()`)
		p.press("#dialog-submit")
		p.await(`pressed.ariaDisabled === "false"`)
		result = eval[string](p, `pressed.isConnected ? `+textOf("#dialog-note")+` : `+element("#toast")+`.textContent`)
		return !duringFailover.MatchString(result)
	})
	for _, text := range texts {
		if !strings.Contains(result, text) {
			p.t.Fatalf("the result lacks %q: %s", text, result)
		}
	}
}

// refusedAs takes a permission away while a dialog is open. The page must then withdraw the button that opened it, and
// show the node's refusal. The operator has the previous rights again afterwards.
func (c *console) refusedAs(lacking, previous control.ClientSpec, button string) {
	c.T.Helper()
	c.become(lacking)
	c.poll("!" + visible(button))
	c.submit("Refused.", "E1201")
	c.become(previous)
}

// cancels checks that Enter closes a dialog that destroys something, and that the focus returns to its button.
func (p *tab) cancels(button string) {
	p.t.Helper()
	p.open(button, "Cancel")
	p.assert(`document.activeElement.id === "dialog-cancel"`)
	p.press("#dialog-cancel")
	p.await(`!` + element("#dialog") + ` && document.activeElement === ` + element(button))
}

// checkLogins follows the page through the end of its token, and through a change of user.
func (c *console) checkLogins() {
	c.become(adminRole)
	c.visit("#/clients")
	c.open(clientRow(operator)+action("add-token"), "New token")
	c.submit("Added the token t2")
	second := eval[string](c.tab, textOf("#new-token"))
	c.press("#dialog-cancel")
	c.poll(visible(clientRow(operator) + `[data-token="t2"]`))
	c.open(clientRow(operator)+`[data-token="t1"]`, "You are logged in as this client")
	c.press("#dialog-submit")
	c.shows("#login", "Your login has ended")
	c.assert(`!` + visible("#clients") + ` && !` + element("#dialog"))
	c.enterToken(tokenOf(operator))
	c.shows("#login-error", "This token is not known.")
	c.enterToken(second)
	c.shows(clientRow(operator), "Tokens t2")

	c.applyClient("guest", control.ClientSpec{
		Fingerprint: c.Identity("guest").Fingerprint().String(),
		Tokens:      []control.Token{{Name: "t1", Hash: control.HashToken(tokenOf("guest"))}},
	})
	c.reloadsAfter(func() { c.visit("#token=" + tokenOf("guest")) })
	c.shows("#queues-empty", "There are no queues that you may use.")
	c.assert(`!document.body.textContent.includes("operator")`)
	c.reloadsAfter(func() { c.press("#logout") })
	c.enterToken(second)
	c.shows("#user", "operator · admin")
}
