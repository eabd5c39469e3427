//go:build system

package pagetest

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/chromedp/chromedp"

	"weida/broker/admin"
	"weida/fuzz/testbed/tier"
)

// The page takes a token from its address or its form, keeps it across a reload, and asks again when it ends.
func TestBrowserLogin(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	var valid atomic.Value
	valid.Store("first")
	node := admin.NewHandler(newFakeNode(2), admin.Options{Node: "n1"})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/v") && r.Header.Get("Authorization") != "Bearer "+valid.Load().(string) {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		node.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	p := openTab(t, server.URL+"/#token=first")
	p.allowFailingRequests()
	p.shows("#totals", "Queues 2")
	p.assert(`location.hash === "#/" && navigation.entries().every((e) => !e.url.includes("first"))`)
	p.do(chromedp.Reload())
	p.shows("#totals", "Queues 2")

	valid.Store("second")
	p.shows("#login", "Your login has ended")
	p.assert(`sessionStorage.length === 0 && document.activeElement.id === "login-token"`)
	p.assert(`!document.body.innerText.includes("q00001")`)
	p.do(chromedp.KeyEvent("wrong\r"))
	p.shows("#login-error", "This token is not known.")
	p.fill("#login-token", "sécond")
	p.press("#login-send")
	p.shows("#login-error", "This is not a token.")
	p.fill("#login-token", " second ")
	p.press("#login-send")
	p.shows("#totals", "Queues 2")

	p.reloadsAfter(func() { p.press("#logout") })
	p.shows("#login", "Log in")
	p.assert(`sessionStorage.length === 0 && !document.body.textContent.includes("q00001")`)
	p.run(`location.hash = "#token=second"`)
	p.shows("#totals", "Queues 2")
	p.assert(`location.hash === "#/"`)
}

// reloadsAfter waits until an action has made the page load again. A script fails while its document is replaced.
func (p *tab) reloadsAfter(action func()) {
	p.t.Helper()
	p.run(`window.beforeReload = true`)
	action()
	loaded := chromedp.Evaluate[bool](`!window.beforeReload && document.readyState === "complete"`)
	p.until("the page is loaded again", func() bool {
		done, err := chromedp.Run(p.ctx, loaded)
		return err == nil && done
	})
}

func TestBrowserLoginThatMustWait(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	node := admin.NewHandler(newFakeNode(1), admin.Options{Node: "n1"})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case !strings.HasPrefix(r.URL.Path, "/v"):
			node.ServeHTTP(w, r)
		case r.Header.Get("Authorization") == "":
			w.WriteHeader(http.StatusUnauthorized)
		default:
			w.WriteHeader(http.StatusServiceUnavailable)
			fmt.Fprint(w, `{"code":"E2007","message":"The queue is not served here.","detail":"too many logins wait"}`)
		}
	}))
	t.Cleanup(server.Close)
	p := openTab(t, "about:blank")
	p.allowFailingRequests()
	p.load(server.URL)
	p.shows("#login", "Log in")
	p.fill("#login-token", "token")
	p.press("#login-send")
	p.shows("#login-error", "Not logged in: too many logins wait.")
}
