//go:build system

// Package pagetest runs the web page in headless Chromium. It has only tests, so that no other package depends on the
// browser's driver. They are system tests.
//
// With WEIDA_PICTURES=DIR, the tests save a picture of each view and dialog there.
//
// These commands renew docs/page.png. The page uses the font Inter if it is installed.
//
//	weida dev --nodes 3 --data /tmp/weida-picture &
//	WEIDA_CONTEXT=/tmp/weida-picture/context.yaml WEIDA_SCREENSHOT=$PWD/docs/page.png \
//	  go test -tags system -count=1 -run TestScreenshot ./broker/admin/pagetest
package pagetest

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/browser"
	"github.com/chromedp/chromedp"
)

// waitTimeout only ends a wait that would never end.
const waitTimeout = 90 * time.Second

// duringElection matches the browser's log of the answers that an election can cause at any time.
var duringElection = regexp.MustCompile(`status of (424|503|504)`)

// tab is a browser with one page. The test fails if the page logs anything.
type tab struct {
	t   *testing.T
	ctx context.Context

	mu      sync.Mutex
	console []chromedp.ConsoleMessage // guarded by mu
	// failingRequests lets the browser log failed requests from now on. It is guarded by mu.
	failingRequests bool
}

func openTab(t *testing.T, url string, more ...chromedp.ExecAllocatorOption) *tab {
	t.Helper()
	// chromedp adds --no-sandbox for root, and for nobody else. The browser resolves no name, so it reaches only the
	// test's servers.
	options := append(slices.Clone(chromedp.DefaultExecAllocatorOptions[:]), chromedp.ExecPath(findBrowser(t)),
		chromedp.DisableGPU, chromedp.Flag("disable-quic", true), chromedp.Flag("disable-component-update", true),
		chromedp.Flag("host-resolver-rules", "MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"), chromedp.Flag("no-proxy-server", true),
		chromedp.WindowSize(1280, 1000), chromedp.StartTimeout(waitTimeout))
	allocator, stopBrowser := chromedp.NewExecAllocator(context.Background(), append(options, more...)...)
	ctx, closeTab := chromedp.NewContext(allocator)
	p := &tab{t: t, ctx: ctx}
	messages := chromedp.Console(ctx)
	var listening sync.WaitGroup
	listening.Go(func() {
		for m, err := range messages {
			if err != nil {
				return
			}
			p.mu.Lock()
			if m.Source != "network" || !p.failingRequests && !duringElection.MatchString(m.Text) {
				p.console = append(p.console, m)
			}
			p.mu.Unlock()
		}
	})
	t.Cleanup(func() {
		closeTab()
		stopBrowser()
		listening.Wait()
		for _, m := range p.console {
			t.Errorf("the page logged %v (%s)", m, m.URL)
		}
	})
	p.load(url)
	return p
}

func (p *tab) load(url string) {
	p.t.Helper()
	p.do(chromedp.Navigate(url))
}

// visit changes the fragment of the address.
func (p *tab) visit(fragment string) {
	p.t.Helper()
	p.run("location.hash = " + literal(fragment))
}

func findBrowser(t *testing.T) string {
	t.Helper()
	names := []string{"chromium", "chromium-browser", "google-chrome"}
	for _, name := range names {
		if path, err := exec.LookPath(name); err == nil {
			return path
		}
	}
	t.Fatalf("none of %v is on PATH", names)
	return ""
}

// allowFailingRequests is for the part of a test that makes requests fail.
func (p *tab) allowFailingRequests() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.failingRequests = true
}

func (p *tab) do(steps ...chromedp.Action[chromedp.Void]) {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.ctx, waitTimeout)
	defer cancel()
	check(p.t, chromedp.Do(ctx, steps...))
}

func eval[T any](p *tab, script string) T {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.ctx, waitTimeout)
	defer cancel()
	v, err := chromedp.Run(ctx, chromedp.Evaluate[T](script))
	if err != nil {
		p.t.Fatalf("%s: %v", script, err)
	}
	return v
}

// run runs statements in the page.
func (p *tab) run(script string) {
	p.t.Helper()
	eval[bool](p, "{"+script+"}; true")
}

// await waits until an expression is true in the page.
func (p *tab) await(expression string) {
	p.t.Helper()
	p.until(expression, func() bool { return eval[bool](p, "Boolean("+expression+")") })
}

// poll is await for something that the page has to read first. It lets the page read at once, as after a hidden tab.
// The pauses grow, because a new round of the page replaces one that is under way.
func (p *tab) poll(expression string) {
	p.t.Helper()
	pause, due := 100*time.Millisecond, time.Now().Add(50*time.Millisecond)
	p.until(expression, func() bool {
		holds := eval[bool](p, "Boolean("+expression+")")
		if !holds && time.Now().After(due) {
			p.run(`document.dispatchEvent(new Event("visibilitychange"))`)
			pause *= 2
			due = time.Now().Add(pause)
		}
		return holds
	})
}

func (p *tab) until(what string, holds func() bool) {
	p.t.Helper()
	for end := time.Now().Add(waitTimeout); !holds(); time.Sleep(25 * time.Millisecond) {
		if time.Now().After(end) {
			p.t.Fatalf("never true: %s\nthe page shows:\n%s", what, eval[string](p, "document.body.innerText"))
		}
	}
}

// assert checks that an expression is true in the page now.
func (p *tab) assert(expression string) {
	p.t.Helper()
	if !eval[bool](p, "Boolean("+expression+")") {
		p.t.Errorf("not true: %s", expression)
	}
}

// shows waits until an element is visible and shows all the texts. Each run of white space counts as one space.
func (p *tab) shows(selector string, texts ...string) {
	p.t.Helper()
	p.await(showing(selector, texts))
}

func showing(selector string, texts []string) string {
	return fmt.Sprintf("%s.every((s) => %s.includes(s))", literal(texts), textOf(selector))
}

// matches waits until an element is visible and its text matches a regular expression.
func (p *tab) matches(selector, pattern string) {
	p.t.Helper()
	p.await(fmt.Sprintf("new RegExp(%s).test(%s)", literal(pattern), textOf(selector)))
}

// press activates an element with the keyboard.
func (p *tab) press(selector string) {
	p.t.Helper()
	p.do(chromedp.Focus(chromedp.CSS(selector)), chromedp.KeyEvent("\r"))
}

// download presses a button, and returns the content of the file that the browser saves.
func (p *tab) download(button string) (content []byte) {
	p.t.Helper()
	dir := p.t.TempDir()
	_, err := chromedp.CallBrowser(p.ctx, browser.SetDownloadBehavior,
		browser.SetDownloadBehaviorParams{Behavior: browser.SetDownloadBehaviorBehaviorAllow, DownloadPath: dir})
	check(p.t, err)
	p.press(button)
	p.until("the download is complete", func() bool {
		files, _ := filepath.Glob(filepath.Join(dir, "*")) // the pattern is valid
		if len(files) != 1 || !slices.Contains([]string{".bin", ".txt"}, filepath.Ext(files[0])) {
			return false
		}
		content, err = os.ReadFile(files[0])
		return err == nil && len(content) > 0
	})
	return content
}

// fill sets the value of a field.
func (p *tab) fill(selector, value string) {
	p.t.Helper()
	p.run(element(selector) + ".value = " + literal(value))
}

func element(selector string) string { return "document.querySelector(" + literal(selector) + ")" }

func visible(selector string) string { return "Boolean(" + element(selector) + "?.checkVisibility())" }

func textOf(selector string) string {
	return `((e) => e?.checkVisibility() ? e.innerText.replace(/\s+/g, " ").trim() : "")(` + element(selector) + ")"
}

// row selects a queue's row in the overview.
func row(name string) string {
	return `#queues tr[data-key="` + strings.ReplaceAll(name, `"`, `\"`) + `"]`
}

func literal[T string | []string](v T) string {
	b, err := json.Marshal(v)
	if err != nil {
		panic(err)
	}
	return string(b)
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// TestMain runs four tests at a time, because they mostly wait for the page to poll.
func TestMain(m *testing.M) {
	if err := flag.Set("test.parallel", "4"); err != nil { // the command line is parsed later
		panic(err)
	}
	m.Run()
}
